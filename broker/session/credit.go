package session

import (
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/internal/tuning"
	"warren/mq"
)

// creditStep returns how much link credit a consumer collects before its node returns it. A frame for each
// delivery would cost a consumer with a prefetch of 1 as much as its acknowledgements do.
//
// Each step is below the smallest credit that a leader grants. A consumer that has no credit left therefore
// completes a step once its deliveries are written. Collected credit stays in consumer.unread, so a new
// leader deducts it, and gets it with the next step.
func creditStep(l tuning.Limits) peer.InboundCount {
	return peer.InboundCount{Messages: tuning.Lower(l.LinkMessages, dispatch.LinkMessages) / 32, Bytes: peer.NarrowLinkBytes / 4}
}

// returnCredit returns link credit to the leader, in steps. It holds resumeMu, so a new leader receives the
// credit only if its resume counted the messages as unread.
func (t *tracker) returnCredit(c *consumer, messages, bytes int) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	t.returnCreditLocked(c, messages, bytes)
}

// creditDroppedLocked returns the link credit and the grant of deliveries that did not reach the sink.
func (t *tracker) creditDroppedLocked(c *consumer, dropped []*peer.InboundDelivery) {
	bytes := 0
	for _, d := range dropped {
		bytes += d.Bytes()
	}
	if len(dropped) > 0 {
		t.returnCreditLocked(c, len(dropped), bytes)
		t.changeGrantLocked(c, func(g *grantState) bool {
			g.dropped += uint64(len(dropped))
			return true
		})
	}
}

func (t *tracker) returnCreditLocked(c *consumer, messages, bytes int) {
	c.unreadSince.Store(0)
	credit, due := c.collectCredit(messages, bytes, t.creditStep)
	if !due {
		return
	}

	g := c.group()
	if holder, leader, ok := t.findHolder(g, c.queue.ID, c.id); ok {
		frame := peer.Credit{Holder: holder, Messages: credit.Messages, Bytes: credit.Bytes}
		t.peers.Send(leader, peer.NewFrame(peer.FrameCredit, g, frame.Layout))
	}
}

// findHolder returns the head of a frame about a consumer, which may have ended, and the leader to which that goes.
// ok is false if there is no leader.
func (t *tracker) findHolder(g mq.GroupID, q mq.QueueID, c mq.ConsumerID) (_ peer.Holder, to mq.NodeID, ok bool) {
	leader, ok := t.peers.Leader(g)
	key := dispatch.Key{Incarnation: t.peers.IncarnationID(), Consumer: c}
	return peer.Holder{Term: leader.Term, Queue: q, Key: key}, leader.Node, ok
}

// collectCredit adds to the credit of written deliveries. If that completes a step, it takes all of the credit.
func (c *consumer) collectCredit(messages, bytes int, step peer.InboundCount) (credit peer.InboundCount, due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written.Messages += messages
	c.written.Bytes += bytes
	if c.written.Messages < step.Messages && c.written.Bytes < step.Bytes {
		return credit, false
	}
	credit, c.written = c.written, peer.InboundCount{}
	c.unread.Sub(credit.Messages, credit.Bytes)
	return credit, true
}
