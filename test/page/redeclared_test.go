//go:build browser

package page

import (
	"strings"
	"testing"

	"warren/test/harness"
)

// A redeclared queue numbers its messages from 1 again, so a position refers to a different message.
func TestRedeclaredQueueDiscardsSelectionAndDrafts(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	declare := func(bodies ...string) {
		apiRequest(t, n, "PUT", "queues/%2F/q", map[string]any{"durable": true})
		for _, body := range bodies {
			apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", map[string]any{
				"properties": map[string]any{}, "routing_key": "q", "payload": body, "payload_encoding": "string",
			})
		}
	}
	declare("old one", "old two")
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.visit("#/queues/%2F/q?at=1")
	b.waitForText("Message 1")
	b.clickSelector(".messages input")
	b.waitForText("Delete 1 selected message")

	// Block refreshes while the queue does not exist.
	b.runScript("{ const real = fetch, gate = new Promise((done) => { window.resume = done; }); window.fetch = (...a) => gate.then(() => real(...a)); }")
	apiRequest(t, n, "DELETE", "queues/%2F/q", nil)
	declare("new one", "new two")
	b.runScript("window.resume(); location.hash = '#/queues/%2F/q?at=2'")
	b.waitUntil("document.querySelector('pre.body')?.innerText === 'new two'")
	b.runScript("location.hash = '#/queues/%2F/q?at=1&open=edit-1'")
	b.waitUntil("document.querySelector('[name=payload]')")
	if text := b.pageText(); strings.Contains(text, "selected message") {
		t.Errorf("the selection survived the redeclaration of the queue:\n%s", text)
	}
	b.waitUntil("document.querySelector('[name=payload]').value === 'new one'")
}
