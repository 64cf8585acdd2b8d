package node

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/management/api"
)

// post sends a POST request, checks the status, and decodes the response into out.
func (r *testNode) post(path, body string, want int, out any) {
	r.t.Helper()
	r.api("guest").Decode(r.t, want, "POST", path, body, out)
}

func (r *testNode) getJSON(path string, out any) {
	r.t.Helper()
	r.api("guest").Decode(r.t, http.StatusOK, "GET", path, nil, out)
}

func TestBrowseAndMoveDeadLettersFromAnyNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		ch := one.channel()
		declare(t, ch, "dead")
		if _, err := ch.QueueDeclare("work", true, false, false, false, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}); err != nil {
			t.Fatal(err)
		}
		publish(t, ch, "work", "m")
		d, ok, err := ch.Get("work", false)
		if err != nil || !ok || d.Reject(false) != nil {
			t.Fatal(ok, err)
		}
		var page api.Browsed
		await(t, "a dead letter", func() bool {
			two.getJSON("/api/warren/queues/%2F/dead/messages", &page)
			return len(page.Items) == 1
		})
		if m := page.Items[0]; m.Payload != "m" || len(m.Deaths) != 1 || m.State != "ready" {
			t.Errorf("message = %+v, want a ready dead letter with body m", m)
		}

		var startedMove struct {
			ID string `json:"id"`
		}
		await(t, "the feature level to be raised", func() bool { return two.broker.View().Level() >= 5 })
		two.post("/api/warren/queues/%2F/dead/moves", `{"to":{"origin":true}}`, 200, &startedMove)
		var m api.Move
		await(t, "the end of the move", func() bool {
			one.getJSON("/api/warren/moves/"+url.PathEscape(startedMove.ID), &m)
			return m.Ended()
		})
		if m.State != "done" || m.Moved != 1 || m.Node != "two" {
			t.Errorf("move = %+v, want 1 message moved by node two", m)
		}
		if got := getBody(t, ch, "work"); got != "m" {
			t.Errorf("body = %q, want m", got)
		}

		// Check how a move is reported after its node has stopped.
		for range 20 {
			publish(t, ch, "work", "x")
		}
		two.post("/api/warren/queues/%2F/work/moves", `{"to":{"queue":"dead"},"rate":1}`, 200, &startedMove)
		await(t, "the first message to be moved", func() bool {
			one.getJSON("/api/warren/moves/"+startedMove.ID, &m)
			return m.Moved > 0
		})
		two.stop()
		await(t, "the move to be reported as failed", func() bool {
			one.getJSON("/api/warren/moves/"+startedMove.ID, &m)
			return m.State == "failed" && strings.Contains(m.Reason, "still in the source queue")
		})
	})
}
