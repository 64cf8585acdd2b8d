package oauth

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	"warren/auth/oauth/oauthtest"
)

// withKeyFields serves the provider's key with other fields.
func withKeyFields(p *oauthtest.Provider, fields string) http.RoundTripper {
	return handlerTransport{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/keys" {
			p.ServeHTTP(w, r)
			return
		}

		var key map[string]any
		published, _ := json.Marshal(p.Public())
		json.Unmarshal(published, &key)
		json.Unmarshal([]byte(fields), &key)
		json.NewEncoder(w).Encode(map[string]any{"keys": []any{key}})
	})}
}

func TestKeyIsUsableDespiteItsCertificateFields(t *testing.T) {
	p := oauthtest.New(issuer)
	b := newBackend(t, p)
	b.defaultKeys.fetcher.client.Transport = withKeyFields(p, `{"x5c":["no certificate"],"x5t":"AB:CD","x5t#S256":5,"x5u":"%"}`)
	if _, err := login(t, b, p.Token(map[string]any{"aud": "rabbitmq", "sub": "ann"})); err != nil {
		t.Error(err)
	}
}

func TestUnusableKeyIsLoggedWithTheReason(t *testing.T) {
	p := oauthtest.New(issuer)
	b := newBackend(t, p)
	var log strings.Builder
	b.defaultKeys.log = slog.New(slog.NewTextHandler(&log, nil))
	b.defaultKeys.fetcher.client.Transport = withKeyFields(p, `{"kty":"lattice"}`)

	_, err := login(t, b, p.Token(map[string]any{"aud": "rabbitmq", "sub": "ann"}))
	if err == nil || !strings.Contains(log.String(), "key is unusable") || !strings.Contains(log.String(), "key type") {
		t.Errorf("got %v and the log %s", err, &log)
	}
}

func TestRefreshNamesTheScopesUnlessTheyAreRefused(t *testing.T) {
	p := oauthtest.New(issuer)
	signIn := SignInOptions{Enabled: true, ClientID: "page", Scopes: "openid api://warren/.default"}
	b, err := New(Options{Servers: []Server{{ID: "rabbitmq"}}, Providers: []Provider{{Issuer: issuer}}, SignIn: signIn}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	var scopes []string
	b.defaultKeys.fetcher.client.Transport = handlerTransport{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/token" {
			scopes = append(scopes, r.FormValue("scope"))
		}
		if r.FormValue("scope") == "" {
			p.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusBadRequest)
		w.Write([]byte(`{"error":"invalid_scope"}`))
	})}

	_, _, err = b.SignIn().Renew(t.Context(), "0")
	if want := []string{signIn.Scopes, ""}; err != nil || !slices.Equal(slices.Compact(scopes), want) {
		t.Errorf("asked for %q, want %q: %v", scopes, want, err)
	}
}

func TestDiscoveryChecksTheIssuerOnRequest(t *testing.T) {
	f := fetcher{&http.Client{Transport: handlerTransport{oauthtest.New("https://other.example")}}}
	for _, verifies := range []bool{false, true} {
		if _, err := f.discover(t.Context(), &Provider{Issuer: issuer, VerifyDiscoveredIssuer: &verifies}); (err != nil) != verifies {
			t.Errorf("with verify_issuer = %v: %v", verifies, err)
		}
	}
}

func TestRegexpScopesMatchWholeNames(t *testing.T) {
	p := oauthtest.New(issuer)
	b := newBackend(t, p, Server{ID: "rabbitmq", RegexpScopes: new(true)})
	u, err := login(t, b, p.Token(map[string]any{"aud": "rabbitmq", "sub": "a.n", "scope": `rabbitmq.read:.*/orders-\d{2}|{sub} rabbitmq.write:.*/*`}))
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]bool{"orders-12": true, "a.n": true, "orders-123": false, "my-orders-12": false, "ann": false} {
		if err := u.Rights.Use("/", "queue", name, "read"); (err == nil) != want {
			t.Errorf("reading %s: %v", name, err)
		}
	}
	if u.Rights.Use("/", "queue", "q", "write") == nil {
		t.Error("an invalid expression grants access")
	}
}
