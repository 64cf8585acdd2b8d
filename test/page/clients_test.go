//go:build browser

package page

import (
	"net/url"
	"strconv"
	"testing"

	"warren/test/harness"
)

func TestClientExchangeAndMaintenanceViews(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	createXSSObjects(t, n)
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitUntil("document.querySelector('.view')")

	b.visit("#/consumers")
	b.waitUntil("document.querySelector('tbody th a').innerText === " + strconv.Quote(xssName))
	b.waitUntil("document.querySelector('tbody [data-label=Unacknowledged]').innerText === '1'")
	b.visit("#/channels")
	b.click(xssName + " (1)")
	b.click("Show connection")
	b.waitUntil("document.querySelector('.heads button.danger').innerText === 'Close connection'")

	b.visit("#/exchanges")
	b.waitUntil("document.querySelectorAll('tbody tr').length === 1")
	b.clickSelector("[name=builtin]")
	b.waitForText("amq.topic")
	b.visit("#/exchanges/%2F/" + url.PathEscape(xssName))
	b.waitUntil("document.querySelector('h1 .mark').innerText === 'topic'")
	b.click("Publish")
	b.fillField("key", xssName)
	b.click("Publish message")
	b.waitUntil("document.querySelector('form .good')")

	b.visit("#/nodes")
	b.waitForText("The cluster uses feature level")
	b.waitUntil(`/^\d.*\nfeature level \d+$/.test(document.querySelector('.node-version').innerText)`)
	b.visit("#/nodes/node1")
	b.waitForText("Message bodies")
	b.waitForText("clustering")
	b.click("Start maintenance")
	b.waitForText("node1 will transfer its leaderships")
	b.click("Start maintenance")
	b.waitForText("End maintenance")
	b.visit("#/connections")
	b.waitForText("No client is connected.")
	b.visit("#/nodes/node1")
	b.click("End maintenance")
	harness.Await(t, "the node to accept clients", func() bool {
		code, _, err := n.Site().Readiness()
		return err == nil && code == 200
	}, n.Log)
}
