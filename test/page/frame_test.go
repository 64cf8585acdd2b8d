//go:build browser

package page

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"warren/test/harness"
)

// testProxy is a reverse proxy that records requests, and can block or fail them.
type testProxy struct {
	url string

	mu           sync.Mutex
	requests     []string
	blockedPath  string        // requests whose path contains this string block until unblocked is closed
	unblocked    chan struct{} // nil until blockRequests is called
	failRequests bool
}

func newTestProxy(t *testing.T, n *harness.Node) *testProxy {
	t.Helper()
	target, err := url.Parse(n.HTTP())
	if err != nil {
		t.Fatal(err)
	}
	proxy, reverseProxy := &testProxy{}, httputil.NewSingleHostReverseProxy(target)
	reverseProxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxy.mu.Lock()
		proxy.requests = append(proxy.requests, r.URL.RequestURI())
		fail, blockedPath, unblocked := proxy.failRequests, proxy.blockedPath, proxy.unblocked
		proxy.mu.Unlock()
		if unblocked != nil && strings.Contains(r.URL.Path, blockedPath) {
			select {
			case <-unblocked:
			case <-t.Context().Done():
			}
		}
		if fail {
			http.Error(w, "Bad Gateway", http.StatusBadGateway)
			return
		}
		reverseProxy.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	proxy.url = s.URL
	return proxy
}

// blockRequests blocks the requests whose path contains substring until release is called.
func (proxy *testProxy) blockRequests(substring string) (release func()) {
	proxy.mu.Lock()
	defer proxy.mu.Unlock()
	c := make(chan struct{})
	proxy.blockedPath, proxy.unblocked = substring, c
	return func() { close(c) }
}

func (proxy *testProxy) setFailRequests(fail bool) {
	proxy.mu.Lock()
	defer proxy.mu.Unlock()
	proxy.failRequests = fail
}

// requestsMatching returns the recorded request URIs that contain substring.
func (proxy *testProxy) requestsMatching(substring string) []string {
	proxy.mu.Lock()
	defer proxy.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(proxy.requests), func(r string) bool { return !strings.Contains(r, substring) })
}

// fakeClockScript replaces the page's timers and wraps fetch. It defines:
//   - pass(ms), which advances the page's clock and runs the timers that are due
//   - betweenUpdates(), which waits until the page has scheduled its next poll
//   - fetched, the list of requested URLs
const fakeClockScript = `{
	const [set, clear, now] = [setTimeout.bind(window), clearTimeout.bind(window), Date.now];
	const timers = new Map();
	let ahead = 0;
	Date.now = () => now() + ahead;
	window.clearTimeout = (id) => { timers.delete(id); clear(id); };
	window.setTimeout = (f, ms) => {
		const id = set(() => { timers.delete(id); f(); }, ms);
		timers.set(id, { f, ms, due: Date.now() + ms });
		return id;
	};
	window.pass = (ms) => {
		ahead += ms;
		for (const [id, { f, due }] of [...timers]) if (due <= Date.now() && timers.has(id)) { clearTimeout(id); f(); }
	};
	window.betweenUpdates = async () => {
		while (![...timers.values()].some((x) => x.ms === 5000)) await new Promise((done) => set(done, 10));
	};
	const fetchOf = fetch;
	window.fetched = [];
	window.fetch = (...all) => { fetched.push(all[0]); return fetchOf(...all); };
}`

// countRequestsAfter runs script, advances the clock by a minute, and returns the number of requests made.
func (b *browser) countRequestsAfter(script string) string {
	b.t.Helper()
	return b.awaitPromise("(async () => { await betweenUpdates(); " + script + "; const before = fetched.length; pass(60_000); await 0; return fetched.length - before; })()")
}

func TestPageShell(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/letters", object{"durable": true})
	apiRequest(t, n, "PUT", "vhosts/shop", object{})
	proxy, b := newTestProxy(t, n), openBrowser(t, exe)
	for _, step := range []struct {
		name string
		run  func(*testing.T, *browser, *testProxy)
	}{
		{"initial load size and round trips", testFirstPaint}, // it also logs in
		{"unknown addresses and missing objects", testNotFound},
		{"a slow view shows progress", testSlowView},
		{"the address changes while a view's script loads", testAddressChangesDuringImport},
		{"a hidden or paused page makes no request", testIdlePage},
		{"an update repeats no request", testNoDuplicateRequests},
		{"stale data is grayed out", testStaleData},
		{"phone menu", testPhoneMenu},
		{"data is not rendered as an element", testDataNotRenderedAsElement},
		{"Chinese loads on demand", testChineseLoadsOnDemand},
	} {
		ok := t.Run(step.name, func(sub *testing.T) {
			b.t = sub
			defer func() { b.t = t }()
			step.run(sub, b, proxy)
		})
		if !ok {
			return
		}
	}
}

