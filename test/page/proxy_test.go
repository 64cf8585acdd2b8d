//go:build browser

package page

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"warren/auth/oauth/oauthtest"
	"warren/test/harness"
)

// proxyHost resolves to 127.0.0.1, but the browser does not treat the name as local. The browser therefore
// omits the Sec-Fetch-Site header over plain HTTP, as it does for a remote host.
const proxyHost = "proxy.test"

// startNginx runs nginx with the given location blocks until the test ends, and returns its URL on proxyHost.
func startNginx(t *testing.T, locations string) string {
	t.Helper()
	exe, err := exec.LookPath("nginx")
	if err != nil {
		t.Skip("nginx is not installed; on Debian: apt-get install nginx-light")
	}
	dir, port := t.TempDir(), strconv.Itoa(harness.BasePort(t, 1))
	conf, log := filepath.Join(dir, "nginx.conf"), filepath.Join(dir, "error.log")
	text := "daemon off; master_process off; pid nginx.pid; events {} http { access_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		text += kind + "_temp_path " + kind + ";\n"
	}
	if err := os.WriteFile(conf, []byte(text+"server { listen 127.0.0.1:"+port+";\n"+locations+"} }"), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), exe, "-p", dir, "-c", conf, "-e", log)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	harness.Await(t, "nginx to listen", func() bool {
		c, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && c.Close() == nil
	}, func() string {
		out, _ := os.ReadFile(log)
		return string(out)
	})
	return "http://" + proxyHost + ":" + port
}

func urlWithProxyHost(s *httptest.Server) string {
	return strings.Replace(s.URL, "127.0.0.1", proxyHost, 1)
}

// awaitPromise returns the value of a JavaScript promise, or the name of its error.
func (b *browser) awaitPromise(promise string) string {
	b.t.Helper()
	b.runScript("window.outcome = ''; void (" + promise + ").then(String, (e) => e.name).then((x) => { window.outcome = x; })")
	b.waitUntil("window.outcome")
	got, err := chromedp.Run(b.tab, chromedp.Evaluate[string]("window.outcome"))
	if err != nil {
		b.t.Fatal(err)
	}
	return got
}

func TestBehindReverseProxies(t *testing.T) {
	exe := requireChromium(t)
	p := oauthtest.New("")
	provider := httptest.NewServer(p)
	defer provider.Close()
	p.Issuer, p.Claims = provider.URL, map[string]any{"sub": "Ada", "scope": "rabbitmq.tag:management"}
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<p>another application") }))
	defer app.Close()
	conf := filepath.Join(t.TempDir(), "rabbitmq.conf")
	if err := os.WriteFile(conf, fmt.Appendf(nil, `
management.path_prefix = /kept
management.cors.allow_origins.1 = %s
auth_backends.1 = oauth2
auth_backends.2 = internal
auth_oauth2.resource_server_id = rabbitmq
auth_oauth2.issuer = %s
management.oauth_enabled = true
management.oauth_client_id = page
management.oauth_disable_basic_auth = false
`, urlWithProxyHost(app), provider.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	n := harness.Start(t, 1, "--join", "", "--config", conf).Node(1)
	if out, err := n.Ctl("list_queues"); err != nil {
		t.Errorf("ctl list_queues with a path prefix: output %s, error %v", out, err)
	}
	apiRequest(t, n, "PUT", "queues/%2F/a%2Fb", map[string]any{"durable": true})
	proxy := startNginx(t, fmt.Sprintf(`location /kept { proxy_pass %s; } location /a/stripped/ { proxy_pass %[1]s/; }`, n.HTTP()))
	target, _ := url.Parse(n.HTTP())
	goProxy := httptest.NewServer(http.StripPrefix("/bare", httputil.NewSingleHostReverseProxy(target))) // unlike nginx, it does not redirect to add a trailing slash
	defer goProxy.Close()

	b := openBrowser(t, exe)
	for _, address := range []string{proxy + "/kept", proxy + "/a/stripped", urlWithProxyHost(goProxy) + "/bare"} {
		b.runActions(chromedp.Navigate("about:blank"))
		b.runScript("location.assign(" + strconv.Quote(address+"#/queues") + ")")
		b.click("Log in with single sign-on")
		b.waitForText("Ada")
		b.waitUntil("location.href === " + strconv.Quote(address+"/#/queues"))
		b.logOut()
		b.submitLogin("guest", "guest")
		b.visit("#/queues/%2F/a%2Fb")
		b.visit("#/definitions")
		if got := b.download("d.queues[0].name"); got != "a/b" {
			t.Errorf("%s: first queue in the downloaded definitions = %q, want a/b", address, got)
		}
		b.logOut()
	}

	b.runActions(chromedp.Navigate(proxy + "/kept/"))
	b.submitLogin("guest", "guest")
	b.runActions(chromedp.Navigate(urlWithProxyHost(app)))
	for options, want := range map[string]string{
		`{method: 'PUT', headers: {Authorization: 'Basic ' + btoa('guest:guest')}, body: '{}'}`: "201",
		`{credentials: 'include', headers: {'Warren-Page': 'http:'}}`:                           "TypeError",
	} {
		if got := b.awaitPromise("fetch('" + proxy + "/kept/api/vhosts/new', " + options + ").then((r) => r.status)"); got != want {
			t.Errorf("cross-origin fetch with options %s = %s, want %s", options, got, want)
		}
	}
}

// submitLogin logs in through the form on the current page.
func (b *browser) submitLogin(user, password string) {
	b.t.Helper()
	b.fillField("username", user)
	b.fillField("password", password)
	b.click("Log in")
	b.waitUntil("document.querySelector('details.menu summary')")
}

// logOut ends the session, and waits for the form.
func (b *browser) logOut() {
	b.t.Helper()
	b.clickSelector("details.menu summary")
	b.click("Log out")
	b.waitUntil("document.querySelector('form.login')")
}
