//go:build browser

package page

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"testing"

	"warren/test/harness"
	"warren/test/harness/client"
)

// largeID is an integer that a JavaScript number cannot represent exactly.
const largeID = "1234567890123456789"

func TestRetryAndEditDeadLetters(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/dead", map[string]any{"durable": true})
	created := 0
	createDeadLetters := func(queue string, count int) {
		path := "queues/%2F/" + url.PathEscape(queue)
		apiRequest(t, n, "PUT", path, map[string]any{"durable": true, "arguments": map[string]any{
			"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-max-length": json.Number(largeID),
		}})
		for range count {
			apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", map[string]any{
				"properties": map[string]any{"headers": map[string]any{"id": json.Number(largeID)}}, "routing_key": queue,
				"payload": `{"id":` + largeID + `,"price":1.50,"name":["` + xssName + `"]}`, "payload_encoding": "string",
			})
		}
		apiRequest(t, n, "POST", path+"/get", map[string]any{"count": count, "ackmode": "reject_requeue_false", "encoding": "auto"})
		// Dead letters arrive asynchronously, and the test relies on their positions.
		created += count
		harness.Await(t, "the dead letters to arrive", func() bool {
			var dead struct{ Messages int }
			client.Guest(n.HTTP()).Decode(t, http.StatusOK, "GET", "/api/queues/%2F/dead", nil, &dead)
			return dead.Messages == created
		}, nil)
	}
	createDeadLetters(xssName, 3)
	createDeadLetters("work", 2)
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	pressKey := func(name string) {
		b.runScript("document.body.dispatchEvent(new KeyboardEvent('keydown', {bubbles: true, key: " + strconv.Quote(name) + "}))")
	}
	b.clickSelector(".rail a[href*=dead-letters]")
	b.click("Retry these 3")
	b.waitForText("3 messages will move from dead back to " + xssName)
	createDeadLetters(xssName, 1) // arrives after the page has counted the messages, so it must not be retried
	b.click("Retry these 3")
	b.waitForText("Moved 3 messages from dead to " + xssName)
	b.waitForText("Retry this message")
	b.click("Dismiss")
	b.waitUntil("!document.body.innerText.includes('Moved 3')")

	b.clickSelector(".inbox-samples a[href$='at=4']")
	b.waitForText("Rejected by a consumer of work at ")
	b.waitForText("{\n  \"id\": " + largeID + ",\n  \"price\": 1.50,\n  \"name\": [\n    \"" + xssName + "\"\n  ]\n}")
	b.withElement("document.querySelectorAll('.json-fold')[1]", "x.click()")
	b.waitForText(`"name": []`)
	pressKey("ArrowDown")
	b.waitForText("Message 5")
	b.click("Edit and resend")
	b.fillField("payload", "edited")
	b.fillField("headers", `{"id": `+largeID+`, "next": 9007199254740993}`)
	b.click("Send and delete the original")
	b.waitForText("Sent the edited message and deleted message 5.")

	b.visit("#/queues/%2F/work?at=3")
	b.waitUntil("document.querySelector('pre.body')?.innerText === 'edited'")
	b.waitUntil("document.querySelector('.message').innerText.includes('" + largeID + "')")
	b.waitForText("9007199254740993")
	pressKey("Escape")
	b.waitUntil("!document.querySelector('.message')")

	// A publisher can forge x-death. JavaScript cannot convert this table to a string or a number.
	unconvertible := map[string]any{"toString": 0, "valueOf": 0}
	apiRequest(t, n, "PUT", "queues/%2F/forged", map[string]any{"durable": true})
	apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", map[string]any{
		"routing_key": "forged", "payload": "m", "payload_encoding": "string", "properties": map[string]any{"headers": map[string]any{"x-death": []any{
			map[string]any{"queue": "a", "reason": unconvertible, "count": unconvertible, "exchange": unconvertible, "routing-keys": []any{unconvertible}, "time": 9e15},
		}}},
	})
	b.visit("#/queues/%2F/forged?at=1")
	b.waitForText("Dead-lettered by a at ")

	b.visit("#/queues/%2F/work?tab=settings")
	b.waitUntil("document.querySelector('table')?.innerText.replaceAll('\\u202f', '').includes('" + largeID + "')")
}
