package handover

import (
	"cmp"
	"slices"

	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
)

// unroutedPathsMax is how many paths without a route a source keeps for reuse.
const unroutedPathsMax = 1024

// source holds the messages of one queue that are not in lists yet.
type source struct {
	reader
	id         mq.QueueID
	pending    entryList           // to be routed, in the order in which they began
	routing    map[mq.Seq]*message // their route is proposed
	unroutable unroutable

	uncommitted map[mq.Seq]*path     // the messages whose Begin is proposed
	tracked     map[mq.Seq]*Transfer // moves, and messages that are not recorded
	nUnrecorded int                  // in tracked

	paths, unroutedPaths map[string]*path // by path.encoded; the former are in lists
	progressMs           int64            // when the first handover began, or the latest ended
	hadDrop              bool             // an operator has dropped some of its messages
}

// path is what many entries have in common.
type path struct {
	*address.Address
	source   *source
	queues   []mq.QueueID // the destinations; nil until they are known
	encoded  string       // Address and queues
	recorded bool         // see Transfer.Recorded

	lists map[*list]int // how many of its entries each list has
	// lastStored is the order of the latest entry that a destination has. That destination has the earlier ones too.
	lastStored uint64
	// firstMissed has, for each destination that was deleted to the trash, the order of the first entry that it lacks.
	firstMissed map[mq.QueueID]uint64
}

func (c *Sender) newSource(id mq.QueueID) *source {
	s := &source{
		id:            id,
		routing:       map[mq.Seq]*message{},
		uncommitted:   map[mq.Seq]*path{},
		tracked:       map[mq.Seq]*Transfer{},
		paths:         map[string]*path{},
		unroutedPaths: map[string]*path{},
		progressMs:    c.nowMs(),
	}
	s.takeTurn = func() { c.routeNext(s) }
	return s
}

func (c *Sender) ensureSource(id mq.QueueID) *source {
	if c.sources[id] == nil {
		c.sources[id] = c.newSource(id)
	}
	return c.sources[id]
}

// ensurePath returns the path for an encoded address from one of the source's maps.
func (s *source) ensurePath(paths map[string]*path, encoded []byte, recorded bool) *path {
	p := paths[string(encoded)]
	if p != nil && p.recorded == recorded {
		return p
	}
	to, queues, err := address.Parse(encoded)
	if err != nil { // only brokers write addresses
		panic("the address of a handover cannot be read: " + err.Error())
	}
	p = &path{Address: to, source: s, queues: queues, encoded: string(encoded), recorded: recorded, lists: map[*list]int{}}
	paths[p.encoded] = p
	return p
}

func (s *source) unroutedPath(encoded []byte, recorded bool) *path {
	if len(s.unroutedPaths) > unroutedPathsMax {
		clear(s.unroutedPaths)
	}
	return s.ensurePath(s.unroutedPaths, encoded, recorded)
}

// Send begins the handover of seqs, which must be ascending and, unless they are copied, withdrawn from consumers.
func (c *Sender) Send(id mq.QueueID, to *address.Address, seqs []mq.Seq) {
	encoded := to.Append(nil, nil)
	if to.Why == address.Copied { // the originals stay in their queue, and may have handovers of their own
		s := c.newSource(id)
		s.begin(encoded, seqs, false)
		c.schedule(&s.reader)
		return
	}

	s := c.ensureSource(id)
	c.shard.Propose(queue.AppendHandover(nil, &queue.HandoverOp{Stage: queue.Begin, Queue: id, Seqs: seqs, Address: encoded}))
	s.begin(encoded, seqs, true)
	c.schedule(&s.reader)
}

// begin adds messages with an encoded address to those that are to be routed. recorded is Transfer.Recorded.
func (s *source) begin(encoded []byte, seqs []mq.Seq, recorded bool) {
	p := s.unroutedPath(encoded, recorded)
	for _, seq := range seqs {
		if recorded {
			s.uncommitted[seq] = p
		}
		e := entry{path: p, seq: seq}
		s.track(e)
		s.pending.push(e)
	}
}

