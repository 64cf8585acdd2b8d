//go:build browser

package page

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"warren/auth/oauth/oauthtest"
	"warren/test/harness"
)

func TestOAuthLogin(t *testing.T) {
	exe := requireChromium(t)
	provider := oauthtest.New("")
	server := httptest.NewServer(provider)
	defer server.Close()
	provider.Issuer, provider.Claims = server.URL, map[string]any{"sub": "Ada", "scope": "rabbitmq.tag:management"}
	conf := filepath.Join(t.TempDir(), "rabbitmq.conf")
	if err := os.WriteFile(conf, fmt.Appendf(nil, `
auth_backends.1 = oauth2
auth_backends.2 = internal
auth_oauth2.resource_server_id = rabbitmq
auth_oauth2.issuer = %s
management.oauth_enabled = true
management.oauth_client_id = page
management.oauth_disable_basic_auth = false
`, server.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	n := harness.Start(t, 1, "--join", "", "--config", conf).Node(1)
	b := openBrowser(t, exe)
	b.runActions(chromedp.Navigate(n.HTTP() + "/#/queues"))
	b.click("Log in with single sign-on")
	b.waitUntil("document.querySelector('.view')?.dataset.place === '[\"queues\"]'")
	b.waitForText("Ada")
	b.logOut()
	b.fillField("username", "guest")
	b.fillField("password", "guest")
	b.click("Log in")
	b.waitForText("guest")
	b.logOut()
	provider.Claims = map[string]any{"sub": "Ada"}
	b.click("Log in with single sign-on")
	b.waitForText("has no tag for the web UI")
}
