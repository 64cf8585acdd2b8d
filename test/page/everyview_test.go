//go:build browser

package page

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"warren/test/harness"
	"warren/test/harness/client"
)

// Some rules hold for every view. Their tests take the views from the page's own table, and the tabs, forms and lists from
// the screen, so that a new one is tested, or fails until it has a case.

// shop is a browser and a node that has at least one object of each kind in the vhost shop.
type shop struct {
	*browser
	node *harness.Node
}

func openShop(t *testing.T) shop {
	t.Helper()
	b, n := openWithTrash(t)
	createTenants(t, n)

	s := shop{b, n}
	s.put("users/eve", object{"password": "eve", "tags": "management"})
	s.put("permissions/shop/eve", object{"configure": "", "write": "^orders$", "read": ""})
	s.put("topic-permissions/shop/eve", object{"exchange": "amq.topic", "write": "^a", "read": "^b"})
	s.put("user-limits/eve/max-channels", object{"value": 9})
	s.put("operator-policies/shop/cap", object{"pattern": "^ann", "apply-to": "queues", "definition": object{"max-length": 500}})
	s.put("parameters/shovel/shop/feed", object{"value": object{
		"src-uri": "amqp://guest:guest@" + n.AMQP() + "/shop", "src-queue": "feed", "dest-uri": "amqp:///shop", "dest-queue": "fed", "reconnect-delay": 7,
	}})
	apiRequest(t, n, "POST", "warren/acceptances", object{"kind": "no_consumer", "vhost": "shop", "object": "orders", "note": "first"})
	fillQueue(t, n, "shop", "orders", 3)

	s.visit("#/help") // reads the vhosts anew
	return s
}

// asEveryRole runs a test in a shop of its own for an administrator, the vhost's administrator, and a user of one queue.
func asEveryRole(t *testing.T, test func(s shop, isAdministrator bool)) {
	t.Parallel()
	for _, user := range []string{"guest", "ann", "nia"} {
		t.Run(user, func(t *testing.T) {
			s := openShop(t)
			s.put("users/nia", object{"password": "nia", "tags": "management"})
			s.put("permissions/shop/nia", object{"configure": "^orders$", "write": "^orders$", "read": "^orders$"})
			s.loginAs(user)
			s.pauseUpdates()
			test(s, user == "guest")
		})
	}
}

func (s shop) put(path string, body object) {
	s.t.Helper()
	apiRequest(s.t, s.node, "PUT", path, body)
}

func (s shop) get(path string) string {
	s.t.Helper()
	return string(client.Guest(s.node.HTTP()).Must(s.t, "GET", "/api/"+path, nil))
}

// wantStored waits until a response of the API has all parts.
func (s shop) wantStored(path string, parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		harness.Await(s.t, path+" has "+part, func() bool { return strings.Contains(s.get(path), part) }, func() string { return s.get(path) })
	}
}

func (s shop) loginAs(user string) {
	s.t.Helper()
	s.clickSelector(".user button:not(.quiet)")
	s.fillField("username", user)
	s.fillField("password", user)
	s.click("Log in")
	s.waitUntil(query(".view") + " && " + isLoaded)
}

func (b *browser) strings(expression string) []string {
	b.t.Helper()
	all, err := chromedp.Run(b.tab, chromedp.Evaluate[[]string](expression))
	if err != nil {
		b.t.Fatalf("%s: %v", expression, err)
	}
	return all
}

// each returns the value of an expression in x for every element that matches a selector.
func (b *browser) each(selector, expression string) []string {
	b.t.Helper()
	return b.strings("[...document.querySelectorAll(" + strconv.Quote(selector) + ")].map((x) => String(" + expression + "))")
}

