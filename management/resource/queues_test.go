package resource

import (
	"context"
	"fmt"
	"testing"

	"warren/fsm/meta"
	"warren/management/managementtest"
	"warren/mq"
)

// rankingNode gives each column a non-zero value only for the queue named after it.
type rankingNode struct{ *managementtest.Node }

func (n rankingNode) Rank(_ context.Context, column string) map[mq.QueueID]float64 {
	return map[mq.QueueID]float64{n.State.View().Queue("/", column).ID: 1}
}

func (n rankingNode) Leader(q *meta.Queue) mq.NodeID {
	if q.Name == "unknown" {
		return ""
	}
	return n.Node.Leader(q)
}

func TestFilterQueuesByState(t *testing.T) {
	n := newTestNode()
	for _, name := range []string{"consumers", "messages"} {
		n.Apply(meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: 1})
	}
	args := mq.Table{{Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: "consumers"}}
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "unknown", Durable: true, Group: 1, Args: args})
	h := handlerFor(rankingNode{n}, "guest", "administrator")
	for only, want := range map[string]string{
		"messages":     "[map[name:messages] map[name:unknown]]",
		"dead_letters": "[map[name:consumers]]",
		"no_consumers": "[map[name:messages] map[name:unknown]]",
	} {
		if got := fmt.Sprint(doRequest(t, h, "GET", "/api/queues?columns=name&only="+only, "", 200)); got != want {
			t.Errorf("only=%s: %s, want %s", only, got, want)
		}
	}
	doRequest(t, h, "GET", "/api/queues?only=other", "", 400)
}
