//go:build browser

package page

import (
	"testing"
	"time"
)

func TestMessagesByHeaderAndSchedule(t *testing.T) {
	s := openShop(t)
	s.put("queues/shop/jobs", object{"durable": true, "arguments": object{"x-keep-acknowledged": "1h"}})
	for _, tenant := range []string{"acme", "acme", "initech"} {
		s.publish("amq.default", "jobs", "job", object{"headers": object{"tenant": tenant}})
	}
	for _, id := range []string{"first", "second"} {
		s.publish("amq.default", "jobs", id, object{"headers": object{"x-schedule-id": id, "x-opt-delivery-time": time.Now().Add(time.Hour).UnixMilli()}})
	}

	s.visit("#/queues/shop/jobs?tab=scheduled")
	s.waitForText("second")
	s.captureState("scheduled")
	s.clickInRow("first", "Send now")
	s.clickSelector(".ask button.main:enabled")
	s.waitForText("Sent the message that was due")
	s.clickInRow("second", "Cancel message")
	s.clickSelector(".ask button.danger")
	s.waitForText("No messages are scheduled.")

	s.visit("#/queues/shop/jobs?tab=counts")
	s.set("by", "tenant")
	s.submit()
	s.waitForText("without this header")
	s.captureState("counts")
	s.click("acme")
	s.waitForText("2 found in 4 messages")
	s.captureState("by-header")
	s.click("Move or copy 2 matches")
	s.set("name", "orders")
	s.waitForText("2 messages would move from jobs to orders.")

	apiRequest(t, s.node, "POST", "queues/shop/jobs/get", object{"count": 4, "ackmode": "ack_requeue_false", "encoding": "auto"})
	s.wantStored("queues/shop/jobs", `"messages":0,`)
	s.visit("#/queues/shop/jobs?tab=replay")
	s.set("header", "tenant=acme")
	s.submit()
	s.click("Replay 2 messages")
	s.waitForText("Replayed 2 messages to jobs.")
}
