//go:build browser

package page

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"warren/test/harness/client"
)

// The shop has clients, consumers, queues and messages, which some users may not see.
func TestViewsClaimOnlyWhatTheyKnow(t *testing.T) {
	s := openShop(t)
	apiRequest(t, s.node, "DELETE", fillQueue(t, s.node, "shop", "ann.old", 1), nil)
	for _, user := range []string{"guest", "ann", "eve", "bob"} {
		s.loginAs(user)
		s.everyView(func(address string) {
			s.wantNoText("No client is connected", "There are no open channels", "There are no consumers", "The queue is empty", "There are no queues",
				"There are no policies", "There are no links", "All queues are empty", "The trash is empty", "undefined", "NaN", "[object")
			if cut := s.each(".scroll, .panel-box, main", "x.scrollWidth > x.clientWidth + 1"); slices.Contains(cut, "true") {
				t.Errorf("%s is cut off at 1280 px for %s", address, user)
			}
		})
	}

	s.loginAs("guest")
	s.visit("#/connections")
	s.waitForText("Connected for")
	s.waitUntil("((x) => x.scrollWidth <= x.clientWidth)(" + query(".scroll") + ")")
	s.captureState("connections")

	s.loginAs("eve")
	s.visit("#/connections")
	s.waitForText("You see only your own clients.")
	s.captureState("hidden-clients")
	s.visit("#/queues/shop/orders?search=m1")
	s.waitForText("Access refused")
	s.wantNoText("No message has")
	s.visit("#/find-message?id=m1")
	s.waitForText("not searched, because you lack the read permission")

	refusals := listRefusals(t, s.node, "eve")
	if len(refusals) == 0 || slices.ContainsFunc(refusals, func(r object) bool { return r["action"] != "view" }) {
		t.Errorf("refusals = %v, want only those of views", refusals)
	}
}

func (s shop) publish(exchange, key, body string, properties object) {
	s.t.Helper()
	apiRequest(s.t, s.node, "POST", "exchanges/shop/"+exchange+"/publish", object{"routing_key": key, "payload": body, "payload_encoding": "string", "properties": properties})
}

func TestOutcomesAreTrue(t *testing.T) {
	s := openShop(t)

	s.publish("amq.default", "orders", `{"name": "M\u00fcller"}`, object{})
	s.visit("#/queues/shop/orders?search=" + url.QueryEscape("Müller "))
	s.waitForText("1 found in")
	s.visit("#/find-message?vhost=%2F&id=m1+")
	s.waitForText("Nothing matches in virtual host /.")
	s.waitForText("is ready in queue orders")

	s.put("queues/shop/work", object{"durable": true, "arguments": object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "bob.in"}})
	s.publish("amq.default", "work", "", object{"message_id": "dead"})
	apiRequest(t, s.node, "POST", "queues/shop/work/get", object{"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"})
	s.publish("amq.default", "work", "", object{"message_id": "dead", "expiration": "1"})
	s.wantStored("warren/find-message?id=dead", "dead_lettered_rejected", "dead_lettered_expired")
	s.visit("#/find-message?id=dead")
	s.waitForText("Consumers of work rejected 1 message")
	s.waitForText("1 message expired in queue work")

	s.put("exchanges/shop/later", object{"type": "x-delayed-message", "durable": true, "arguments": object{"x-delayed-type": "direct"}})
	s.publish("later", "nowhere", "", object{"headers": object{"x-delay": 3600000}})
	s.visit("#/exchanges/shop/later?tab=delayed")
	s.click("Send now")
	s.waitForText("no queue would receive it")
	s.click("Send now")
	s.waitForText("No queue has received the message")

	s.visit("#/policies?vhost=shop&open=policy")
	s.set("name", "weak")
	s.set("pattern", "^ann")
	s.set("priority", "-1")
	s.setArgument("max-length", "9")
	s.submit()
	s.waitForText("Saved weak. It applies to nothing, because short outranks it")

	s.put("queues/shop/ttl", object{"durable": true, "arguments": object{"x-message-ttl": 3600000}})
	s.visit("#/queues/shop/ttl?tab=settings&open=change")
	s.setArgument("x-message-ttl", "3630000")
	s.waitForText("1\u202fh 30\u202fs")

	s.visit("#/queues/shop/ttl?tab=bindings&open=bind")
	s.set("source", "missing")
	s.submit()
	s.waitForText("no exchange 'missing' in vhost 'shop'")
}

