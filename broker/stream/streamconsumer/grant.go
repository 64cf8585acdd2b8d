package streamconsumer

import (
	"context"

	"warren/broker/peer"
	"warren/mq"
)

// grantState is a consumer's grant, and how much of it is used. Consumer.mu guards it.
type grantState struct {
	mq.Grant
	limited   bool // the consumer has a grant
	report    func(mq.GrantReport)
	delivered uint64
	examined  uint64 // the current pass has delivered or skipped all offsets before it

	end        mq.StreamStats // of the stream after the grant arrived, if endKnown
	endKnown   bool
	findingEnd bool // findEnd is running
}

func (g *grantState) allowsDelivery() bool { return !g.limited || g.delivered < g.Limit }

// UseGrants limits the deliveries to those that Grant allows. It must precede Start. report must not block.
func (c *Consumer) UseGrants(report func(mq.GrantReport)) {
	c.grant.limited, c.grant.report = true, report
	c.cursor.OnSkip(c.noteExamined)
}

// Grant replaces the consumer's grant.
func (c *Consumer) Grant(g mq.Grant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g.Number <= c.grant.Number || c.stopped {
		return
	}
	c.grant.Grant, c.grant.endKnown = g, false
	c.changed.Signal()
	if (g.Drain || g.Echo) && !c.grant.findingEnd {
		c.grant.findingEnd = true
		go c.findEnd()
	}
}

// findEnd looks up the end of the stream for the latest grant, so that a drain covers every message that was
// confirmed before it. A stream without a leader counts as having nothing more.
func (c *Consumer) findEnd() {
	for again := true; again; {
		c.mu.Lock()
		number := c.grant.Number
		c.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
		stats, err := c.stream.Stats(ctx)
		cancel()
		if err != nil {
			stats = mq.StreamStats{}
		}
		c.mu.Lock()
		g := &c.grant
		g.end, g.endKnown = stats, g.Number == number
		again = !g.endKnown && (g.Drain || g.Echo) && !c.stopped
		g.findingEnd = again
		c.mu.Unlock()
	}
	c.answerGrant()
}

// noteExamined records that the pass has delivered or skipped all offsets before next.
func (c *Consumer) noteExamined(next uint64) {
	if !c.grant.limited {
		return
	}
	c.mu.Lock()
	if !c.needsRewind {
		c.grant.examined = next
	}
	c.mu.Unlock()
	c.answerGrant()
}

func (c *Consumer) answerGrant() {
	c.deliverMu.Lock()
	defer c.deliverMu.Unlock()
	c.mu.Lock()
	r, due := c.takeReportLocked()
	c.mu.Unlock()
	if due {
		c.grant.report(r)
	}
}

// takeReportLocked returns the answer to an echo or a complete drain, if one is due. The caller must also hold
// deliverMu until the sink has it.
func (c *Consumer) takeReportLocked() (r mq.GrantReport, due bool) {
	g := &c.grant
	if !g.endKnown || c.stopped {
		return r, false
	}
	r = mq.GrantReport{Number: g.Number, Available: g.end.MessagesFrom(max(g.examined, c.offsets.nextDue())), Echoed: g.Echo}
	g.Echo = false
	if g.Drain && (r.Available == 0 || !g.allowsDelivery()) {
		r.Drained, g.Drain, g.Limit = true, false, g.delivered
	}
	return r, r.Drained || r.Echoed
}
