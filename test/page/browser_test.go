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

// browser is a Chromium with one tab. It fails the test when the page does what it never
// may: open a dialog, throw an error, or ask another host.
type browser struct {
	t          *testing.T
	tab        context.Context
	mu         sync.Mutex
	violations []string // what it should not have done
}

// chromium returns the program's path, or skips the test. It also makes the test parallel, because a
// browser mostly waits for the next poll.
func chromium(t *testing.T) string {
	t.Helper()
	t.Parallel()
	harness.Binary(t) // or it is skipped for that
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
	if os.Getuid() == 0 { // whom Chromium's sandbox refuses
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
	b.do(chromedp.EmulateViewport(1280, 800))
	t.Cleanup(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, what := range b.violations {
			t.Error(what)
		}
	})
	return b
}

func (b *browser) onEvent(event any) {
	what := ""
	switch e := event.(type) {
	case *page.EventJavascriptDialogOpening:
		what = "the page opened a dialog: " + e.Message
	case *runtime.EventExceptionThrown:
		what = fmt.Sprintf("the page threw %s %+v", e.ExceptionDetails.Text, e.ExceptionDetails.Exception)
	case *network.EventRequestWillBeSent:
		if u, err := url.Parse(e.Request.URL); err != nil || u.Hostname() != "127.0.0.1" && u.Hostname() != proxyHost && u.Scheme != "blob" && u.Scheme != "data" {
			what = "the page asked for " + e.Request.URL
		}
	}
	if what != "" {
		b.mu.Lock()
		b.violations = append(b.violations, what)
		b.mu.Unlock()
	}
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.tab, steps...); err != nil {
		b.t.Fatal(err)
	}
}

// wait waits until an expression is true.
func (b *browser) wait(expression string) {
	b.t.Helper()
	harness.Await(b.t, expression, func() bool {
		ok, err := chromedp.Run(b.tab, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		return err == nil && ok
	}, b.text)
}

// text is what the page says.
func (b *browser) text() string {
	s, err := chromedp.Run(b.tab, chromedp.Evaluate[string]("document.body.innerText"))
	if err != nil {
		return err.Error()
	}
	return s
}

// waitForText waits until the page says something.
func (b *browser) waitForText(text string) {
	b.t.Helper()
	b.wait("document.body.innerText.includes(" + strconv.Quote(text) + ")")
}

// press presses the button or link with these words, once it is there.
func (b *browser) press(label string) {
	b.t.Helper()
	find := "[...document.querySelectorAll('button, main a')].find((x) => x.innerText.trim() === " + strconv.Quote(label) + " && !x.disabled)"
	b.wait(find)
	b.run(find + ".click()")
}

// fill types into the field of that name.
func (b *browser) fill(name, text string) {
	b.t.Helper()
	field := "document.querySelector('[name=" + name + "]')"
	b.wait(field)
	b.run("{ const x = " + field + "; x.value = " + strconv.Quote(text) + "; x.dispatchEvent(new Event('input')); }")
}

func (b *browser) run(script string) {
	b.t.Helper()
	if _, err := chromedp.Run(b.tab, chromedp.Evaluate[chromedp.Void](script)); err != nil {
		b.t.Fatalf("%s: %v", script, err)
	}
}

// visit goes to a view, and waits until it is drawn without an error.
func (b *browser) visit(address string) {
	b.t.Helper()
	b.run("location.hash = " + strconv.Quote(address))
	path, _, _ := strings.Cut(address, "?")
	key := "JSON.stringify(" + strconv.Quote(path) + ".replace(/^#\\//, '').split('/').filter(Boolean).map(decodeURIComponent))"
	b.wait("document.querySelector('.view')?.dataset.place === " + key)
	if bad, err := chromedp.Run(b.tab, chromedp.Evaluate[string]("document.querySelector('main > .notice, .missing')?.innerText ?? ''")); err != nil || bad != "" {
		b.t.Errorf("%s says %q, %v", address, bad, err)
	}
}

// login logs in with the form.
func (b *browser) login(node *harness.Node, user, password string) {
	b.t.Helper()
	b.do(chromedp.Navigate(node.HTTP() + "/"))
	b.fill("username", user)
	b.fill("password", password)
	b.press("Log in")
}
