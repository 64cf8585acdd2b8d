package handover

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// Tickets must follow the order in which a source's handovers began, although the log may reject one entry and accept
// the next. A source therefore proposes one batch of routes at a time, within one entry.

// rerouteRate is the maximum average number of a source's unroutable messages that are tried again per second.
const rerouteRate = 4096

// unroutable holds the at-least-once dead letters of a source that have no destination. They are tried again when the
// metadata have changed.
type unroutable struct {
	entries   entryList
	viewIndex uint64 // the oldest metadata by which one was tried; 0 while no timer runs
	due       int    // how many of the first entries are to be tried now
}

// routeNext is the turn of a source.
func (c *Sender) routeNext(s *source) {
	entries, count := &s.pending, s.pending.count
	if s.unroutable.due > 0 {
		entries, count = &s.unroutable.entries, s.unroutable.due
	}
	if s.busy || len(s.routing) > 0 || count == 0 || c.holdBackSource(s) {
		return
	}
	c.load(&s.reader, entries, 0, min(count, c.limits.window), c.windowBytes(), func(messages []*message) {
		for range messages {
			entries.pop()
		}
		if entries != &s.pending {
			s.unroutable.due -= len(messages)
		}
		c.proposeRoutes(s, messages)
	})
}

// packMessage builds a message's parcel, and finds its destinations unless they are known. It runs without the Shard's
// lock.
func (c *Sender) packMessage(current meta.Current, m *message) {
	x, v := &m.handover, current.View()
	if x.Content == nil {
		return
	}
	var err error
	m.parcel, err = c.node.Pack(current, x)
	if len(m.parcel.Targets) == 0 && x.Owed == nil {
		if to := x.Corrected(v.QueueByID(x.Source.Source())); to != nil {
			x.Address = to
			m.parcel, err = c.node.Pack(current, x)
		}
	}
	if err != nil {
		c.slog.Error("message cannot be routed to other queues", "vhost", x.VHost, "queue", x.Queue, "err", err)
	}
	m.parcel.Flags |= x.Flags & queue.FromFormerPrimary
	m.bytes, m.viewIndex, x.Content = parcelBytes(&m.parcel), v.Index(), nil
}

func (c *Sender) proposeRoutes(s *source, messages []*message) {
	var begins, routes handoverOps
	var encoded []byte
	for _, m := range messages {
		if len(m.parcel.Targets) == 0 || !c.isLive(m.entry) {
			c.charge(m, 0)
			c.handleUnroutable(m)
			continue
		}
		encoded = m.handover.Address.Append(encoded[:0], m.parcel.Queues())
		if !m.path.recorded {
			c.addToLists(entry{path: s.ensurePath(s.paths, encoded, false), seq: m.seq}, m)
			continue
		}
		if s.uncommitted[m.seq] != nil { // if the log rejected its Begin, the Route would skip this message alone
			begins.add(queue.Begin, m.entry, []byte(m.path.encoded))
		}
		routes.add(queue.Route, m.entry, encoded)
		s.routing[m.seq] = m
	}
	var ops []byte
	for _, op := range append(begins, routes...) {
		op.Source = cmp.Or(c.state.Source(), rand.Uint64()|1) // the first value that is applied wins
		ops = queue.AppendHandover(ops, &op)
	}
	if len(ops) > 0 {
		c.shard.Propose(ops)
	}
}

// handoverOps are operations of one stage and source. Adjacent messages share an operation where possible.
type handoverOps []queue.HandoverOp

func (ops *handoverOps) add(stage queue.Stage, e entry, to []byte) {
	if len(*ops) > 0 {
		op := &(*ops)[len(*ops)-1]
		if op.Ticket == e.ticket && op.Seqs[len(op.Seqs)-1] < e.seq && bytes.Equal(op.Address, to) {
			op.Seqs = append(op.Seqs, e.seq)
			return
		}
	}
	*ops = append(*ops, queue.HandoverOp{Stage: stage, Queue: e.path.source.id, Seqs: []mq.Seq{e.seq}, Ticket: e.ticket, Address: bytes.Clone(to)})
}

// applyRoute adds a message that has got its ticket to its lists. That happens before any later ticket exists, so
// every list is sorted by ticket, and has no gaps.
func (c *Sender) applyRoute(s *source, h *queue.Handover) {
	c.addToLists(entry{path: s.ensurePath(s.paths, h.Address, true), seq: h.Seq, ticket: h.Ticket}, c.takeRouted(s, h.Seq))
}

// takeRouted returns the message whose route was proposed, or nil.
func (c *Sender) takeRouted(s *source, seq mq.Seq) *message {
	m := s.routing[seq]
	delete(s.routing, seq)
	if len(s.routing) == 0 {
		c.schedule(&s.reader)
	}
	return m
}

func (c *Sender) handleUnroutable(m *message) {
	s := m.path.source
	switch {
	case m.path.Narrowed:
		c.end(m.entry, Arrived)
	case !m.path.AtLeastOnce || !c.isLive(m.entry) || c.node.View().IsDeleted(s.id):
		c.endWith(m.entry, Unroutable, m.parcel.Cycle, nil)
	default:
		m.sinceMs = cmp.Or(m.sinceMs, c.nowMs())
		s.unroutable.entries.push(m.entry)
		if s.unroutable.viewIndex == 0 {
			s.unroutable.viewIndex = max(1, m.viewIndex)
			c.watchUnroutable(s)
		}
		c.shard.Blocked(s.id)
	}
}

func (c *Sender) watchUnroutable(s *source) {
	u := &s.unroutable
	c.after(checkInterval+time.Duration(u.entries.count)*time.Second/rerouteRate, func() {
		if u.due > 0 || u.viewIndex == c.node.View().Index() {
			c.watchUnroutable(s)
			return
		}
		u.viewIndex, u.due = 0, u.entries.count
		c.schedule(&s.reader)
	})
}
