package session

import (
	"math"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// grantState is a consumer's grant, and how much of it is used. consumer.mu guards it.
//
// The sink's limit counts the deliveries that reach the sink, and a leader counts those that it sends. A resume
// sets the leader's count to arrived, which excludes the deliveries that were lost in transit. The deliveries
// that this node drops are added to the leader's limit.
type grantState struct {
	mq.Grant
	version          uint64 // of what the leader was last sent; 0 if the consumer has no grant
	arrived, dropped uint64
	drainReport      *peer.GrantReport // the answer to a drain, while it waits behind pending deliveries
}

// forLeader returns the grant as a leader must apply it.
func (g *grantState) forLeader() dispatch.Grant {
	return dispatch.Grant{Version: g.version, Limit: min(g.Limit, math.MaxUint64-g.dropped) + g.dropped, Drain: g.Drain, Echo: g.Echo}
}

// checkGrant returns an error if a consumer cannot have the grant in its spec.
func checkGrant(spec *mq.ConsumeSpec) error {
	if spec.Grant != nil && spec.NoAck { // deliveries beyond a lowered limit could not be returned
		return mq.Errorf(mq.PreconditionFailed, "a consumer with a grant must acknowledge its deliveries")
	}
	return nil
}

// Grant replaces the grant of a consumer that was started with one.
func (s *Session) Grant(id mq.ConsumerID, g mq.Grant) {
	switch c := s.consumer(id); {
	case c == nil || c.spec.Grant == nil:
	case c.stream != nil:
		c.stream.Grant(g)
	default:
		s.home.tracker.reportGrant(c) // first, or a drain would find nothing
		s.home.tracker.changeGrant(c, func(state *grantState) bool {
			later := g.Number > state.Number
			if later {
				state.Grant = g
			}
			return later
		})
	}
}

// changeGrant calls change, and sends the grant to the leader if it returns true. It holds resumeMu, so a new
// leader gets the change either in the resume or after it.
func (t *tracker) changeGrant(c *consumer, change func(*grantState) bool) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	t.changeGrantLocked(c, change)
}

func (t *tracker) changeGrantLocked(c *consumer, change func(*grantState) bool) {
	c.mu.Lock()
	if c.grant.version == 0 || !change(&c.grant) {
		c.mu.Unlock()
		return
	}
	c.grant.version++
	grant := c.grant.forLeader()
	c.mu.Unlock()

	g := c.group()
	if holder, leader, ok := t.findHolder(g, c.queue.ID, c.id); ok {
		frame := peer.Granted{Holder: holder, Grant: grant}
		t.peers.Send(leader, peer.NewFrame(peer.FrameGrant, g, frame.Layout))
	}
}

// handleGrantReport handles a peer.FrameGrantReport. A lost report is harmless: the next resume repeats the
// grant that is unanswered, and its leader announces the active consumer again.
func (t *tracker) handleGrantReport(from mq.NodeID, p *fields.Reader) {
	var r peer.GrantReport
	g := mq.GroupID(p.Uint())
	p.Decode(r.Layout)
	if p.Err() != nil {
		t.slog.Warn("dropped a malformed report on a consumer's grant", "peer", from)
		return
	}
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	if c := t.consumers.get(r.Consumer); c != nil && c.group() == g && !t.isFormerLeader(g, from, r.Term) {
		c.sinkMu.Lock()
		defer c.sinkMu.Unlock()
		c.passReport(r)
	}
}

// passDrainReport passes on the answer to a drain once no delivery is pending.
func (c *consumer) passDrainReport() {
	c.sinkMu.Lock()
	defer c.sinkMu.Unlock()
	c.mu.Lock()
	r := c.grant.drainReport
	c.grant.drainReport = nil
	c.mu.Unlock()
	if r != nil {
		c.passReport(*r)
	}
}

// passReport passes a leader's report to the sink. An answer counts only if the grant has not changed since; the
// leader answers the later version too. The caller must hold sinkMu.
func (c *consumer) passReport(r peer.GrantReport) {
	c.mu.Lock()
	g := &c.grant
	report := mq.GrantReport{Number: g.Number, Available: r.Available, SingleActive: r.SingleActive, Active: r.Active}
	if held := g.drainReport; held != nil {
		held.Available, held.Active = r.Available, r.Active
	}
	if r.Version == g.version {
		if r.Echoed && g.Echo {
			report.Echoed, g.Echo = true, false
		}
		if r.Drained && c.pending.Len() > 0 {
			g.drainReport = new(r)
		} else if r.Drained && g.Drain {
			report.Drained, g.Drain, g.Limit = true, false, g.arrived-g.dropped
		}
	}
	ended := c.ended
	c.mu.Unlock()
	if !ended {
		c.reportToSink(report)
	}
}

func (c *consumer) reportToSink(r mq.GrantReport) {
	if sink, ok := c.sink.(mq.GrantSink); ok {
		sink.Report(r)
	}
}
