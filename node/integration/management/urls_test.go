package management

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"warren/auth/oauth"
	"warren/node/nodetest"
	"warren/node/settings"
)

func TestURLPasswordsAreMasked(t *testing.T) {
	for _, address := range []string{"https://svc:hidden@host/a", "https://svc:hidden %/@host", "svc:hidden@host", "https://host/a?password=hidden"} {
		cfg := nodetest.SingleNodeConfig(t, "urls")
		cfg.AuthBackends = []settings.AuthStep{{Authn: settings.AuthHTTP}, {Authn: settings.AuthOAuth}}
		cfg.HTTPLogins.User = address
		cfg.OAuth.Servers = []oauth.Server{{ID: "warren"}}
		cfg.OAuth.Providers = []oauth.Provider{{
			Issuer: address, KeysURI: address, TokenEndpoint: address, DiscoveryQuery: url.Values{"client_secret": {"hidden"}},
		}}
		if shown := fmt.Sprint(cfg.Environment(), cfg.Validate()); strings.Contains(shown, "hidden") || !strings.Contains(shown, "xxxxx") {
			t.Errorf("%s is printed as %s, want the password masked", address, shown)
		}
	}
}