// Load times vary with the machine's load, so this test limits what determines them: the bytes transferred
// and the number of sequential round trips.
func testFirstPaint(t *testing.T, b *browser, proxy *testProxy) {
	const htmlAndCSSBytesMax, scriptBytesMax = 16 << 10, 64 << 10
	release := proxy.blockRequests(".js")
	b.runScript("location.assign(" + strconv.Quote(proxy.url) + ")")
	b.waitUntil("document.querySelector('.brand') && performance.getEntriesByName('first-contentful-paint').length > 0")
	preloaded := b.awaitPromise("Promise.resolve([...document.querySelectorAll('[rel=modulepreload], script[src]')].map((x) => x.href || x.src).join(' '))")
	release()
	b.submitLogin("guest", "guest")
	b.waitUntil("document.querySelector('.view')")
	for _, module := range proxy.requestsMatching(".js") {
		if !strings.Contains(preloaded, module) {
			t.Errorf("module %s is not preloaded, which adds a round trip", module)
		}
	}
	for pattern, limit := range map[string]int{`\/$|\.css$`: htmlAndCSSBytesMax, `\.js$`: scriptBytesMax} {
		totalBytes := b.awaitPromise("Promise.resolve(performance.getEntries().filter((x) => /" + pattern + "/.test(x.name)).reduce((n, x) => n + x.encodedBodySize, 0))")
		if size, err := strconv.Atoi(totalBytes); err != nil || size == 0 || size > limit {
			t.Errorf("size of files matching %s = %s bytes, want at most %d", pattern, totalBytes, limit)
		}
		t.Logf("size of files matching %s: %s bytes", pattern, totalBytes)
	}
	t.Logf("first paint after %s ms", b.awaitPromise("Promise.resolve(Math.round(performance.getEntriesByName('first-contentful-paint')[0].startTime))"))
}

func testNotFound(_ *testing.T, b *browser, _ *testProxy) {
	b.runScript("location.hash = '#/feature-flags'")
	b.waitForText("Warren has no view at #/feature-flags.")
	b.runScript("location.hash = " + strconv.Quote("#/queues/%2F/"+url.PathEscape(xssName)))
	b.waitForText("Queue “" + xssName + "” does not exist in virtual host “/”.")
	b.click("Back to Queues")
	b.waitForText("letters")
	for from, to := range map[string]string{"#/vhost-limits": "#/limits", "#/policies/shop/short": "#/policies?vhost=shop"} {
		b.runScript("location.hash = " + strconv.Quote(from))
		b.waitUntil("location.hash === " + strconv.Quote(to))
	}
	b.visit("#/help")
	b.waitUntil("/Warren \\S/.test(document.querySelector('.rail .foot').innerText)")
	if got := b.download("typeof d.paths"); got != "object" {
		b.t.Errorf("typeof paths in the OpenAPI document = %s, want object", got)
	}
}

func testSlowView(_ *testing.T, b *browser, proxy *testProxy) {
	const progressBarVisibility = "getComputedStyle(document.getElementById('page'), '::before').visibility"
	release := proxy.blockRequests("/api/users")
	b.runScript("location.hash = '#/users'")
	b.waitUntil(progressBarVisibility + " === 'visible'")
	b.runScript("document.dispatchEvent(new Event('visibilitychange'))") // a refresh must not cancel the view that is loading
	release()
	b.waitForText("Add user")
	b.waitUntil(progressBarVisibility + " === 'hidden'")
}

// A browser changes the address at once, and dispatches hashchange later. A script can finish loading in between.
func testAddressChangesDuringImport(t *testing.T, b *browser, proxy *testProxy) {
	release := proxy.blockRequests("/views/definitions.js")
	b.runScript("location.hash = '#/definitions'")
	b.waitUntil(query("#page[data-loading=view]"))
	b.runScript("history.pushState(null, '', '#/help')") // dispatches no event
	release()
	b.waitUntil(isLoaded)
	b.runScript("dispatchEvent(new Event('hashchange'))")
	b.waitForView("#/help")
	if got := b.awaitPromise("Promise.resolve(document.querySelector('main h1').innerText)"); got != "Help" {
		t.Errorf("the heading at #/help is %q, want Help", got)
	}
}

