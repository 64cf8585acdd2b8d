//go:build browser

package page

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// bulkCase is a list whose rows can be selected. Its objects are named bulk1 to bulk4.
type bulkCase struct {
	create       func(s shop, name string) (remove func())
	label, done  string
	filter, path string
}

func creatingAt(prefix string, body object) func(shop, string) func() {
	return func(s shop, name string) func() {
		s.put(prefix+name, body)
		return func() { apiRequest(s.t, s.node, "DELETE", prefix+name, nil) }
	}
}

func connecting(s shop, name string) func() {
	conn := client.ConnectConfig(s.t, "amqp://guest:guest@"+s.node.AMQP()+"/shop", amqp.Config{Properties: amqp.Table{"connection_name": name}})
	s.wantStored("connections", name)
	return func() { conn.Close() }
}

var bulkCases = map[string]bulkCase{
	"#/queues":      {creatingAt("queues/shop/", object{"durable": true}), "Delete 4 queues", "Deleted:", "bulk", "queues/shop"},
	"#/exchanges":   {creatingAt("exchanges/shop/", object{"type": "direct"}), "Delete 4 exchanges", "Deleted:", "bulk", "exchanges/shop"},
	"#/users":       {creatingAt("users/", object{"password": "x", "tags": ""}), "Delete 4 users", "Deleted:", "bulk", "users"},
	"#/connections": {connecting, "Close 4 connections", "Closed:", "bulk", "connections"},
}

const rowCheckbox = "td.pick input, .messages input[type=checkbox]"

func (b *browser) search(text string) {
	b.t.Helper()
	b.withElement(query("main input[type=search]"), "x.value = "+strconv.Quote(text)+"; x.dispatchEvent(new Event('input'))")
	b.waitUntil(isLoaded)
}

func TestActionsKeepTheirScope(t *testing.T) {
	s := openShop(t)
	s.pauseUpdates()

	s.everyView(func(address string) {
		if len(s.each(rowCheckbox, "''")) == 0 {
			return
		}

		s.clickSelector(rowCheckbox)
		s.clickSelector(".selected button.danger")
		s.search("nothing has this")
		s.search("")
		if left := s.each(".selected, .ask, :is("+rowCheckbox+"):checked", "x.outerHTML"); len(left) > 0 {
			t.Errorf("%s keeps a selection that was hidden: %q", address, left)
		}

		path, _, _ := strings.Cut(address, "?")
		if c, isKnown := bulkCases[path]; isKnown {
			s.checkBulk(address, c)
		} else if path != "#/queues/shop/orders" { // a move reports on its messages
			t.Errorf("%s has no entry in bulkCases", path)
		}
	})
}

func (s shop) checkBulk(address string, c bulkCase) {
	var removers []func()
	for i := range 4 {
		removers = append(removers, c.create(s, fmt.Sprint("bulk", i+1)))
	}
	s.visit(address + "&name=" + c.filter)
	s.waitUntil("document.querySelectorAll('tbody tr').length === 4")
	s.clickSelector("th.pick input")
	s.click(c.label)
	s.waitUntil("/bulk1.*bulk2.*bulk3.*bulk4/.test([..." + query(".ask b") + ".innerText.split(', ')].sort().join())")

	removers[1]()
	harness.Await(s.t, "bulk2 is gone", func() bool { return !strings.Contains(s.get(c.path), "bulk2") }, nil)
	s.clickSelector(".ask button.danger")
	s.waitForText("Already gone: bulk2")
	s.waitForText(c.done)
	harness.Await(s.t, "the others are gone", func() bool { return !strings.Contains(s.get(c.path), "bulk") }, s.pageText)
	s.captureState("bulk-" + strings.Split(c.path, "/")[0])
}

func TestScopeOfMovesAndRefusals(t *testing.T) {
	s := openShop(t)

	s.visit("#/queues/shop/orders?search=m1")
	s.click("Move or copy 1 match")
	s.set("name", "bob.in")
	s.waitForText("1 message would move from orders to bob.in.")
	s.captureState("move")
	s.search("")
	s.waitUntil("!" + query("form[data-form]"))

	s.put("queues/shop/keyed", object{"durable": true})
	apiRequest(t, s.node, "POST", "bindings/shop/e/amq.direct/q/keyed", object{"routing_key": "orders"})
	s.click("Move or copy all 3 messages")
	s.set("to", "exchange")
	s.set("name", "amq.direct")
	s.submit()
	s.wantStored("warren/queues/shop/keyed/messages", `"routing_key":"orders"`)

	s.put("users/safe", object{"password": "x", "tags": "protected"})
	s.visit("#/users?name=safe")
	s.clickSelector(rowCheckbox)
	s.confirm("Delete user", "Their permissions will be deleted")
	s.waitForText("has the tag protected")
	s.wantNoText("Deleted")

	s.visit("#/queues/shop/keyed?open=publish")
	s.interceptRequests("send(...all).then((r) => (all[1].method === 'GET' ? r : Promise.reject(new TypeError())))")
	s.submit()
	s.waitForText("The request may have been sent and carried out")
}
