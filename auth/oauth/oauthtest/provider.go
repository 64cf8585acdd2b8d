// Package oauthtest provides an identity provider for tests. It signs arbitrary tokens, publishes its keys
// and accepts every login.
package oauthtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Provider is a fake identity provider. It is safe for concurrent use.
type Provider struct {
	// Issuer is the provider's URL. It must be set before the first request.
	Issuer string

	mu          sync.Mutex
	key         jose.JSONWebKey // guarded by mu
	keyRequests int             // guarded by mu
	// Claims are the claims of the tokens that the token endpoint issues. They must be set before the first
	// login.
	Claims           map[string]any
	challenges       map[string]string // PKCE challenge by authorization code; guarded by mu
	lastRefreshToken int               // guarded by mu
}

// New returns a provider with one key.
func New(issuer string) *Provider {
	p := &Provider{Issuer: issuer, challenges: map[string]string{}}
	p.Rotate()
	return p
}

// Rotate replaces the key.
func (p *Provider) Rotate() {
	privateKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.key = jose.JSONWebKey{Key: privateKey, KeyID: rand.Text(), Algorithm: string(jose.ES256), Use: "sig"}
}

// KeyRequests returns the number of requests for the key set.
func (p *Provider) KeyRequests() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.keyRequests
}

// Public returns the current public key.
func (p *Provider) Public() jose.JSONWebKey {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.key.Public()
}

// Token returns a signed token. By default it is for the audience "rabbitmq" and expires in an hour. A nil
// value in claims removes a default.
func (p *Provider) Token(claims map[string]any) string {
	merged := map[string]any{"iss": p.Issuer, "aud": "rabbitmq", "sub": "ann", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(merged, claims)
	maps.DeleteFunc(merged, func(_ string, v any) bool { return v == nil })
	p.mu.Lock()
	key := p.key
	p.mu.Unlock()
	return Sign(merged, jose.ES256, key)
}

// Sign returns a token with the given claims, signed with key.
func Sign(claims any, algorithm jose.SignatureAlgorithm, key any) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, (&jose.SignerOptions{}).WithType("JWT"))
	if err != nil {
		panic(err)
	}
	b, err := json.Marshal(claims)
	if err != nil {
		panic(err)
	}
	signed, err := signer.Sign(b)
	if err != nil {
		panic(err)
	}
	token, err := signed.CompactSerialize()
	if err != nil {
		panic(err)
	}
	return token
}

// ServeHTTP serves the discovery document (OpenID Connect Discovery 1.0) and its endpoints.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		writeJSON(w, map[string]string{
			"issuer": p.Issuer, "jwks_uri": p.Issuer + "/keys", "authorization_endpoint": p.Issuer + "/authorize", "token_endpoint": p.Issuer + "/token",
		})
	case "/keys":
		p.mu.Lock()
		p.keyRequests++
		p.mu.Unlock()
		writeJSON(w, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{p.Public()}})
	case "/authorize":
		p.authorize(w, r)
	case "/token":
		p.issueTokens(w, r)
	default:
		http.NotFound(w, r)
	}
}

// authorize redirects every request back with a code (RFC 6749, section 4.1.2).
func (p *Provider) authorize(w http.ResponseWriter, r *http.Request) {
	q, code := r.URL.Query(), rand.Text()
	p.mu.Lock()
	p.challenges[code] = q.Get("code_challenge")
	p.mu.Unlock()
	params := url.Values{"code": {code}, "state": {q.Get("state")}}
	http.Redirect(w, r, q.Get("redirect_uri")+"?"+params.Encode(), http.StatusFound)
}

// issueTokens issues tokens for a code with its PKCE verifier, or for the latest refresh token.
func (p *Provider) issueTokens(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	var valid bool
	switch r.FormValue("grant_type") {
	case "authorization_code":
		sum := sha256.Sum256([]byte(r.FormValue("code_verifier")))
		valid = p.challenges[r.FormValue("code")] == base64.RawURLEncoding.EncodeToString(sum[:])
		delete(p.challenges, r.FormValue("code"))
	case "refresh_token":
		valid = r.FormValue("refresh_token") == strconv.Itoa(p.lastRefreshToken)
	}
	p.lastRefreshToken++
	refreshToken := strconv.Itoa(p.lastRefreshToken)
	p.mu.Unlock()
	if !valid {
		w.WriteHeader(http.StatusBadRequest)
		writeJSON(w, map[string]string{"error": "invalid_grant"})
		return
	}
	writeJSON(w, map[string]any{"access_token": p.Token(p.Claims), "token_type": "Bearer", "refresh_token": refreshToken})
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}
