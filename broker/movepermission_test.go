package broker

import (
	"errors"
	"testing"

	"warren/broker/browse"
	"warren/broker/move"
	"warren/mq"
)

func TestAMoveChecksTheTopicPermissionForEveryKeyOfAMessage(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[1].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true},
			mq.QueueDeclare{Name: "open", Durable: true}, mq.QueueBind{Queue: "open", Exchange: "amq.topic", RoutingKey: "q"},
			mq.QueueDeclare{Name: "closed", Durable: true}, mq.QueueBind{Queue: "closed", Exchange: "amq.topic", RoutingKey: "forbidden"})
		s.publishWith(t, "", "q", "stays", args("CC", []any{"forbidden"}))
		s.publishWith(t, "", "q", "moves", args("CC", []any{"other"}))
		p := h.nodes[1].moved(t, "q", move.Order{To: browse.Destination{Exchange: "amq.topic", OwnKey: true}, MayPublish: func(key string) error {
			if key == "forbidden" {
				return errors.New("access refused")
			}
			return nil
		}})
		if p.Moved != 1 || p.Stayed != 1 {
			t.Errorf("%d messages moved and %d stayed, want one each", p.Moved, p.Stayed)
		}
		s.wantReady(t, "closed", 0)
		s.wantReady(t, "open", 1)
	})
}
