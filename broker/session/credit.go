package session

import (
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/internal/fields"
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
	if f, leader, ok := t.beginConsumerFrame(peer.FrameCredit, c); ok {
		t.peers.Send(leader, fields.AppendUint(fields.AppendUint(f, uint64(credit.Messages)), uint64(credit.Bytes)))
	}
}

// beginConsumerFrame starts a frame about a consumer for its leader. It returns false if there is no leader.
func (t *tracker) beginConsumerFrame(kind byte, c *consumer) (f []byte, to mq.NodeID, ok bool) {
	return t.beginHolderFrame(kind, c.group(), c.queue.ID, c.id)
}

// beginHolderFrame is like beginConsumerFrame, for a consumer that may have ended.
func (t *tracker) beginHolderFrame(kind byte, g mq.GroupID, q mq.QueueID, c mq.ConsumerID) (f []byte, to mq.NodeID, ok bool) {
	leader, ok := t.peers.Leader(g)
	if !ok {
		return nil, "", false
	}
	f = fields.AppendUint(append(make([]byte, 0, 48), kind), uint64(g))
	f = fields.AppendUint(f, leader.Term)
	f = fields.AppendUint(f, uint64(t.peers.IncarnationID()))
	f = fields.AppendUint(f, uint64(q))
	return fields.AppendUint(f, uint64(c)), leader.Node, true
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