// Inherit continues the handovers of earlier leaders: those with a ticket in the order of tickets, and then the others
// in the order in which they began. It must be called before Send.
func (c *Sender) Inherit() {
	type run struct { // records with consecutive seqs, and consecutive or equal ranks
		queue       mq.QueueID
		first, last mq.Seq
		rank        uint64
	}
	const unrouted = 1 << 63
	var runs []run
	for _, id := range c.state.HandoverSources() {
		var nextSeq mq.Seq
		var nextRank uint64
		for h := range c.state.Queue(id).Handovers() {
			rank := cmp.Or(uint64(h.Ticket), unrouted|h.Turn)
			if h.Seq != nextSeq || rank != nextRank {
				runs = append(runs, run{queue: id, first: h.Seq, rank: rank})
			}
			runs[len(runs)-1].last = h.Seq
			nextSeq, nextRank = h.Seq+1, rank+1
			if rank == unrouted { // the turn is unknown
				nextRank = rank
			}
		}
	}
	slices.SortFunc(runs, func(a, b run) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.queue, b.queue), cmp.Compare(a.first, b.first))
	})
	routed := inheritance{sender: c}
	for _, r := range runs {
		for seq := r.first; seq <= r.last; seq++ {
			if r.rank >= unrouted {
				c.Adopt(r.queue, seq)
				continue
			}
			s := c.ensureSource(r.queue)
			h, _ := c.state.Queue(r.queue).Handover(seq)
			e := entry{path: s.ensurePath(s.paths, h.Address, true), seq: seq, ticket: h.Ticket}
			s.track(e)
			routed.add(e)
		}
	}
	routed.addSingly()
	for _, l := range c.lists {
		c.askWhatArrived(l)
	}
}

// Adopt continues handovers that have begun without a proposal of this Sender, and have no ticket.
func (c *Sender) Adopt(id mq.QueueID, seqs ...mq.Seq) {
	for _, seq := range seqs {
		h, _ := c.state.Queue(id).Handover(seq)
		if h.Address == nil { // it is gone, or only rejected so far
			continue
		}
		s := c.ensureSource(id)
		e := entry{path: s.unroutedPath(h.Address, true), seq: seq}
		s.pending.push(e)
		c.schedule(&s.reader)
		s.track(e)
	}
}

// ApplyStaged applies a committed change of a handover.
func (c *Sender) ApplyStaged(h *queue.Staged) {
	s := c.sources[h.Queue]
	switch {
	case s == nil:
	case h.Stage == queue.Begin:
		delete(s.uncommitted, h.Seq)
	case h.Stage == queue.Route:
		c.applyRoute(s, &h.Handover)
	case h.Stage == queue.Abandon:
		c.ApplySettled(h.Queue, h.Seq, h.Seq)
	}
}

// ApplySettled drops the handovers of first..last, after a committed entry has removed these messages or cancelled
// their handovers. Entries that remain for them, as after a late acknowledgement, are skipped in their turn.
func (c *Sender) ApplySettled(id mq.QueueID, first, last mq.Seq) {
	c.Loaded(id) // a read of these messages would never complete
	s := c.sources[id]
	if s == nil {
		return
	}
	eachInRange(s.uncommitted, first, last, func(seq mq.Seq) { delete(s.uncommitted, seq) })
	eachInRange(s.routing, first, last, func(seq mq.Seq) { c.charge(c.takeRouted(s, seq), 0) })
	eachInRange(s.tracked, first, last, func(seq mq.Seq) { c.untrack(s, seq) })
	if c.countHandovers(s)+len(s.routing)+len(s.tracked) == 0 {
		delete(c.sources, id)
		c.shard.Drained(id)
	}
}

// countHandovers returns the number of a source's messages that are leaving. It may briefly count a rejected one twice.
func (c *Sender) countHandovers(s *source) int {
	n := len(s.uncommitted) + s.nUnrecorded
	q := c.state.Queue(s.id)
	if q != nil {
		n += q.HandoverCount()
	}
	return n
}

// isLive reports whether an entry's handover still exists.
func (c *Sender) isLive(e entry) bool {
	s := e.path.source
	q := c.state.Queue(s.id)
	switch {
	case q == nil || !q.Live(e.seq):
		return false
	case !e.path.recorded:
		return s.tracked[e.seq] != nil
	case e.ticket == 0 && s.uncommitted[e.seq] != nil:
		return true
	}
	h, _ := q.Handover(e.seq)
	return h.Address != nil && h.Ticket == e.ticket
}

// eachInRange visits the keys of m in first..last. visit may delete its key.
func eachInRange[V any](m map[mq.Seq]V, first, last mq.Seq, visit func(mq.Seq)) {
	if last-first >= mq.Seq(len(m)) {
		for seq := range m {
			if first <= seq && seq <= last {
				visit(seq)
			}
		}
		return
	}
	for seq := first; seq <= last; seq++ {
		_, ok := m[seq]
		if ok {
			visit(seq)
		}
	}
}
