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
	b.waitForText("Queue " + xssName + " already exists.")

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
