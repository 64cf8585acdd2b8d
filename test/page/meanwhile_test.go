//go:build browser

package page

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"warren/test/harness/client"
)

// These tests change an object between a question or a form and its confirmation.

func (s shop) answer() {
	s.t.Helper()
	s.clickSelector(".ask .buttons button:not([type]):enabled")
}

func (s shop) typeName(name string) {
	s.t.Helper()
	s.withElement(query(".ask input[autocomplete]"), "x.value = '"+name+"'; x.dispatchEvent(new Event('input'))")
}

func (s shop) schedule(queue string, n int) {
	s.t.Helper()
	for range n {
		s.publish("amq.default", queue, "", object{"message_id": "m1", "headers": object{"x-opt-delivery-time": "2200-01-01T00:00Z"}})
	}
}

func TestDeletionOfVHostBinds(t *testing.T) {
	s := openShop(t)
	s.pauseUpdates()
	s.visit("#/vhosts/shop")
	s.click("Delete virtual host")
	s.waitForText("3 messages will be deleted.")

	s.put("queues/shop/late", object{"durable": false})
	s.publish("amq.default", "late", "", object{})
	s.schedule("orders", 2)
	s.put("exchanges/shop/later", object{"type": "x-delayed-message", "durable": true, "arguments": object{"x-delayed-type": "direct"}})
	s.publish("later", "", "", object{"headers": object{"x-delay": 3600000}})
	s.put("queues/shop/log", object{"durable": true, "arguments": object{"x-queue-type": "stream"}})
	s.typeName("shop")
	s.answer()
	s.waitForText(outdated)
	s.waitForText("4 messages will be deleted. 2 scheduled messages will be deleted too. 1 stream will be deleted too")
	s.waitForText("1 delayed exchange will be deleted too")
	s.captureState("outdated-vhost")

	s.typeName("shop")
	s.answer()
	s.waitForText("Virtual host shop was deleted")
}

func TestPurgeAndDeletionCountWaitingMessages(t *testing.T) {
	s := openShop(t)
	s.pauseUpdates()
	ch := client.Open(t, client.Connect(t, "amqp://guest:guest@"+s.node.AMQP()+"/shop"))

	for _, c := range []struct{ queue, address, label string }{
		{"p1", "#/queues/shop/p1", "Purge queue"},
		{"d1", "#/queues/shop/d1", "Delete queue"},
		{"p2", "#/queues?name=p2", "Purge queue"},
		{"d2", "#/queues?name=d2", "Delete queue"},
	} {
		isList, isPurge := strings.Contains(c.address, "?"), c.label == "Purge queue"
		s.put("queues/shop/"+c.queue, object{"durable": true, "arguments": object{"x-delayed-retry-type": "all", "x-delayed-retry-min": 3600000}})
		s.publish("amq.default", c.queue, "", object{})
		if m, ok, err := ch.Get(c.queue, false); err != nil || !ok || m.Reject(true) != nil {
			t.Fatalf("get from %s: %v, %v", c.queue, ok, err)
		}
		s.schedule(c.queue, 2)
		s.wantStored("queues/shop/"+c.queue, `"messages_scheduled":2`, `"messages_retrying":1`)

		s.visit(c.address)
		if isList {
			s.clickSelector(rowCheckbox)
		}
		s.click(c.label)
		s.waitForText("2 scheduled messages will be deleted too.")
		if isPurge {
			s.waitForText("1 message that waits for a retry will be deleted too.")
		}

		s.schedule(c.queue, 1)
		s.wantStored("queues/shop/"+c.queue, `"messages_scheduled":3`)
		s.answer()
		if isList {
			s.waitForText("is now 4, and the most allowed is 3")
			s.click(c.label)
		}
		s.waitForText(outdated)
		s.waitForText("3 scheduled messages will be deleted too.")

		s.answer()
		s.waitUntil(query(".announcement") + ".innerText.includes('4 messages')")
		s.click("Dismiss")
	}
}

func TestScopeLeavesOutScheduledMessages(t *testing.T) {
	s := openShop(t)
	s.schedule("orders", 3)

	s.visit("#/queues/shop/orders?search=m1")
	s.waitForText("4 found in")
	s.waitForText("Scheduled messages are left out.")
	s.captureState("scheduled-matches")
	s.confirm("Delete 1 match", "This deletes 1 match.")
	s.waitForText("3 found in")
	s.wantNoText("Delete 0", "Delete 3", "Move or copy", "remain in the queue")

	s.clickSelector(".messages .row")
	s.waitUntil(query(".split.two"))
	s.wantNoText("Delete message", "Move or copy")
}

