//go:build browser

package page

import (
	"net/url"
	"testing"

	"github.com/chromedp/chromedp"

	"warren/test/harness"
)

func TestQueueViewsShowAgeRemovalsAndFilters(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	queue := "queues/%2F/" + url.PathEscape(xssName)
	apiRequest(t, n, "PUT", queue, map[string]any{"durable": true, "arguments": map[string]any{"x-max-length": 3}})
	apiRequest(t, n, "PUT", "queues/%2F/unused", map[string]any{"durable": true})
	for range 4 {
		apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", map[string]any{
			"routing_key": xssName, "payload": "m", "payload_encoding": "string", "properties": map[string]any{},
		})
	}
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitUntil("document.querySelector('.view')")

	b.visit("#/queues")
	b.waitForText("unused")
	b.click("Has messages")
	b.waitUntil("document.querySelectorAll('tbody tr').length === 1")
	b.waitForText(xssName)
	b.waitUntil(`/^\d+\s(s|min)/.test(document.querySelector('td[data-label=Oldest]').innerText)`)
	b.click("Add queue")
	b.fillField("name", xssName)
	b.click("Add queue")
	b.waitForText("Queue '" + xssName + "' in vhost '/' already exists.")

	b.visit("#/" + queue + "?tab=removals")
	const rows = `[...document.querySelectorAll('.removals tbody tr')].map((r) => [...r.cells].map((x) => x.innerText)).join(';')`
	b.waitUntil(rows + " === 'Still in the queue,3,75%;Dropped: over the length limit,1,25%;Total enqueued,4,100%'")

	// Opening the confirmation must not move the buttons or tabs.
	const buttonPositions = `[...document.querySelectorAll('.queue-actions .quiet, .tabs')].map((x) => JSON.stringify(x.getBoundingClientRect())).join()`
	b.runScript("window.before = " + buttonPositions)
	b.click("Delete queue")
	b.waitForText("3 messages will be deleted.")
	b.waitUntil("window.before === " + buttonPositions)
	b.click("Cancel")

	b.runActions(chromedp.EmulateViewport(390, 844))
	b.visit("#/" + queue)
	b.waitUntil("document.querySelector('.messages .row')?.getBoundingClientRect().bottom < document.querySelector('.bottom').getBoundingClientRect().top")
	b.waitUntil("[...document.querySelectorAll('.tabs a')].every((x) => x.getBoundingClientRect().right <= innerWidth)")
}

func TestPauseAndResumeQueue(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	queue := "queues/%2F/" + url.PathEscape(xssName)
	apiRequest(t, n, "PUT", queue, map[string]any{"durable": true, "arguments": map[string]any{"x-max-delivery-rate": 30}})
	apiRequest(t, n, "PUT", "queues/%2F/running", map[string]any{"durable": true})
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitUntil("document.querySelector('.view')")

	b.visit("#/" + queue)
	b.waitForText("at most 30 deliveries per second")
	b.click("Pause queue")
	b.waitForText("Consumers stay connected")
	b.clickSelector("form.ask button.main")
	b.waitUntil("document.querySelector('.queue-paused')")

	b.visit("#/queues")
	b.waitForText("running")
	b.click("Paused")
	b.waitUntil("document.querySelectorAll('tbody tr').length === 1 && document.querySelector('tbody .queue-paused')")

	b.visit("#/" + queue)
	b.click("Resume queue")
	b.waitForText("Resumed")
	b.waitUntil("!document.querySelector('.queue-paused')")
}

func TestQueueShowsOrderByKey(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/accounts", map[string]any{"durable": true, "arguments": map[string]any{"x-group-header": xssName}})
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.visit("#/queues")
	b.waitForText("ordered by key")
	b.click("accounts")
	b.waitForText(`ordered by the key in the header "` + xssName)
}

func TestAMQP10TextIsShownAndEditedAsText(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	declareWithText := func(queue string, arguments map[string]any) {
		apiRequest(t, n, "PUT", "queues/%2F/"+queue, map[string]any{"durable": true, "arguments": arguments})
		apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", map[string]any{
			"routing_key":      queue,
			"payload":          []byte("\x00\x53\x77\xa1\x0atwo apples"),
			"payload_encoding": "base64",
			"properties":       map[string]any{"type": "amqp-1.0"},
		})
	}
	declareWithText("orders", map[string]any{})
	declareWithText("events", map[string]any{"x-queue-type": "stream"})
	declareWithText("expiring", map[string]any{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"})
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	for _, view := range []string{"#/queues/%2F/events", "#/dead-letters", "#/queues/%2F/orders"} {
		b.visit(view)
		b.waitForText("two apples")
	}
	b.visit("#/queues/%2F/orders?at=1")
	b.click("Edit and resend")
	b.waitUntil(query("[name=payload]") + ".value === 'two apples'")
	b.fillField("payload", "three pears")
	b.click("Send and delete the original")
	b.waitForText("Sent the edited message")
	b.visit("#/queues/%2F/orders?at=3")
	b.waitUntil(query("pre.body") + ".innerText === 'three pears'")
	b.waitForText("The body is an AMQP 1.0 value.")
}
