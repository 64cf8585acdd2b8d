package session

import (
	"context"
	"maps"
	"slices"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// outbox returns the way to a group.
func (h *Home) outbox(g mq.GroupID) (*outbox.Sender, error) {
	h.mu.RLock()
	o := h.outboxes[g]
	h.mu.RUnlock()
	if o != nil {
		return o, nil
	}
	h.resuming.Lock() // a leader that announces itself now finds the outbox or is known to it
	defer h.resuming.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	if o := h.outboxes[g]; o != nil {
		return o, nil
	}
	if h.meta.Gone(g) { // with mu held: the View changes before runEnded looks for the outbox
		return nil, peer.ErrGroupGone
	}
	number, run := h.peers.Run()
	if run == 0 {
		// Other nodes without one would count their batches under the same name,
		// and one would be taken for a copy of another.
		return nil, errNoSession
	}
	o = outbox.New(g, outbox.Origin{Node: number, Run: run}, h.peers, func() bool { return h.meta.View().Level() >= meta.LevelParts })
	o.Tune(h.limits)
	if k, ok := h.peers.Leader(g); ok {
		o.Lead(k.Node, k.Term)
	}
	h.outboxes[g] = o
	return o, nil
}

func (h *Home) knownOutbox(g mq.GroupID) *outbox.Sender {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.outboxes[g]
}

// OutboxBytes is how much all groups have not answered for.
func (h *Home) OutboxBytes() (bytes int) {
	h.mu.RLock()
	all := slices.Collect(maps.Values(h.outboxes))
	h.mu.RUnlock()
	for _, o := range all {
		bytes += o.Owes()
	}
	return bytes
}

// results hears which batches are committed.
func (h *Home) results(from mq.NodeID, p *fields.Reader) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	o := h.knownOutbox(g)
	missed, behind := false, uint64(0) // in one frame all that is missed is missed once
	for p.More() {
		run, seq := mq.RunID(p.Uint()), p.Uint()
		code, last := p.Byte(), p.Uint()
		var refused []queue.Run
		if code&peer.SomeRefused != 0 {
			refused = readRuns(p)
		}
		if p.Err() != nil {
			h.slog.Warn("malformed results dropped")
			return
		}
		switch {
		case o == nil || o.Origin.Run != run:
		case queue.Code(code) == queue.Gap:
			missed, behind = true, last
		case code == peer.BatchUnreadable:
			o.Unreadable(seq)
			h.resume(g, from)
		default:
			o.Result(seq, queue.Code(code&^peer.SomeRefused), refused)
		}
	}
	if missed {
		o.Missed(term, behind)
	}
}

// readRuns reads which messages of a batch were refused.
func readRuns(p *fields.Reader) []queue.Run {
	runs, rest := queue.ParseRuns(p.Rest())
	if rest == nil {
		p.Fail()
		return nil
	}
	p.Skip(rest)
	return runs
}

// answered waits for what this node has sent to a group: a client that
// publishes and then asks finds what it has published.
func (h *Home) answered(ctx context.Context, g mq.GroupID) error {
	if o := h.knownOutbox(g); o != nil {
		return h.peers.Explain(ctx, g, o.Answered(ctx))
	}
	return nil
}

// published is answered for a question that settlements need only be ahead of.
func (h *Home) published(ctx context.Context, g mq.GroupID) error {
	if o := h.knownOutbox(g); o != nil {
		return h.peers.Explain(ctx, g, o.Published(ctx))
	}
	return nil
}