func TestDeletionsKeepWhatHasChanged(t *testing.T) {
	s := openShop(t)
	s.pauseUpdates()
	s.put("vhosts/spare", object{})
	s.put("users/zed", object{"password": "x", "tags": ""})
	policy := object{"pattern": "^theirs", "apply-to": "queues", "definition": object{"max-length": 9}}
	shovel := object{"value": object{"src-uri": "amqp:///shop", "src-queue": "feed", "dest-uri": "amqp:///shop", "dest-queue": "theirs"}}
	inRow := func(text, label string) func() { return func() { s.clickInRow(text, label) } }

	for _, c := range []struct {
		address string
		ask     func()
		path    string
		change  object
	}{
		{"#/policies", inRow("short", "Delete"), "policies/shop/short", policy},
		{"#/policies", inRow("cap", "Delete"), "operator-policies/shop/cap", policy},
		{"#/limits", inRow("channels", "Remove limit"), "user-limits/eve/max-channels", object{"value": 8}},
		{"#/links", inRow("feed", "Delete"), "parameters/shovel/shop/feed", shovel},
		{"#/users/eve", inRow("amq.topic", "Revoke"), "topic-permissions/shop/eve", object{"exchange": "amq.topic", "write": "^theirs", "read": ""}},
		{"#/users/eve", inRow("shop", "Revoke"), "permissions/shop/eve", object{"configure": "", "write": "^theirs", "read": ""}},
		{"#/users/eve", func() { s.click("Delete user") }, "users/eve", object{"password": "eve", "tags": "monitoring"}},
		{"#/users?name=zed", func() { s.clickSelector(rowCheckbox + ":not(:checked)"); s.click("Delete user") }, "users/zed", object{"password": "x", "tags": "monitoring"}},
		{"#/vhosts/spare", func() { s.click("Delete virtual host"); s.typeName("spare") }, "vhosts/spare", object{"description": "theirs"}},
	} {
		s.visit("#/help")
		s.visit(c.address)
		c.ask()
		s.waitUntil(query(".ask button.danger:enabled"))
		s.put(c.path, c.change)
		s.answer()
		s.waitForText("has changed")
		s.waitUntil(isLoaded + " && !" + query(".ask"))

		// The object is still there, and the view has its new state.
		s.runScript("window.conditions = []")
		restore := s.interceptRequests("send(...all).then((r) => (all[1].method === 'DELETE' && conditions.push(r.ok && 'If-Match' in all[1].headers), r))")
		if c.path == "users/zed" { // it is still selected
			s.click("Delete user")
		} else {
			c.ask()
		}
		s.answer()
		s.waitUntil("conditions.join() === 'true'")
		restore()
		if c.path == "users/eve" || c.path == "vhosts/spare" {
			s.waitUntil("location.hash.split('/').length === 2")
		}
	}
}

func TestErrorsOutlastTheirRow(t *testing.T) {
	s := openShop(t)
	s.pauseUpdates()

	const unsaved = "Nothing was saved: what the form would change does not exist any more."
	for _, c := range [][4]string{
		{"#/policies", "short", "policies/shop/short", unsaved},
		{"#/limits", "channels", "user-limits/eve/max-channels", "The limit max-channels of user 'eve' does not exist any more."},
		{"#/links", "feed", "parameters/shovel/shop/feed", unsaved},
		{"#/users/eve", "amq.topic", "topic-permissions/shop/eve", unsaved},
		{"#/users/eve", "shop", "permissions/shop/eve", unsaved},
	} {
		s.visit(c[0])
		s.clickInRow(c[1], "Edit")
		s.waitUntil(openForm + "?.querySelector('button.main:enabled')")
		s.withElement(openForm+".querySelector('input:enabled')", "x.value += '1'; x.dispatchEvent(new Event('input'))")
		apiRequest(t, s.node, "DELETE", c[2], nil)
		s.submit()
		s.waitForText(c[3])
		s.captureState("gone-" + strings.Split(c[2], "/")[0])
		s.click("Dismiss")
		s.waitUntil("!" + query(".orphan"))
	}

	s.visit("#/policies")
	s.clickInRow("cap", "Delete")
	s.waitUntil(query(".ask button.danger:enabled"))
	apiRequest(t, s.node, "DELETE", "operator-policies/shop/cap", nil)
	s.answer()
	s.waitForText("There are no operator policies.")
	s.waitForText("cap” does not exist.")
}

func TestReplacedBindingIsReportedAfterALostResponse(t *testing.T) {
	s := openShop(t)
	s.pauseUpdates()
	apiRequest(t, s.node, "POST", "bindings/shop/e/amq.direct/q/orders", object{"routing_key": "former"})

	s.visit("#/queues/shop/orders?tab=bindings")
	s.clickInRow("former", "Edit")
	s.waitUntil(openForm + "?.querySelector('button.main:enabled')")
	s.withElement(openForm+".querySelector('input:enabled')", "x.value += '1'; x.dispatchEvent(new Event('input'))")
	s.interceptRequests("send(...all).then((r) => all[1]?.method === 'DELETE' ? Promise.reject(new TypeError('lost')) : r)")
	s.submit()
	s.waitForText("The new binding exists")
}

// A browser reports no change if the same file is chosen again.
func TestCorrectedFileIsReadAgain(t *testing.T) {
	s := openShop(t)
	s.visit("#/definitions")
	path := filepath.Join(t.TempDir(), "file.json")

	for _, c := range [][2]string{{`{"name": "app"}`, "this is not a definitions file"}, {`{"queues": [{"name": "fixed", "vhost": "shop"}]}`, "queue 'fixed' in vhost 'shop'"}} {
		if err := os.WriteFile(path, []byte(c[0]), 0o600); err != nil {
			t.Fatal(err)
		}
		s.runActions(chromedp.SetUploadFiles("input[type=file]", []string{path}))
		s.waitForText(c[1])
	}
	s.wantNoText("this is not a definitions file")
}