// The findings are supplied, because the real ones take minutes. The tests of a node's culprits cover their values.
func TestFindingsMarkTheirObject(t *testing.T) {
	s := openShop(t)
	var connections []struct{ Name, User string }
	client.Guest(s.node.HTTP()).Decode(t, 200, "GET", "/api/connections", nil, &connections)
	bobs := connections[slices.IndexFunc(connections, func(c struct{ Name, User string }) bool { return c.User == "bob" })].Name

	finding := func(kind, queue string, values object) object {
		return object{
			"kind": kind, "level": "warning", "vhost": "shop", "object_type": "queue", "object": queue, "template": kind, "values": values, "accept_command": "accept",
			"advice_template": "A long advice.", "command": "warren ctl close_connection '" + bobs + "' " + strings.Repeat("reason", 20),
		}
	}
	findings, _ := json.Marshal([]object{finding("stuck_consumers", "bob.in", object{"connection": bobs, "consumer_tag": "bob"}), finding("client_errors", "orders", object{})})
	s.interceptRequests("send(...all).then(async (r) => (all[0].includes('warren/findings') ? Response.json({ ...(await r.json()), findings: " + string(findings) + " }) : r))")

	for _, address := range []string{"#/consumers", "#/channels", "#/queues/shop/bob.in?tab=consumers"} {
		s.visit(address)
		s.waitUntil("[...document.querySelectorAll('tbody tr')].filter((x) => x.innerText.includes('stuck')).map((x) => x.innerText.slice(0, 3)).join() === 'bob'")
	}
	s.captureState("stuck")
	s.visit("#/map/shop")
	s.waitForText("client errors")
	s.wantNoText("unroutable")

	if _, err := chromedp.Call(s.tab, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Shanghai"}); err != nil {
		t.Fatal(err)
	}
	s.visit("#/")
	s.withElement(query(".looks details"), "x.open = true")
	s.waitUntil("((x, box) => x.right <= box.right && x.bottom <= box.bottom)(" + query(".looks .command") + ".getBoundingClientRect(), " + query(".panel-box") + ".getBoundingClientRect())")
	s.captureState("advice")
	s.click("Accept…")
	s.set("pattern", "^other")
	s.set("until", "tomorrow 09:00")
	s.submit()
	s.waitForText("does not match 'bob.in'")
	s.set("pattern", "^bob")
	s.submit()
	s.waitForText("09:00:00 UTC+08:00.")

	incident := func(kind string) object {
		return object{"kind": kind, "level": "critical", "begin": 1, "template": "the " + kind, "values": object{}}
	}
	timeline, _ := json.Marshal(object{"events": []object{incident("outage"), incident("finding")}, "more": 0})
	s.visit("#/help")
	s.interceptRequests("all[0].includes('warren/timeline') ? Promise.resolve(Response.json(" + string(timeline) + ")) : send(...all)")
	s.visit("#/")
	s.waitForText("the outage")
}

func TestLogoutEndsTheSession(t *testing.T) {
	b, n := openWithTrash(t)
	logOut := func() { b.clickSelector(".user button:not(.quiet)") }

	restore := b.interceptRequests("Promise.reject(new TypeError())")
	logOut()
	b.waitForText("The logout has failed")
	restore()

	guest := client.Guest(n.HTTP())
	cookies := guest.Do(t, "POST", "/api/warren/session", object{"username": "guest", "password": "guest"}).Cookies()
	copied := client.API{URL: n.HTTP(), Prepare: func(r *http.Request) { r.AddCookie(cookies[0]) }}
	copied.Want(t, 200, "GET", "/api/whoami", nil)
	copied.Want(t, 204, "DELETE", "/api/warren/session", nil)
	copied.Want(t, 401, "GET", "/api/whoami", nil)

	b.visit("#/queues") // the user's other session goes on
	logOut()
	b.waitForText("Log in")
}
