package oauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
)

// SignInOptions say how operators log in on a page of the provider.
type SignInOptions struct {
	Enabled bool
	// ClientID and ClientSecret are what the provider knows this cluster's page by. Many want
	// no secret.
	ClientID, ClientSecret string
	// Scopes are asked for, with spaces between them. Default: openid profile.
	Scopes string
	// Provider is the address of the provider. Default: the issuer of tokens.
	Provider string
	// PageQuery and TokenQuery are what the provider wants besides, on its page and for tokens.
	PageQuery, TokenQuery url.Values
	// Passwords leaves the form for names and passwords where it is.
	Passwords bool
}

// SignIn logs operators in on a page of the provider: by an authorization code (RFC 6749, section
// 4.1) with a proof that it comes from who has asked for it (RFC 7636). Any goroutine may use it.
type SignIn struct {
	options  SignInOptions
	provider Provider
	fetcher  *fetcher

	mu       sync.Mutex
	renewals map[string]func() (*oauth2.Token, error) // by the refresh token that it took; guarded by mu
}

// renewalTTL is how long the answer to a renewal is kept. Several requests of a page may come
// with the same refresh token, and many providers take each one once.
const renewalTTL = 10 * time.Second

func newSignIn(o SignInOptions, tokenKeys *keyCache) (*SignIn, error) {
	provider, err := o.resolveProvider(tokenKeys.provider)
	return &SignIn{options: o, provider: provider, fetcher: tokenKeys.fetcher, renewals: map[string]func() (*oauth2.Token, error){}}, err
}

// resolveProvider is the provider whose page it is: usually the one of tokens.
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

// Passwords reports whether there are operators who log in with a name and a password.
func (s *SignIn) Passwords() bool { return s.options.Passwords }

// Begin returns the address of the provider's page. That one sends the browser back with the state.
func (s *SignIn) Begin(ctx context.Context, redirectURL, state, verifier string) (string, error) {
	c, err := s.oauthConfig(ctx, redirectURL)
	if err != nil {
		return "", err
	}
	return c.AuthCodeURL(state, append(authCodeOptions(s.options.PageQuery), oauth2.S256ChallengeOption(verifier))...), nil
}

// Finish gets a token for the code that the browser has brought back, and one to renew it with, if
// the provider gives any.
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

// Renew gets the next token, and what renews that one.
func (s *SignIn) Renew(ctx context.Context, refreshToken string) (token, next string, err error) {
	s.mu.Lock()
	renew, ok := s.renewals[refreshToken]
	if !ok {
		renew = sync.OnceValues(func() (*oauth2.Token, error) {
			// Others wait for the answer too.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
			defer cancel()
			c, err := s.oauthConfig(ctx, "")
			if err != nil {
				return nil, err
			}
			return c.TokenSource(s.withHTTPClient(ctx), &oauth2.Token{RefreshToken: refreshToken}).Token()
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

// oauthConfig is the page, as the provider knows it.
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

// withHTTPClient has the library ask as this package does.
func (s *SignIn) withHTTPClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, s.fetcher.client)
}

func authCodeOptions(query url.Values) (all []oauth2.AuthCodeOption) {
	for name := range query {
		all = append(all, oauth2.SetAuthURLParam(name, query.Get(name)))
	}
	return all
}
