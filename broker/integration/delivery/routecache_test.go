package delivery

import (
	"errors"
	"slices"
	"testing"

	"warren/broker/brokertest"
	"warren/mq"
)

// Names may contain any byte, so no byte can separate an exchange from a routing key.
func TestRouteCacheKeyIsUnambiguous(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		s := brokertest.NewCluster(t, 1, 1).Nodes[0].Connect(t)
		for queue, exchange := range map[string]string{"first": "x", "second": "x\x00a"} {
			s.MustChange(t, mq.QueueDeclare{Name: queue, Durable: true})
			s.MustChange(t, mq.ExchangeDeclare{Name: exchange, Type: "fanout"})
			s.MustChange(t, mq.QueueBind{Queue: queue, Exchange: exchange})
		}
		brokertest.Message{Exchange: "x", Key: "a\x00b\x00c"}.MustPublish(t, s, "first")
		brokertest.Message{Exchange: "x\x00a", Key: "b\x00c"}.MustPublish(t, s, "second")
		for _, queue := range []string{"first", "second"} {
			if got, _ := s.Drain(t, queue); !slices.Equal(got, []string{queue}) {
				t.Errorf("queue %s has %q, want only its own message", queue, got)
			}
		}
		_, err := brokertest.Message{Exchange: "x\x00a\x00b", Key: "c"}.Publish(t, s, "third")
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.NotFound {
			t.Errorf("a publish to a missing exchange: got %v, want 404", err)
		}
	})
}
