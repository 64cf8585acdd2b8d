package management

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/nodetest"
)

// post sends a POST request, checks the status, and decodes the response into out.
func post(r *nodetest.Node, path, body string, want int, out any) {
	r.T.Helper()
	r.API("guest").Decode(r.T, want, "POST", path, body, out)
}

func getJSON(r *nodetest.Node, path string, out any) {
	r.T.Helper()
	r.API("guest").Decode(r.T, http.StatusOK, "GET", path, nil, out)
}

func TestBrowseAndMoveDeadLettersFromAnyNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		ch := one.Channel()
		nodetest.Declare(t, ch, "dead")
		if _, err := ch.QueueDeclare("work", true, false, false, false, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}); err != nil {
			t.Fatal(err)
		}
		nodetest.Publish(t, ch, "work", "m")
		d, ok, err := ch.Get("work", false)
		if err != nil || !ok || d.Reject(false) != nil {
			t.Fatal(ok, err)
		}
		var page api.Browsed
		nodetest.Await(t, "a dead letter", func() bool {
			getJSON(two, "/api/warren/queues/%2F/dead/messages", &page)
			return len(page.Items) == 1
		})
		if m := page.Items[0]; m.Payload != "m" || len(m.Deaths) != 1 || m.State != "ready" {
			t.Errorf("message = %+v, want a ready dead letter with body m", m)
		}

		var startedMove struct {
			ID string `json:"id"`
		}
		post(two, "/api/warren/queues/%2F/dead/moves", `{"to":{"origin":true}}`, 200, &startedMove)
		var m api.Move
		nodetest.Await(t, "the end of the move", func() bool {
			getJSON(one, "/api/warren/moves/"+url.PathEscape(startedMove.ID), &m)
			return m.Ended()
		})
		if m.State != "done" || m.Moved != 1 || m.Node != "two" {
			t.Errorf("move = %+v, want 1 message moved by node two", m)
		}
		if got := nodetest.GetBody(t, ch, "work"); got != "m" {
			t.Errorf("body = %q, want m", got)
		}

		// Check how a move is reported after its node has stopped.
		for range 20 {
			nodetest.Publish(t, ch, "work", "x")
		}
		post(two, "/api/warren/queues/%2F/work/moves", `{"to":{"queue":"dead"},"rate":1}`, 200, &startedMove)
		nodetest.Await(t, "the first message to be moved", func() bool {
			getJSON(one, "/api/warren/moves/"+startedMove.ID, &m)
			return m.Moved > 0
		})
		two.Stop()
		nodetest.Await(t, "the move to be reported as failed", func() bool {
			getJSON(one, "/api/warren/moves/"+startedMove.ID, &m)
			return m.State == "failed" && strings.Contains(m.Reason, "still in the source queue")
		})
	})
}