func testIdlePage(t *testing.T, b *browser, _ *testProxy) {
	const setHidden = "Object.defineProperty(document, 'hidden', { configurable: true, value: HIDDEN }); document.dispatchEvent(new Event('visibilitychange'))"
	const togglePause, isRecentlyUpdated = "document.querySelector('.pause').click()", "/^Updated (just now|\\d\\ss ago)/.test(document.getElementById('updated').textContent)"
	b.runScript(fakeClockScript)
	for _, view := range []string{"#/", "#/queues/%2F/letters"} {
		b.visit(view)
		for stop, resume := range map[string]string{strings.Replace(setHidden, "HIDDEN", "true", 1): strings.Replace(setHidden, "HIDDEN", "false", 1), togglePause: togglePause} {
			if got := b.countRequestsAfter(stop); got != "0" {
				t.Errorf("view %s made %s requests after %s, want 0", view, got, stop)
			}
			b.runScript("{ window.before = fetched.length; " + resume + " }")
			b.waitUntil("fetched.length > before && " + isRecentlyUpdated)
		}
	}
	if got := b.countRequestsAfter(""); got == "0" {
		t.Error("a visible page made no requests, want it to poll")
	}
}

func testNoDuplicateRequests(t *testing.T, b *browser, _ *testProxy) {
	b.visit("#/")
	paths := strings.Fields(b.awaitPromise(`(async () => {
		await betweenUpdates();
		document.querySelector('.pause').click();
		const before = fetched.length;
		document.querySelector('.pause').click();
		return fetched.slice(before).filter((x) => !x.includes('columns=cluster_name')).map((x) => x.split('?')[0]).join(' ');
	})()`))
	slices.Sort(paths)
	if len(paths) == 0 || len(slices.Compact(slices.Clone(paths))) != len(paths) {
		t.Errorf("one refresh of the overview requested %v, want at least one path and no duplicates", paths)
	}
}

func testStaleData(_ *testing.T, b *browser, proxy *testProxy) {
	const isStale = "document.querySelector('.top .dot.red') && getComputedStyle(document.querySelector('.view')).filter === 'grayscale(1)'"
	const isFresh = "(pass(5000), document.querySelector('.top .dot.green') && !document.querySelector('.stale'))"
	b.visit("#/queues")
	release := proxy.blockRequests("/api/") // simulates an unresponsive node
	b.waitUntil("(pass(5000), " + isStale + ")")
	b.waitForText("node1 has not responded for")
	b.waitForText("letters")
	release()
	b.waitUntil(isFresh)

	proxy.setFailRequests(true)
	b.waitUntil("(pass(5000), " + isStale + ")")
	b.runScript("location.hash = '#/find-message'") // the script of this view has not been loaded yet
	b.waitUntil("!document.querySelector('.view') && document.querySelector('.notice')")
	proxy.setFailRequests(false)
	b.waitUntil("(window.pass?.(5000), document.querySelector('main h1')?.innerText === 'Find a message')")
}

func testPhoneMenu(_ *testing.T, b *browser, _ *testProxy) {
	b.runActions(chromedp.EmulateViewport(390, 844))
	b.visit("#/queues")
	b.waitUntil("document.querySelector('.bottom').children.length === 5 && document.querySelector('tbody tr').offsetHeight < 64")
	b.waitUntil("[...document.querySelectorAll('.bottom > *, .top > *')].every((x) => x.getBoundingClientRect().right <= 390)")
	b.click("Menu")
	b.waitUntil("[...document.querySelectorAll('.rail a')].every((x) => x.checkVisibility())")
	b.clickSelector(".rail a[href='#/limits']")
	b.waitUntil("document.querySelector('main h1')?.innerText === 'Limits' && !document.querySelector('.rail').checkVisibility()")
}

func testDataNotRenderedAsElement(t *testing.T, b *browser, _ *testProxy) {
	got := b.awaitPromise(`import(new URL('dom.js', document.querySelector('script[type=module]').src)).then(({ draw }) => {
		const into = document.createElement('div');
		draw(into, { tag: 'img', props: {}, children: [] });
		return into.innerHTML;
	})`)
	if want := `{"tag":"img","props":{},"children":[]}`; got != want {
		t.Errorf("got %s, want the text %s", got, want)
	}
}

func testChineseLoadsOnDemand(t *testing.T, b *browser, proxy *testProxy) {
	if requests := proxy.requestsMatching("/chinese/"); len(requests) > 0 {
		t.Errorf("the English page requested the Chinese translations %v", requests)
	}
	b.click("中文")
	b.waitUntil("document.querySelector('main h1').innerText === '限制'")
}
