package protocols

import (
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/mq"
	"warren/node/nodetest"
	"warren/test/harness/client"
)

func (n shortNode) post(path, body string) client.Response {
	response, err := n.API("guest").Try(n.t.Context(), http.MethodPost, path, body)
	if response.StatusCode == 0 {
		n.t.Fatal(err)
	}
	return response
}

func (n shortNode) publishOverHTTP(queue string) client.Response {
	return n.post("/api/exchanges/%2F/amq.default/publish", `{"properties":{},"routing_key":"`+queue+`","payload":"x","payload_encoding":"string"}`)
}

func (n shortNode) wantRefusal(response client.Response, queue string) {
	n.t.Helper()
	if response.StatusCode != http.StatusBadRequest || !strings.Contains(string(response.Body), "low on disk: queue '"+queue+"'") {
		n.t.Errorf("got %d %s, want 400 with the reason of the block", response.StatusCode, response.Body)
	}
}

// A request that waited would hold one of the few slots that all users of the HTTP API share.
func TestHTTPRefusesMessagesForABlockedQueue(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, _ *amqp091.Channel) {
		if response := n.publishOverHTTP("small"); response.StatusCode != http.StatusOK {
			t.Fatalf("a publish to another queue: %d %s", response.StatusCode, response.Body)
		}

		start := time.Now()
		n.wantRefusal(n.publishOverHTTP("large"), "large")
		n.wantRefusal(n.post("/api/warren/queues/%2F/small/messages/1/resend", `{"exchange":"","routing_key":"large"}`), "large")
		if waited := time.Since(start); waited > 5*time.Second {
			t.Errorf("the refusals took %v", waited)
		}

		n.headroom.Store(100 << 30)
		nodetest.PassTime(t, time.Minute)
		if large, small := n.count("large"), n.count("small"); large != largeQueueMessages || small != 1 {
			t.Errorf("the queues hold %d and %d messages: a refused request had an effect", large, small)
		}
	})
}

func TestHTTPPublishWaitsForAnAlarm(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, _ *amqp091.Channel) {
		const alarmLasts = 3 * time.Second
		duringAlarm := func(queue string) client.Response {
			start := time.Now()
			n.Broker.Alarms.SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
			time.AfterFunc(alarmLasts, func() { n.Broker.Alarms.SetAlarm(mq.Alarm{}) })

			response := n.publishOverHTTP(queue)
			if waited := time.Since(start); waited < alarmLasts {
				t.Errorf("the publish to %s ended after %v, before the alarm", queue, waited)
			}
			return response
		}

		if response := duringAlarm("small"); response.StatusCode != http.StatusOK {
			t.Errorf("got %d %s, want 200", response.StatusCode, response.Body)
		}
		n.wantRefusal(duringAlarm("large"), "large")
	})
}
