//go:build browser

package page

import (
	"net/url"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"warren/test/harness"
	"warren/test/harness/client"
)

// reversingName would show the rest of its sentence from right to left. The page shows it as shownReversingName.
const reversingName, shownReversingName = "a\u202eb", `a\u202eb`

func TestTimelineHasChangesAndRefusals(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	for _, name := range []string{"orders", reversingName} {
		apiRequest(t, n, "PUT", "queues/%2F/"+url.PathEscape(name), object{"durable": true})
	}

	ch := client.Open(t, client.Connect(t, n.URL()))
	if _, err := ch.QueueDeclare("replies", false, true, false, false, nil); err != nil {
		t.Fatal(err)
	}
	apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", object{"routing_key": "replies", "payload": "m", "payload_encoding": "string", "properties": object{"expiration": "0"}})

	b := openBrowser(t, exe)
	if _, err := chromedp.Call(b.tab, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"}); err != nil {
		t.Fatal(err)
	}
	b.login(n, "guest", "wrong")
	b.waitForText("Wrong user name or password.")
	b.fillField("password", "guest")
	b.click("Log in")
	b.waitForText("Times are in UTC+05:30.")

	b.runScript("location.hash = '#/changes'")
	b.waitForView("#/timeline")
	b.waitForText("queue.declare " + shownReversingName)
	b.waitUntil(`!document.body.innerText.includes('\u202e') && !document.body.innerText.includes('the password is wrong')`)

	b.runScript("location.hash = '#/changes?name=orders'")
	b.waitUntil("document.querySelectorAll('.events tbody tr').length === 1")
	b.waitForText("queue.declare orders")

	b.runScript("location.hash = '#/refusals?name=guest'")
	b.waitForText("the password is wrong")

	b.visit("#/timeline")
	b.click("Show them")
	b.waitForText("expired in queue replies")

	b.visit("#/timeline?since=2020-03-01&until=2020-03-01")
	b.waitForText("From 1 Mar 2020, 05:30:00 to 2 Mar 2020, 05:29:59. Times are in Asia/")
}

func TestAcceptFinding(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	name := xssName + reversingName
	queue := "queues/%2F/" + url.PathEscape(name)

	// The dead-letter exchange has no binding, so the rejected message is lost.
	apiRequest(t, n, "PUT", queue, object{"durable": true, "arguments": object{"x-dead-letter-exchange": "amq.direct"}})
	apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", object{"routing_key": name, "payload": "m", "payload_encoding": "string", "properties": object{}})
	apiRequest(t, n, "POST", queue+"/get", object{"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"})
	apiRequest(t, n, "POST", "warren/acceptances", object{"kind": "no_consumer", "vhost": "/", "object": name, "note": name})

	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitUntil(query("h1.sentence.amber"))
	b.waitForText(xssName + shownReversingName)

	b.clickSelector(".looks li:has(.dot.amber) summary")
	b.click("Accept…")
	b.fillField("until", "soon")
	b.click("Accept finding")
	b.waitForText("'soon' is neither a duration")
	b.checkAccessibility("#/")

	b.fillField("until", "forever")
	b.click("Accept finding")
	b.waitUntil(query("h1.sentence.green"))
	b.waitForText("Accepted by guest for good")
	b.waitForText("No incidents in the last 24 hours.")
	b.checkAccessibility("#/")

	b.clickSelector(".acceptances tbody tr:last-child .does button:enabled")
	b.waitUntil(query("h1.sentence.amber"))
}
