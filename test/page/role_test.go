//go:build browser

package page

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// createTenants creates the vhost shop and two users with Warren-specific tags: ann administers shop, and bob
// sees only names that start with "bob". It opens one connection each for ann, bob and guest.
func createTenants(t *testing.T, n *harness.Node) {
	t.Helper()
	apiRequest(t, n, "PUT", "vhosts/shop", object{})
	for _, p := range []struct{ user, tags, vhost, pattern string }{
		{"ann", "administrator:shop", "shop", ".*"}, {"ann", "administrator:shop", "%2F", ""},
		{"bob", "restricted-management", "shop", "^bob"}, {"guest", "administrator", "shop", ".*"},
	} {
		apiRequest(t, n, "PUT", "users/"+p.user, object{"password": p.user, "tags": p.tags})
		apiRequest(t, n, "PUT", "permissions/"+p.vhost+"/"+p.user, object{"configure": p.pattern, "write": p.pattern, "read": p.pattern})
	}
	for _, name := range []string{"bob.in", "ann.in"} {
		apiRequest(t, n, "PUT", "queues/shop/"+name, object{"durable": true})
		apiRequest(t, n, "PUT", "exchanges/shop/"+name, object{"type": "fanout", "durable": true})
		apiRequest(t, n, "POST", "bindings/shop/e/"+name+"/q/"+name, object{"routing_key": ""})
	}
	apiRequest(t, n, "PUT", "policies/shop/short", object{"pattern": "^ann", "definition": object{"max-length": 5}})
	apiRequest(t, n, "PUT", "vhost-limits/shop/max-queues", object{"value": 70})
	for _, user := range []string{"ann", "bob", "guest"} {
		conn := client.ConnectConfig(t, "amqp://"+user+":"+user+"@"+n.AMQP()+"/shop", amqp.Config{Properties: amqp.Table{"connection_name": user + "'s"}})
		ch := client.Open(t, conn)
		if _, err := ch.Consume("bob.in", user, true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
	}
}

// visibleLinks returns the current view's links, except those to predeclared exchanges.
func (b *browser) visibleLinks() []string {
	b.t.Helper()
	all, err := chromedp.Run(b.tab, chromedp.Evaluate[[]string]("[...document.querySelectorAll('nav.rail a, main a')].map((x) => x.getAttribute('href')).filter((x) => x.startsWith('#') && !x.includes('/amq.'))"))
	if err != nil {
		b.t.Fatal(err)
	}
	return all
}

// listRefusals returns the refusals that the node has recorded for a user.
func listRefusals(t *testing.T, n *harness.Node, user string) (refusals []object) {
	t.Helper()
	client.Guest(n.HTTP()).Decode(t, http.StatusOK, "GET", "/api/warren/refusals?user="+user, nil, &refusals)
	return refusals
}

// A user who follows every visible link must never be refused.
func TestVisibleLinksAreAuthorized(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	createTenants(t, n)
	for user, tag := range map[string]string{"max": "management", "pat": "policymaker", "mona": "monitoring"} { // these users have no permissions in shop
		apiRequest(t, n, "PUT", "users/"+user, object{"password": user, "tags": tag})
		apiRequest(t, n, "PUT", "permissions/%2F/"+user, object{"configure": "", "write": "", "read": ""})
	}
	for user, wantViews := range map[string][]string{
		"max": {"#/queues"}, "pat": {"#/policies"}, "mona": {"#/consumers", "#/timeline", "#/nodes"},
		"ann": {"#/policies", "#/limits", "#/timeline", "#/vhosts/shop", "#/queues/shop/ann.in"},
		"bob": {"#/vhosts/shop", "#/queues/shop/bob.in", "#/exchanges/shop/bob.in"},
	} {
		b := openBrowser(t, exe)
		b.login(n, user, user)
		b.waitForText("Findings")
		visited := []string{"#/"}
		for pending := b.visibleLinks(); len(pending) > 0; pending = pending[1:] {
			if slices.Contains(visited, pending[0]) {
				continue
			}
			visited = append(visited, pending[0])
			b.visit(pending[0])
			pending = append(pending, b.visibleLinks()...)
		}
		for _, view := range wantViews {
			if !slices.Contains(visited, view) {
				t.Errorf("user %s cannot reach %s by following links", user, view)
			}
		}
		for _, view := range []string{"#/users", "#/definitions", "#/nodes", "#/users/guest", "#/nodes/node1"} {
			if slices.Contains(visited, view) && (user != "mona" || !strings.HasPrefix(view, "#/nodes")) {
				t.Errorf("user %s sees a link to the forbidden view %s", user, view)
			}
		}
		if refusals := listRefusals(t, n, user); len(refusals) > 0 {
			t.Errorf("refusals for user %s = %v, want none", user, refusals)
		}
	}
}

func TestVHostAdministrator(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	createTenants(t, n)
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	b.visit("#/users?open=user")
	b.fillField("name", "eve")
	b.fillField("password", "eve")
	b.selectOption("tags", "administrator:")
	b.selectOption("of", "shop")
	b.selectOption("access", "all")
	b.click("Add user")
	b.waitForText("Added eve, with permissions in shop.")

	b = openBrowser(t, exe)
	b.login(n, "eve", "eve")
	b.waitForText("Findings")
	b.visit("#/vhosts/shop?open=permit")
	b.waitUntil("[...document.querySelectorAll('main tr')].filter((x) => x.innerText.includes('Revoke')).map((x) => x.cells[0].innerText).join() === 'ann,bob,eve'")
	b.fillField("user", "bob")
	b.fillField("configure", "^bob|^new")
	b.click("Set permission")
	b.waitUntil("[...document.querySelectorAll('main td')].some((x) => x.innerText === '^bob|^new')")
	b.visit("#/limits?open=vhost")
	b.fillField("value", "90")
	b.click("Set limit")
	b.waitForText("90 connections")
	b.visit("#/connections")
	b.clickSelector("thead input")
	b.click("Close 2 connections") // the third connection belongs to a global administrator
	b.click("Close 2 connections")
	b.waitForText("Closed")
	if refusals := listRefusals(t, n, "eve"); len(refusals) > 0 {
		t.Errorf("unexpected refusals for user eve: %v", refusals)
	}

	b = openBrowser(t, exe)
	b.login(n, "ann", "ann")
	b.waitForText("Findings")
	b.visit("#/exchanges/%2F/amq.direct?tab=route") // ann is an ordinary, unrestricted user in this vhost
	b.waitForText("Test routing")
}
