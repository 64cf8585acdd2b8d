// Package oauthtest has an identity provider for tests: it signs any token, publishes its keys and
// lets everybody log in. It knows no broker.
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

// Provider is an identity provider. Any goroutine may use it.
type Provider struct {
	// Issuer is its address. It is set before anybody asks.
	Issuer string

	mu          sync.Mutex
	key         jose.JSONWebKey // guarded by mu
	keyRequests int             // how often for the keys; guarded by mu
	// Claims are those of tokens for whoever logs in on the provider's page. They are set
	// before anybody does.
	Claims       map[string]any
	challenges   map[string]string // what has to be proven for a code; guarded by mu
	refreshToken int               // the last refresh token; guarded by mu
}

// New makes a provider with one key.
func New(issuer string) *Provider {
	p := &Provider{Issuer: issuer, challenges: map[string]string{}}
	p.Rotate()
	return p
}

// Rotate replaces the key.
func (p *Provider) Rotate() {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.key = jose.JSONWebKey{Key: private, KeyID: rand.Text(), Algorithm: string(jose.ES256), Use: "sig"}
}

// Asked is how often the keys were asked for.
func (p *Provider) Asked() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.keyRequests
}

// Public is the key that tokens are signed with now.
func (p *Provider) Public() jose.JSONWebKey {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.key.Public()
}

// Token signs claims. Without others the token is for rabbitmq and ends in an hour.
func (p *Provider) Token(claims map[string]any) string {
	merged := map[string]any{"iss": p.Issuer, "aud": "rabbitmq", "sub": "ann", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(merged, claims)
	maps.DeleteFunc(merged, func(_ string, v any) bool { return v == nil })
	p.mu.Lock()
	key := p.key
	p.mu.Unlock()
	return Sign(merged, jose.ES256, key)
}

// Sign makes a token.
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

// ServeHTTP answers as providers do (OpenID Connect Discovery 1.0).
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
		p.grant(w, r)
	default:
		http.NotFound(w, r)
	}
}

// authorize sends everybody back with a code (RFC 6749, section 4.1.2).
func (p *Provider) authorize(w http.ResponseWriter, r *http.Request) {
	q, code := r.URL.Query(), rand.Text()
	p.mu.Lock()
	p.challenges[code] = q.Get("code_challenge")
	p.mu.Unlock()
	params := url.Values{"code": {code}, "state": {q.Get("state")}}
	http.Redirect(w, r, q.Get("redirect_uri")+"?"+params.Encode(), http.StatusFound)
}

// grant gives tokens for a code with its proof, or for the refresh token that was given last.
func (p *Provider) grant(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	var valid bool
	switch r.FormValue("grant_type") {
	case "authorization_code":
		sum := sha256.Sum256([]byte(r.FormValue("code_verifier")))
		valid = p.challenges[r.FormValue("code")] == base64.RawURLEncoding.EncodeToString(sum[:])
		delete(p.challenges, r.FormValue("code"))
	case "refresh_token":
		valid = r.FormValue("refresh_token") == strconv.Itoa(p.refreshToken)
	}
	p.refreshToken++
	next := strconv.Itoa(p.refreshToken)
	p.mu.Unlock()
	if !valid {
		w.WriteHeader(http.StatusBadRequest)
		writeJSON(w, map[string]string{"error": "invalid_grant"})
		return
	}
	writeJSON(w, map[string]any{"access_token": p.Token(p.Claims), "token_type": "Bearer", "refresh_token": next})
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // an error here is a client that left
}
