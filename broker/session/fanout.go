package session

import (
	"context"

	"warren/broker/outbox"
	"warren/broker/outbox/forward"
	"warren/broker/route"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/mqtt"
)

// OpenSubscriber returns the subscriber of a transient MQTT session. It is closed with the Session at the latest.
func (s *Session) OpenSubscriber(spec mqtt.SubscriberSpec) mqtt.Subscriber {
	subscriber := s.home.Fanout.NewSubscriber(s.vhost, s.conn, spec, subscriberHost{s})
	s.mu.Lock()
	previous := s.subscriber
	if s.subscriber = subscriber; s.closed {
		previous = subscriber
	}
	s.mu.Unlock()
	if previous != nil {
		previous.Close()
	}
	return subscriber
}

// subscriberHost implements fanout.Connection.
type subscriberHost struct{ s *Session }

func (h subscriberHost) CheckSubscription(ctx context.Context, queue, exchange, key string) error {
	return h.s.topology.CheckSubscription(ctx, queue, exchange, key)
}

func (h subscriberHost) AwaitPublishes(ctx context.Context, g mq.GroupID) error {
	if err := h.s.awaitHeldPublishes(ctx); err != nil {
		return err
	}
	return h.s.home.Outboxes.AwaitPublishes(ctx, g)
}

// isLossy reports whether a message for a target is dropped rather than delayed by an unresponsive node. That
// applies to QoS 0, and to a message that the node's MQTT clients probably do not need.
func isLossy(t *route.Target, m *route.Message) bool {
	return t.Fanout == route.MaybeSubscribed || t.Fanout == route.Subscribed && m.Flags&queue.Persistent == 0
}

// sendLossy adds a message to the outbox of a fan-out queue, and confirms it at once.
func (s *Session) sendLossy(ctx context.Context, t *route.Target, m *route.Message, w outbox.Waiter, admitted bool) error {
	o, err := s.home.Outboxes.Open(t.Group)
	if err == nil { // otherwise the queue has ended with its node
		msg := forward.ToTarget(m, t, s.home.nowMs)
		msg.Publisher, msg.Admitted = s.conn, admitted
		added, err := o.EnqueueLossy(ctx, &msg)
		switch {
		case added:
			s.markForFlush(o)
		case ctx.Err() != nil:
			return s.home.peers.ClientError(ctx, t.Group, ctx.Err())
		case err == nil && t.Fanout == route.Subscribed:
			s.home.Fanout.CountDropped()
		}
	}
	w.Notify(mq.Confirmed)
	return nil
}
