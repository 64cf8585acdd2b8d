package oauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

// SignInOptions configures single sign-on for operators.
type SignInOptions struct {
	Enabled bool
	// ClientID and ClientSecret identify the web UI to the provider. Many providers require no secret.
	ClientID, ClientSecret string
	// Scopes is the space-separated list of scopes to request. The default is "openid profile".
	Scopes string
	// Provider is the provider's URL. The default is the token issuer.
	Provider string
	// PageQuery and TokenQuery are extra parameters for the authorization and token requests.
	PageQuery, TokenQuery url.Values
	// Passwords also allows logins with a username and a password.
	Passwords bool
}

// SignIn implements the authorization code flow (RFC 6749, section 4.1) with PKCE (RFC 7636) for operators.
// It is safe for concurrent use.
type SignIn struct {
	options  SignInOptions
	provider Provider
	fetcher  *fetcher

	mu       sync.Mutex
	renewals map[string]func() (*oauth2.Token, error) // by refresh token; guarded by mu
}

// renewalTTL is how long the result of a renewal is kept. Several requests of one page may carry the same
// refresh token, and many providers accept each one only once.
const renewalTTL = 10 * time.Second

func newSignIn(o SignInOptions, tokenKeys *keyCache) (*SignIn, error) {
	provider, err := o.resolveProvider(tokenKeys.provider)
	return &SignIn{options: o, provider: provider, fetcher: tokenKeys.fetcher, renewals: map[string]func() (*oauth2.Token, error){}}, err
}

// resolveProvider returns the provider for single sign-on, which defaults to tokenProvider.
func (o *SignInOptions) resolveProvider(tokenProvider *Provider) (Provider, error) {
	p := *tokenProvider
	if p.Issuer = cmp.Or(o.Provider, p.Issuer); p.Issuer == "" {
		return p, errors.New("management.oauth_provider_url is not set")
	}
	if o.ClientID == "" {
		return p, errors.New("management.oauth_client_id is not set: set it to the web UI's client ID at the provider")
	}
	return p, checkSecureURL(p.Issuer)
}

// Passwords reports whether operators may also log in with a username and a password.
func (s *SignIn) Passwords() bool { return s.options.Passwords }

// Begin returns the URL of the provider's login page, which redirects the browser to redirectURL with state.
func (s *SignIn) Begin(ctx context.Context, redirectURL, state, verifier string) (string, error) {
	c, err := s.oauthConfig(ctx, redirectURL)
	if err != nil {
		return "", err
	}
	return c.AuthCodeURL(state, append(authCodeOptions(s.options.PageQuery), oauth2.S256ChallengeOption(verifier))...), nil
}

// Finish exchanges an authorization code for an access token and, if the provider issues one, a refresh
// token.
func (s *SignIn) Finish(ctx context.Context, redirectURL, code, verifier string) (token, refreshToken string, err error) {
	c, err := s.oauthConfig(ctx, redirectURL)
	if err != nil {
		return "", "", err
	}
	t, err := c.Exchange(s.withHTTPClient(ctx), code, append(authCodeOptions(s.options.TokenQuery), oauth2.VerifierOption(verifier))...)
	if err != nil {
		return "", "", fmt.Errorf("the provider did not issue a token: %w", err)
	}
	return t.AccessToken, t.RefreshToken, nil
}

// Renew exchanges a refresh token for a new access token and the next refresh token.
func (s *SignIn) Renew(ctx context.Context, refreshToken string) (token, nextRefreshToken string, err error) {
	s.mu.Lock()
	renew, ok := s.renewals[refreshToken]
	if !ok {
		renew = sync.OnceValues(func() (*oauth2.Token, error) {
			// Other requests may wait for the result, so the renewal is not cancelled with this request.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
			defer cancel()
			return s.refresh(ctx, refreshToken)
		})
		s.renewals[refreshToken] = renew
		time.AfterFunc(renewalTTL, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.renewals, refreshToken)
		})
	}
	s.mu.Unlock()
	t, err := renew()
	if err != nil {
		return "", "", fmt.Errorf("the provider did not refresh the token: %w", err)
	}
	return t.AccessToken, t.RefreshToken, nil
}

// refresh names the scopes of the login, without which Entra ID refuses. A provider that has granted fewer refuses them
// instead (RFC 6749, section 6), and is asked again without.
func (s *SignIn) refresh(ctx context.Context, refreshToken string) (*oauth2.Token, error) {
	c, err := s.oauthConfig(ctx, "")
	if err != nil {
		return nil, err
	}

	form := url.Values{"scope": {strings.Join(c.Scopes, " ")}}
	maps.Copy(form, s.options.TokenQuery)
	form.Set("grant_type", "refresh_token")
	form.Set("refresh_token", refreshToken)

	// Only this package of the library sends any form to the token endpoint.
	request := clientcredentials.Config{
		ClientID: c.ClientID, ClientSecret: c.ClientSecret, TokenURL: c.Endpoint.TokenURL, AuthStyle: c.Endpoint.AuthStyle, EndpointParams: form,
	}
	t, err := request.Token(s.withHTTPClient(ctx))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok && refusal.ErrorCode == "invalid_scope" {
		form.Del("scope")
		return request.Token(s.withHTTPClient(ctx))
	}
	return t, err
}

// oauthConfig returns the OAuth client configuration of the web UI.
func (s *SignIn) oauthConfig(ctx context.Context, redirectURL string) (*oauth2.Config, error) {
	d, err := s.fetcher.discover(ctx, &s.provider)
	if err != nil {
		return nil, err
	}
	if d.AuthorizationEndpoint == "" || d.TokenEndpoint == "" {
		return nil, fmt.Errorf("%s has no authorization_endpoint or no token_endpoint", s.provider.discoveryURL())
	}
	return &oauth2.Config{
		ClientID: s.options.ClientID, ClientSecret: s.options.ClientSecret, RedirectURL: redirectURL,
		Endpoint: oauth2.Endpoint{AuthURL: d.AuthorizationEndpoint, TokenURL: d.TokenEndpoint, AuthStyle: oauth2.AuthStyleInParams},
		Scopes:   strings.Fields(cmp.Or(s.options.Scopes, "openid profile")),
	}, nil
}

// withHTTPClient makes package oauth2 use the provider's HTTP client.
func (s *SignIn) withHTTPClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, s.fetcher.client)
}

func authCodeOptions(query url.Values) (options []oauth2.AuthCodeOption) {
	for name := range query {
		options = append(options, oauth2.SetAuthURLParam(name, query.Get(name)))
	}
	return options
}
