//go:build browser

package page

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"warren/test/harness"
)

// browser is a Chromium instance with one tab. It fails the test if the page opens a dialog, throws an
// exception or contacts another host.
type browser struct {
	t          *testing.T
	tab        context.Context
	mu         sync.Mutex
	violations []string
}

// requireChromium returns the path of the Chromium binary, or skips the test. It also marks the test as parallel,
// because browser tests spend most of their time waiting for the page's next poll.
func requireChromium(t *testing.T) string {
	t.Helper()
	t.Parallel()
	harness.Binary(t) // skips unless long tests are enabled
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skip("Chromium is not installed; on Debian: apt-get install chromium")
	return ""
}

func openBrowser(t *testing.T, exe string) *browser {
	t.Helper()
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(exe), chromedp.UserDataDir(t.TempDir()), chromedp.Headless, chromedp.NoFirstRun, chromedp.DisableGPU,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-sync", true), chromedp.Flag("disable-dev-shm-usage", true),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP "+proxyHost+" 127.0.0.1"),
	}
	if os.Getuid() == 0 { // Chromium's sandbox does not run as root
		options = append(options, chromedp.NoSandbox)
	}
	allocator, cancel := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(cancel)
	tab, closeTab := chromedp.NewContext(allocator)
	t.Cleanup(closeTab)
	b := &browser{t: t, tab: tab}
	if err := chromedp.Listen(tab, b.onEvent); err != nil {
		t.Fatal(err)
	}
	b.runActions(chromedp.EmulateViewport(1280, 800))
	t.Cleanup(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, violation := range b.violations {
			t.Error(violation)
		}
	})
	return b
}

func (b *browser) onEvent(event any) {
	violation := ""
	switch e := event.(type) {
	case *page.EventJavascriptDialogOpening:
		violation = "the page opened a dialog: " + e.Message
	case *runtime.EventExceptionThrown:
		violation = fmt.Sprintf("the page threw %s %+v", e.ExceptionDetails.Text, e.ExceptionDetails.Exception)
	case *network.EventRequestWillBeSent:
		if u, err := url.Parse(e.Request.URL); err != nil || u.Hostname() != "127.0.0.1" && u.Hostname() != proxyHost && u.Scheme != "blob" && u.Scheme != "data" {
			violation = "the page requested " + e.Request.URL
		}
	}
	if violation != "" {
		b.mu.Lock()
		b.violations = append(b.violations, violation)
		b.mu.Unlock()
	}
}

func (b *browser) runActions(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.tab, steps...); err != nil {
		b.t.Fatal(err)
	}
}

// waitUntil waits until a JavaScript expression is truthy.
func (b *browser) waitUntil(expression string) {
	b.t.Helper()
	harness.Await(b.t, expression, func() bool {
		ok, err := chromedp.Run(b.tab, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		return err == nil && ok
	}, b.pageText)
}

func (b *browser) pageText() string {
	s, err := chromedp.Run(b.tab, chromedp.Evaluate[string]("document.body.innerText"))
	if err != nil {
		return err.Error()
	}
	return s
}

func (b *browser) waitForText(text string) {
	b.t.Helper()
	b.waitUntil("document.body.innerText.includes(" + strconv.Quote(text) + ")")
}

// withElement waits until the expression element finds an element, and then runs script with it as x. Both
// happen in one evaluation, so the page cannot remove the element in between.
func (b *browser) withElement(element, script string) {
	b.t.Helper()
	b.waitUntil("((x) => { if (x) { " + script + "; } return x; })(" + element + ")")
}

// query returns a JavaScript expression for the first element that matches a CSS selector.
func query(selector string) string { return "document.querySelector(" + strconv.Quote(selector) + ")" }

// click waits for an enabled button or link with the given label, and clicks it.
func (b *browser) click(label string) {
	b.t.Helper()
	b.withElement("[...document.querySelectorAll('button, main a')].find((x) => x.innerText.trim() === "+strconv.Quote(label)+" && !x.disabled)", "x.click()")
}

// clickSelector waits for an element that matches a CSS selector, and clicks it.
func (b *browser) clickSelector(selector string) {
	b.t.Helper()
	b.withElement(query(selector), "x.click()")
}

func (b *browser) fillField(name, text string) {
	b.t.Helper()
	b.withElement(query("[name="+name+"]"), "x.value = "+strconv.Quote(text)+"; x.dispatchEvent(new Event('input'))")
}

// selectOption waits until a select element has an option with the given value, and selects it.
func (b *browser) selectOption(name, value string) {
	b.t.Helper()
	option := "[...document.querySelectorAll('select[name=" + name + "] option')].find((x) => x.value === " + strconv.Quote(value) + ")"
	b.withElement(option, "x.selected = true; x.closest('select').dispatchEvent(new Event('change'))")
}

// download waits for the view's download link and fetches its JSON document. It returns the value of
// expression, in which the document is d.
func (b *browser) download(expression string) string {
	b.t.Helper()
	b.withElement(query("a[download]"), "window.downloadURL = x.href")
	return b.awaitPromise("fetch(downloadURL).then((r) => r.json()).then((d) => " + expression + ")")
}

// runScript runs a script at once. A script that needs an element belongs in withElement.
func (b *browser) runScript(script string) {
	b.t.Helper()
	if _, err := chromedp.Run(b.tab, chromedp.Evaluate[chromedp.Void](script)); err != nil {
		b.t.Fatalf("%s: %v", script, err)
	}
}

// visit navigates to a view and checks that it renders without an error.
func (b *browser) visit(address string) {
	b.t.Helper()
	// The hashchange event comes later. Until then, a view with the same path still shows its old parameters.
	b.runScript(`{
		const before = location.href;
		location.hash = ` + strconv.Quote(address) + `;
		window.navigating = location.href !== before;
		addEventListener('hashchange', () => { window.navigating = false; }, { once: true });
	}`)
	b.waitForView(address)
}

// isLoaded is a JavaScript expression that is true when no navigation is in progress.
const isLoaded = "!window.navigating && !document.querySelector('#page[data-loading]')"

// waitForView waits until the view at an address has loaded its data, and checks that it shows no error.
func (b *browser) waitForView(address string) {
	b.t.Helper()
	path, _, _ := strings.Cut(address, "?")
	viewKey := "JSON.stringify(" + strconv.Quote(path) + ".replace(/^#\\//, '').split('/').filter(Boolean).map(decodeURIComponent))"
	b.waitUntil(isLoaded + " && document.querySelector('.view')?.dataset.place === " + viewKey)
	if errorText, err := chromedp.Run(b.tab, chromedp.Evaluate[string]("document.querySelector('main > .notice, .missing')?.innerText ?? ''")); err != nil || errorText != "" {
		b.t.Errorf("%s shows the error %q, %v", address, errorText, err)
	}
}

// login opens a node's web UI and submits the login form.
func (b *browser) login(node *harness.Node, user, password string) {
	b.t.Helper()
	b.runActions(chromedp.Navigate(node.HTTP() + "/"))
	b.fillField("username", user)
	b.fillField("password", password)
	b.click("Log in")
}
