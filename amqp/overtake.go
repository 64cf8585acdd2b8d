package amqp

import (
	"context"
	"sync"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// A queue can be blocked for hours, and a client that publishes to it may also be its consumer. The settlements of a
// channel therefore overtake its blocked publishes. They overtake no other method, since that could change their meaning.

// publishFunc is Publish or PublishStaged of a frontend.Channel.
type publishFunc func(context.Context, *mq.Publish) (mq.Outcome, error)

// publishInBacklog publishes the current message on the goroutine of the slot's backlog.
func (s *slot) publishInBacklog(ctx context.Context, publish publishFunc) error {
	var stop func()
	p := &s.incoming.publish
	p.Waits = func(reason string) {
		s.conn.MarkBlocked(reason)
		if stop == nil {
			s.conn.blockedPublishes.Add(1)
			stop = s.startOvertaking(ctx)
		}
	}

	outcome, err := publish(ctx, p)
	if stop != nil {
		stop()
		s.conn.blockedPublishes.Add(-1)
	}
	return s.finishPublish(outcome, err)
}

// startOvertaking handles the settlements in the backlog until stop is called. The slot's owner is inside the broker
// meanwhile, and uses none of the state that a settlement changes.
func (s *slot) startOvertaking(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var worker sync.WaitGroup
	worker.Go(func() {
		defer s.conn.Recover("settlements")
		s.backlog.Overtake(ctx, s.settleEarly, s.conn.session.Flush)
	})

	return func() {
		cancel()
		worker.Wait()
	}
}

// mustKeepBlockedMessages reports whether messages are blocked that the end of the connection must not drop, even if they
// have confirms: later settlements, also of other channels, may have taken effect. A link sends its messages again.
func (c *conn) mustKeepBlockedMessages() bool { return c.blockedPublishes.Load() > 0 && !c.caps.links }

func (s *slot) settleEarly(w deferredWork) frontend.Overtaking {
	if w.method != nil || s.conn.HasOrphans() {
		return frontend.HoldsBack
	}
	if w.frame.Type == wire.FrameHeader || w.frame.Type == wire.FrameBody || w.frame.Type == frameRecheck {
		return frontend.MayBeOvertaken
	}

	class, method, ok := wire.MethodID(w.frame.Payload)
	if !ok || w.frame.Type != wire.FrameMethod || class != classBasic {
		return frontend.HoldsBack
	}

	switch method {
	case methodPublish:
		return frontend.MayBeOvertaken
	case methodAck, methodNack, methodReject:
		// An error closes the channel, which must not happen before the earlier messages are published. The frame then
		// fails again in its turn.
		if s.handleSettlement(method, w.frame.Payload) == nil {
			return frontend.Handled
		}
	}
	return frontend.HoldsBack
}