// everyView opens each view and tab that the user can open, with the vhost shop chosen.
func (s shop) everyView(check func(address string)) {
	s.t.Helper()
	var connections []struct{ Name, User string }
	client.Guest(s.node.HTTP()).Decode(s.t, 200, "GET", "/api/connections", nil, &connections)
	connection := url.PathEscape(connections[slices.IndexFunc(connections, func(c struct{ Name, User string }) bool { return c.User == "bob" })].Name)
	samples := map[string]string{
		"map/1": "shop", "queues/2": "shop/orders", "exchanges/2": "shop/ann.in", "connections/1": connection, "channels/1": connection + "%20(1)",
		"nodes/1": "node1", "users/1": "eve", "vhosts/1": "shop",
	}

	const views = `import(document.querySelector('script[type=module]').src.replace('app.js', 'views.js'))
		.then(({ views }) => views.flatMap((v) => Object.keys(v.files).map((n) => v.at + '/' + n)).join(' '))`
	for view := range strings.FieldsSeq(s.awaitPromise(views)) {
		path, isList := strings.CutSuffix(view, "/0")
		if !isList {
			if samples[view] == "" {
				s.t.Fatalf("the view %s has no sample object", view)
			}
			path = view[:len(view)-1] + samples[view]
		}

		address := "#/" + path + "?vhost=shop"
		if !s.tryVisit(address) {
			continue
		}
		tabs := s.each(".tabs a:not([aria-current])", "x.getAttribute('href')")
		check(address)
		for _, tab := range tabs {
			s.visit(tab)
			check(tab)
		}
	}
}

// tryVisit reports false if the node refuses the view.
func (b *browser) tryVisit(address string) bool {
	b.t.Helper()
	b.runScript("history.pushState(null, '', " + strconv.Quote(address) + "); dispatchEvent(new Event('hashchange'))")
	b.waitUntil(isLoaded)
	return len(b.each("main > .notice, .missing", "''")) == 0
}

const opener = "main button[aria-expanded=false]:not(.row)"

// everyForm opens each form of each view. kind is its key without the name of its object.
func (s shop) everyForm(check func(kind string, reopen func())) {
	s.t.Helper()
	kindPattern := regexp.MustCompile(`^[a-z-]+( [a-z-]+)?`)
	s.everyView(func(address string) {
		view := regexp.MustCompile(`^#/[a-z-]*`).FindString(address)
		for _, key := range s.each("form[data-form]", "x.dataset.form") {
			check(view+" "+key, nil)
		}

		for i := range s.each(opener, "''") {
			open := func() {
				s.visit(address)
				s.withElement(fmt.Sprintf("document.querySelectorAll(%q)[%d]", opener, i), "x.click()")
				s.waitUntil(isLoaded + " && " + openForm)
			}
			open()
			check(view+" "+kindPattern.FindString(s.strings("[" + openForm + ".dataset.form]")[0]), open)
			s.visit(address)
		}
	})
}

// openForm is the form that the address names.
const openForm = "[...document.querySelectorAll('form[data-form]')].find((x) => x.dataset.form === new URLSearchParams(location.hash.split('?')[1]).get('open'))"

// clickInRow clicks a button in the row of a table that has a text.
func (b *browser) clickInRow(text, label string) {
	b.t.Helper()
	rows := "[...document.querySelectorAll('tbody tr')].filter((r) => r.textContent.includes(" + strconv.Quote(text) + "))"
	b.withElement(rows+".flatMap((r) => [...r.querySelectorAll('button')]).find((x) => x.innerText === "+strconv.Quote(label)+" && !x.disabled)", "x.click()")
}

// pauseUpdates keeps the page from noticing the changes of others by itself.
func (b *browser) pauseUpdates() {
	b.t.Helper()
	b.clickSelector("button.pause")
	b.waitUntil(query("button.pause.on"))
}

// interceptRequests replaces the page's fetch by an expression in its arguments, all, and the original, send.
func (b *browser) interceptRequests(expression string) (restore func()) {
	b.t.Helper()
	b.runScript("window.send ??= fetch.bind(window); window.gate = Promise.withResolvers(); window.fetch = (...all) => " + expression)
	return func() { b.runScript("window.fetch = send; gate.resolve()") }
}

// holdRequests makes the node seem slow.
func (b *browser) holdRequests() (release func()) {
	return b.interceptRequests("gate.promise.then(() => send(...all))")
}

func (b *browser) wantNoText(texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		if page := b.pageText(); strings.Contains(page, text) {
			b.t.Errorf("the page says %q:\n%s", text, page)
		}
	}
}
