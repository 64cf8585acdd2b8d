// Package oauth authenticates clients by a JWT that a trusted provider has signed, and derives their
// permissions from its scopes, in RabbitMQ's format. It finds the signing keys by OpenID Connect Discovery,
// caches them, and refreshes them at a limited rate. It also implements the web UI's login by authorization
// code.
package oauth

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"warren/internal/wallclock"
	"warren/mq"
)

const (
	// tokenBytesMax is the size of the largest token that is accepted.
	tokenBytesMax = 64 << 10
	// clockSkewMax is how far the provider's clock may be ahead of the cluster's.
	clockSkewMax = time.Minute
	// tagPrefix is the prefix of scopes that grant a user tag.
	tagPrefix = "tag:"
)

// Backend is an auth.Backend for tokens. It is safe for concurrent use.
type Backend struct {
	// Clock judges the times of tokens. It must be set before the first login.
	Clock wallclock.Reading

	servers     []Server
	defaultKeys *keyCache
	providers   map[string]*keyCache
	signIn      *SignIn // nil if single sign-on is disabled
}

// New validates the options and reads the key files. It does not contact any provider.
func New(o Options, log *slog.Logger) (*Backend, error) {
	if err := o.normalize(); err != nil {
		return nil, err
	}
	b := &Backend{servers: o.Servers, providers: map[string]*keyCache{}}
	for i := range o.Providers {
		p := &o.Providers[i]
		f, err := newFetcher(p)
		if err != nil {
			return nil, fmt.Errorf("auth_oauth2: %w", err)
		}
		k := &keyCache{provider: p, fetcher: f, log: log}
		if k.keys, err = p.readKeyFiles(); err != nil {
			return nil, fmt.Errorf("auth_oauth2.signing_keys: %w", err)
		}
		b.providers[p.Name] = k
		if i == 0 {
			b.defaultKeys = k
		}
	}
	if o.SignIn.Enabled {
		var err error
		if b.signIn, err = newSignIn(o.SignIn, b.keysFor(&b.servers[0])); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// SignIn returns the single sign-on flow for operators, or nil if it is disabled.
func (b *Backend) SignIn() *SignIn { return b.signIn }

// Login verifies the password as a token. The username is ignored.
func (b *Backend) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	tokenClaims, server, err := b.verifyToken(ctx, c.Password)
	if err == nil {
		var r *rights
		if r, err = newRights(tokenClaims, server); err == nil {
			r.expiry = b.Clock.ToLocal(r.expiry) // as mq.Rights.Until requires
			return mq.User{Name: tokenClaims.username(server.Names), Tags: r.tags, Rights: r}, nil
		}
	}
	if fetchErr := (*keyFetchError)(nil); errors.As(err, &fetchErr) {
		return mq.User{}, err
	}
	return mq.User{}, mq.LoginRefused(c.Mechanism, err.Error())
}

// Authorize derives the user's tags and rights from the token that was used to log in at another backend.
func (b *Backend) Authorize(ctx context.Context, user mq.User, c mq.Credentials) (mq.User, error) {
	authorized, err := b.Login(ctx, c)
	authorized.Name = user.Name
	return authorized, err
}

// keyFetchError means that a provider's signing keys could not be fetched.
type keyFetchError struct{ err error }

func (e *keyFetchError) Error() string { return "the token cannot be verified: " + e.err.Error() }
func (e *keyFetchError) Unwrap() error { return e.err }

// verifyToken returns the claims of a valid token, and the resource server that it is for.
func (b *Backend) verifyToken(ctx context.Context, token string) (claims, *Server, error) {
	if len(token) > tokenBytesMax {
		return nil, nil, fmt.Errorf("the token has %d bytes, the limit is %d", len(token), tokenBytesMax)
	}
	jws, err := jose.ParseSignedCompact(token, supportedAlgorithms())
	if algorithmErr := (*jose.ErrUnexpectedSignatureAlgorithm)(nil); errors.As(err, &algorithmErr) {
		return nil, nil, fmt.Errorf("the token's signature algorithm %q is not supported", algorithmErr.Got)
	}
	if err != nil {
		return nil, nil, errors.New("the password is not a token (JWT)")
	}
	// The unverified audience is used only to select the keys that must have signed the token.
	server, err := b.serverForAudience(decodeClaims(jws.UnsafePayloadWithoutVerification()))
	if err != nil {
		return nil, nil, err
	}
	tokenClaims, err := b.keysFor(server).verify(ctx, jws)
	if err != nil {
		return nil, nil, err
	}
	return tokenClaims, server, tokenClaims.checkTime(b.Clock.Now())
}

func (b *Backend) keysFor(s *Server) *keyCache {
	if s.Provider == "" {
		return b.defaultKeys
	}
	return b.providers[s.Provider]
}

// verify returns the claims of a token that one of the keys has signed.
func (k *keyCache) verify(ctx context.Context, jws *jose.JSONWebSignature) (claims, error) {
	header := jws.Signatures[0].Header
	if !slices.Contains(k.provider.algorithms(), jose.SignatureAlgorithm(header.Algorithm)) {
		return nil, fmt.Errorf("the token is signed with %s, which is not listed in auth_oauth2.algorithms", header.Algorithm)
	}
	keyID := cmp.Or(header.KeyID, k.provider.DefaultKey)
	for _, refresh := range []bool{false, true} { // on a mismatch, refresh: the provider may have replaced the key
		keys, err := k.findKeys(ctx, keyID, refresh)
		if errors.Is(err, errUnknownKey) {
			return nil, k.unknownKeyError(keyID)
		}
		if err != nil {
			return nil, &keyFetchError{err}
		}
		for _, key := range keys {
			if payload, err := jws.Verify(key); err == nil {
				tokenClaims := decodeClaims(payload)
				return tokenClaims, k.checkIssuer(tokenClaims)
			}
		}
	}
	return nil, fmt.Errorf("the token's signature does not match the key %q of %s", keyID, k.provider.displayName())
}

// checkIssuer rejects a token from another issuer that uses the same keys, if VerifyIssuer is set.
func (k *keyCache) checkIssuer(tokenClaims claims) error {
	if !k.provider.verifiesIssuer() {
		return nil
	}
	k.mu.Lock()
	discovered := k.issuer
	k.mu.Unlock()
	if iss, _ := tokenClaims["iss"].(string); iss == "" || iss != discovered && iss != k.provider.Issuer {
		return fmt.Errorf("the token's issuer (iss) is %.200q, expected %q", iss, cmp.Or(discovered, k.provider.Issuer))
	}
	return nil
}

// displayName identifies the provider in error messages.
func (p *Provider) displayName() string {
	switch {
	case p.Issuer != "":
		return p.Issuer
	case p.KeysURI != "":
		return p.KeysURI
	}
	return "auth_oauth2.signing_keys"
}

// decodeClaims parses a token's payload. It returns nil if that is not a JSON object.
func decodeClaims(payload []byte) claims {
	c := claims{}
	d := json.NewDecoder(strings.NewReader(string(payload)))
	d.UseNumber()
	if d.Decode(&c) != nil {
		return nil
	}
	return c
}

// serverForAudience selects the resource server by the token's audience, as RabbitMQ does.
func (b *Backend) serverForAudience(c claims) (*Server, error) {
	audience := stringList(c["aud"])
	var matching, anyAudience []*Server
	var ids []string
	for i := range b.servers {
		s := &b.servers[i]
		ids = append(ids, s.ID)
		if slices.Contains(audience, s.ID) {
			matching = append(matching, s)
		}
		if s.AnyAudience != nil && *s.AnyAudience {
			anyAudience = append(anyAudience, s)
		}
	}
	if len(matching) == 0 {
		matching = anyAudience
	}
	switch {
	case len(matching) == 1:
		return matching[0], nil
	case len(matching) > 1:
		return nil, fmt.Errorf("the token's audience (aud) %s does not identify exactly one of %s", quoteNames(audience), quoteNames(ids))
	case len(audience) == 0:
		return nil, fmt.Errorf("the token has no audience (aud), expected %s", quoteNames(ids))
	}
	return nil, fmt.Errorf("the token's audience (aud) is %s, expected %s", quoteNames(audience), quoteNames(ids))
}

// quotedNamesMax limits the number of names in an error message.
const quotedNamesMax = 10

// quoteNames formats names for an error message.
func quoteNames(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	text := fmt.Sprintf("%q", names[:min(len(names), quotedNamesMax)])
	if text = text[1 : len(text)-1]; len(names) > quotedNamesMax {
		text += fmt.Sprintf(" and %d more", len(names)-quotedNamesMax)
	}
	return text
}

// checkTime returns an error unless the token is valid at now.
func (c claims) checkTime(now time.Time) error {
	expiry, err := c.timestamp("exp")
	if err != nil {
		return err
	}
	notBefore, err := c.timestamp("nbf")
	switch {
	case err != nil:
		return err
	case expiry.IsZero():
		return errors.New("the token has no expiry time (exp)")
	case !now.Before(expiry):
		return fmt.Errorf("the token expired at %s (exp)", expiry.UTC().Format(time.RFC3339))
	case now.Add(clockSkewMax).Before(notBefore):
		return fmt.Errorf("the token is not valid before %s (nbf)", notBefore.UTC().Format(time.RFC3339))
	}
	return nil
}
