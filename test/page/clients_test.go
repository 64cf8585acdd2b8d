//go:build browser

package page

import (
	"net/url"
	"strconv"
	"testing"

	"warren/test/harness"
)

func TestClientExchangeAndMaintenanceViews(t *testing.T) {
	exe := chromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	createXSSObjects(t, n)
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.wait("document.querySelector('.view')")

	b.visit("#/consumers")
	b.wait("document.querySelector('tbody th a').innerText === " + strconv.Quote(xssName))
	b.wait("document.querySelector('tbody [data-label=Unacknowledged]').innerText === '1'")
	b.visit("#/channels")
	b.press(xssName + " (1)")
	b.press("Show connection")
	b.wait("document.querySelector('.heads button.danger').innerText === 'Close connection'")

	b.visit("#/exchanges")
	b.wait("document.querySelectorAll('tbody tr').length === 1")
	b.run("document.querySelector('[name=builtin]').click()")
	b.waitForText("amq.topic")
	b.visit("#/exchanges/%2F/" + url.PathEscape(xssName))
	b.wait("document.querySelector('h1 .mark').innerText === 'topic'")
	b.press("Publish")
	b.fill("key", xssName)
	b.press("Publish message")
	b.wait("document.querySelector('form .good')")

	b.visit("#/nodes/node1")
	b.waitForText("Message bodies")
	b.waitForText("clustering")
	b.press("Start maintenance")
	b.waitForText("node1 will transfer its leaderships")
	b.press("Start maintenance")
	b.waitForText("End maintenance")
	b.visit("#/connections")
	b.waitForText("No client is connected.")
	b.visit("#/nodes/node1")
	b.press("End maintenance")
	harness.Await(t, "the node accepts clients", func() bool {
		code, _, err := n.Site().Readiness()
		return err == nil && code == 200
	}, n.Log)
}
