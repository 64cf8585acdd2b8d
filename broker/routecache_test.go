package broker

import (
	"errors"
	"slices"
	"testing"

	"warren/mq"
)

// Names may contain any byte, so no byte can separate an exchange from a routing key.
func TestRouteCacheKeyIsUnambiguous(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s := newCluster(t, 1, 1).nodes[0].open(t)
		for queue, exchange := range map[string]string{"first": "x", "second": "x\x00a"} {
			s.mustChange(t, mq.QueueDeclare{Name: queue, Durable: true})
			s.mustChange(t, mq.ExchangeDeclare{Name: exchange, Type: "fanout"})
			s.mustChange(t, mq.QueueBind{Queue: queue, Exchange: exchange})
		}
		testMessage{exchange: "x", key: "a\x00b\x00c"}.mustPublish(t, s, "first")
		testMessage{exchange: "x\x00a", key: "b\x00c"}.mustPublish(t, s, "second")
		for _, queue := range []string{"first", "second"} {
			if got, _ := s.drain(t, queue); !slices.Equal(got, []string{queue}) {
				t.Errorf("queue %s has %q, want only its own message", queue, got)
			}
		}
		_, err := testMessage{exchange: "x\x00a\x00b", key: "c"}.publish(t, s, "third")
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.NotFound {
			t.Errorf("a publish to a missing exchange: got %v, want 404", err)
		}
	})
}
