package resource

import (
	"context"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/managementtest"
)

// sampleSeconds is the interval between stored samples.
const sampleSeconds = 5

// growingNode reports a queue length that starts at 0 and grows by one per sample.
type growingNode struct{ *managementtest.Node }

func (n growingNode) Trends(_ context.Context, refs []api.ObjectRef, r api.Ranges) []api.Trends {
	t := api.Trend{}
	for age := r.Lengths.Age / sampleSeconds * sampleSeconds; age >= 0; age -= max(r.Lengths.Step/sampleSeconds, 1) * sampleSeconds {
		t.Past = append(t.Past, age/sampleSeconds)
	}
	return []api.Trends{{"messages_ready": t}}
}

func TestAverageRateIndependentOfInterval(t *testing.T) {
	h := handlerFor(growingNode{newTestNode()}, "guest", "administrator")
	for _, interval := range []string{"1", "5", "7", "10", "12"} {
		o := doRequest(t, h, "GET", "/api/overview?lengths_age=60&lengths_incr="+interval, "", 200).(object)
		details := o["queue_totals"].(object)["messages_ready_details"].(object)
		if got := details["avg_rate"]; got != 0.2 {
			t.Errorf("interval %s s: avg_rate = %v, want 0.2; samples: %v", interval, got, details["samples"])
		}
	}
}

func TestUnknownRemovalsOmitted(t *testing.T) {
	n := newTestNode()
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	h := handlerFor(n, "guest", "administrator")
	queues := doRequest(t, h, "GET", "/api/queues", "", 200).([]any)
	if len(queues) == 0 {
		t.Fatal("no queues")
	}
	for _, q := range queues {
		if got, ok := q.(object)["removals"]; ok {
			t.Errorf("%s has %v, which its leader has not reported", q.(object)["name"], got)
		}
	}
}

// The fake node reports the same fields as an older build.
func TestStatsMissingFromLeaderOmitted(t *testing.T) {
	n := newTestNode()
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	q := doRequest(t, handlerFor(n, "guest", "administrator"), "GET", "/api/queues/%2F/q", "", 200).(object)
	for _, name := range []string{"memory", "consumer_utilisation", "consumer_capacity", "head_message_timestamp", "idle_since", "messages_ready_ram", "oldest_message_age", "backlog_rate"} {
		if got, ok := q[name]; ok {
			t.Errorf("%s = %v, want the field omitted", name, got)
		}
	}
}
