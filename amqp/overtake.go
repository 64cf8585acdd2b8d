package amqp

import (
	"context"
	"sync"
	"time"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// A queue can be blocked for hours, and a client that publishes to it may also be its consumer. With confirms, the
// settlements of a channel therefore overtake its blocked publishes: after a crash, a missing confirm tells the client
// what was lost. They overtake no other method, since that could change their meaning.
//
// Without confirms, a crash would lose both a job and its result, so settlements keep their turn. One that removes a
// message from a blocked queue releases the publishes before it instead, or that queue could never be emptied.

// offerInterval is how often the waiting settlements are looked at again, because their queues may have been blocked since.
const offerInterval = time.Second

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
			stop = s.startOvertaking(ctx, s.treatSettlements(p))
		}
	}

	outcome, err := publish(ctx, p)
	if stop != nil {
		stop()
		s.conn.blockedPublishes.Add(-1)
	}
	return s.finishPublish(outcome, err)
}

// settlementFunc is offered a settlement behind a blocked publish.
type settlementFunc func(method uint16, payload []byte) frontend.Overtaking

// treatSettlements returns what is done with the settlements behind a message that is blocked.
func (s *slot) treatSettlements(p *mq.Publish) settlementFunc {
	if s.ch.confirms != nil {
		return s.settleEarly
	}

	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	p.Released = released
	return func(method uint16, payload []byte) frontend.Overtaking {
		if !s.emptiesBlockedQueue(method, payload) {
			return frontend.MayBeOvertaken // only looked at
		}
		release()
		return frontend.HoldsBack
	}
}

func (s *slot) emptiesBlockedQueue(method uint16, payload []byte) bool {
	st, err := parseSettlement(method, payload)
	if err != nil || !st.verdict.Removes() {
		return false
	}

	for id := range s.conn.out.heldQueues(s.ch, st.tag, st.multiple) {
		if s.conn.IsQueueBlocked(id) {
			return true
		}
	}
	return false
}

// settleEarly leaves a settlement that fails. Its error closes the channel, which must not happen before the earlier
// messages are published. It then fails again in its turn.
func (s *slot) settleEarly(method uint16, payload []byte) frontend.Overtaking {
	if s.handleSettlement(method, payload) != nil {
		return frontend.HoldsBack
	}
	return frontend.Handled
}

// startOvertaking offers the settlements in the backlog to treat until stop is called. The slot's owner is inside the broker
// meanwhile, and uses none of the state that a settlement changes.
func (s *slot) startOvertaking(ctx context.Context, treat settlementFunc) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var worker sync.WaitGroup
	worker.Go(func() {
		defer s.conn.Recover("settlements")
		for ctx.Err() == nil {
			round, endRound := context.WithTimeout(ctx, offerInterval)
			s.backlog.Overtake(round, func(w deferredWork) frontend.Overtaking { return s.offer(w, treat) }, s.conn.session.Flush)
			<-round.Done()
			endRound()
		}
	})

	return func() {
		cancel()
		worker.Wait()
	}
}

// mustKeepBlockedMessages reports whether messages are blocked that the end of the connection must not drop, even if they
// have confirms: later settlements, also of other channels, may have taken effect. A link sends its messages again.
func (c *conn) mustKeepBlockedMessages() bool { return c.blockedPublishes.Load() > 0 && !c.caps.links }

func (s *slot) offer(w deferredWork, treat settlementFunc) frontend.Overtaking {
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
		return treat(method, w.frame.Payload)
	}
	return frontend.HoldsBack
}
