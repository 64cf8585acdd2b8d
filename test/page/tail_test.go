//go:build browser

package page

import (
	"net/url"
	"testing"

	"warren/test/harness"
)

func TestLiveTailFilterAndPause(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	name := url.PathEscape(xssName)
	apiRequest(t, n, "PUT", "exchanges/%2F/"+name, object{"type": "topic", "durable": true})
	apiRequest(t, n, "PUT", "queues/%2F/"+name, object{"durable": true})
	apiRequest(t, n, "POST", "bindings/%2F/e/"+name+"/q/"+name, object{"routing_key": "order.#"})
	publish := func(key, body string) {
		apiRequest(t, n, "POST", "exchanges/%2F/"+name+"/publish", object{"routing_key": key, "payload": body, "payload_encoding": "string", "properties": object{}})
	}
	b := openBrowser(t, exe)
	const live, rows = "document.querySelector('.tail .dot.green')", "document.querySelectorAll('.tail .row')"
	b.login(n, "guest", "guest")
	b.waitUntil("document.querySelector('.view')")

	b.visit("#/exchanges/%2F/" + name + "?tab=tail")
	b.waitUntil(live)
	publish(xssName, xssName)
	b.waitUntil(rows + "[0]?.innerText.includes('unroutable')")
	b.clickSelector(".tail .row")
	b.waitUntil("document.querySelector('.tail .message')?.innerText.includes('onerror') && !document.querySelector('.tail img')")

	b.visit("#/queues/%2F/" + name + "?tab=tail")
	b.waitUntil(live)
	b.fillField("key", "*.paid")
	b.waitUntil("location.hash.includes('key=*.paid') && document.body.innerText.includes('matches the filter') && " + live)
	b.clickSelector(".tail .tools > button")
	b.waitUntil("location.hash.includes('paused=1')")
	publish("order.new", "other")
	publish("order.paid", "during the pause")
	b.clickSelector(".tail .tools > button")
	b.waitUntil(rows + ".length === 1 && " + rows + "[0].innerText.includes('order.paid')")
}
