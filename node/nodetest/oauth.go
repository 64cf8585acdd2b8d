package nodetest

import (
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"warren/auth/oauth"
	"warren/auth/oauth/oauthtest"
	"warren/internal/simtime"
	"warren/node/settings"
)

// StartWithTokens starts a node that accepts a provider's tokens and the internal users. In simulated
// time the node reads the provider's key from a file, because it would fetch the key over a real socket.
func StartWithTokens(t *testing.T) (*Node, *oauthtest.Provider) {
	t.Helper()
	p := oauthtest.New("")
	cfg := SingleNodeConfig(t, "oauth")
	cfg.AuthBackends = []settings.AuthStep{{Authn: settings.AuthOAuth}, {Authn: settings.AuthInternal}}
	cfg.OAuth.Servers = []oauth.Server{{ID: "rabbitmq"}}
	if simtime.Active() {
		cfg.OAuth.Providers = []oauth.Provider{{KeyFiles: writePublicKey(t, p)}}
	} else {
		web := httptest.NewServer(p)
		t.Cleanup(web.Close)
		p.Issuer = web.URL
		cfg.OAuth.Providers = []oauth.Provider{{Issuer: web.URL}}
		cfg.OAuth.SignIn = oauth.SignInOptions{Enabled: true, ClientID: "page"}
	}
	return Start(t, cfg).AwaitReady(), p
}

// writePublicKey writes a provider's key to a file, and returns the file's path by the key's ID.
func writePublicKey(t *testing.T, p *oauthtest.Provider) map[string]string {
	t.Helper()
	key, path := p.Public(), filepath.Join(t.TempDir(), "key.pem")
	der, err := x509.MarshalPKIXPublicKey(key.Key)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return map[string]string{key.KeyID: path}
}
