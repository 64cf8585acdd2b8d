//go:build browser

package page

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

func TestStreamViews(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	b.visit("#/queues")
	b.click("Add queue")
	b.fillField("name", "events")
	b.clickSelector("[name=stream]")
	b.click("Add queue")
	b.click("events")
	b.waitForText("The stream is empty.")

	for _, payload := range []string{"zero", xssName, "two"} {
		apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish",
			map[string]any{"routing_key": "events", "properties": map[string]any{}, "payload": payload, "payload_encoding": "string"})
	}
	seek := func(start string) {
		b.click("Go to offset or time")
		b.fillField("start", start)
		b.click("Show messages")
	}
	seek("1")
	b.waitUntil("document.querySelector('.messages .row .position')?.innerText === '1'")
	b.waitForText("0 – 2")
	b.waitForText(xssName)
	b.clickSelector(".messages .row")
	b.waitForText("Message 1")
	b.waitUntil("!document.querySelector('main img')")
	seek("2999-01-01")
	b.waitForText("There are no more messages.")
	seek("2020-01-01 08:00")
	b.waitForText("zero")

	conn := client.Connect(t, n.URL())
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Qos(1, 0, false)
	}
	if err == nil {
		_, err = ch.Consume("events", xssName, false, false, false, false, amqp.Table{"x-stream-offset": "first", "x-stream-automatic-offset-tracking": true})
	}
	if err != nil {
		t.Fatal(err)
	}
	b.click("Readers")
	b.waitForText("AMQP 0-9-1")
	b.waitUntil("[...document.querySelectorAll('tbody th')].filter((x) => x.innerText.startsWith('<img')).length === 2 && !document.querySelector('main img')")
}
