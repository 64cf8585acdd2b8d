package handover

import (
	"cmp"
	"iter"
	"maps"
	"time"

	"warren/broker/route"
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/internal/sortby"
	"warren/mq"
)

// Transfer is the handover of one message. Its fields are guarded by the Shard's lock.
type Transfer struct {
	route.Handover // Content is set only until the transfer is routed

	// Recorded is set if the handover is in the group's log (queue.Handover), so that a later leader finishes
	// it. Below feature level 9 it exists only in this leader's memory.
	Recorded bool
	Ticket   queue.Ticket // 0 until its route is committed

	order           uint64 // start order; for a bundle, that of its first member
	beginCommitted  bool
	nearPrevious    bool // its seq is close to that of its predecessor in the pending list
	chunkRequested  bool // its message's chunk was requested since it entered that list
	partlyDelivered bool // some destinations have the message
	maybeReceived   bool // destinations may have the message without this leader knowing
	refusals        int  // number of times that a full queue refused it
	blocked         bool // it has been parked
	countedRefused  bool // it counts towards RefusedMax
	ended           bool // its Outcome was reported to the Shard, or it is being narrowed
	removed         bool // the handover is over; all lists skip the transfer

	// deadline is when a full destination may drop it, counted from Sender.startTime; 0 until it waits for one.
	deadline time.Duration
	// blockedAt is when it was first blocked, counted likewise, or 0. The members of a bundle share the first one's.
	blockedAt time.Duration

	// unconfirmedQueues are the queues that may have the message and have not responded: those of an earlier
	// leader's route until they refuse it, and those whose node has ended. The slice is shared and immutable.
	unconfirmedQueues []mq.QueueID

	bundle *bundle // set if this is a bundle; Seq is then its last member's

	waitsInLine  bool         // see mayWaitInLine; set when it is routed
	bodyBytes    int          // set when it is routed
	lines        []*line      // the lines in which it is active
	withheld     []mq.QueueID // the remaining queues to which its latest attempt was not sent
	awaitsTicket bool         // its route is proposed and not committed

	bytes, reservedBytes int         // while in flight: its share of Sender.inFlightBytes and of the account
	fromBacklog          *retryQueue // while pending: the retry queue whose backlog it came from

	retryQueue  *retryQueue     // the retry queue that last released the transfer
	tag         uint64          // identifies the transfer while it is in flight
	routedIndex uint64          // the metadata index by which it was last routed
	sentAt      time.Time       // when it was last passed to the outboxes; zero while it waits for its route
	parcel      route.Parcel    // set while in flight; after it is sent, only Targets is kept
	awaited     *awaitedTargets // set once it is sent to several targets, or is stalled
}

// Blocked reports whether Shard.Blocked was called for the transfer.
func (x *Transfer) Blocked() bool { return x.blocked }

// isDroppable reports whether x is a dead letter with the at-most-once strategy.
func (x *Transfer) isDroppable() bool {
	return x.To == nil && x.Why != address.DelayOver && x.Why != address.Committed && x.Why != address.Published && !x.AtLeastOnce
}

// Outcome is how a handover ends.
type Outcome uint8

const (
	Arrived    Outcome = iota // all destinations that still exist have the message
	Unroutable                // it is routed to no queue
	Refused                   // a full queue refused it, and it is not retried
	Missing                   // the message left its queue before it could be copied
	Dropped                   // an operator dropped it while it waited
)

// source holds the transfers of one source queue. Copies are excluded, because their messages stay in the
// queue.
type source struct {
	transfers          map[mq.Seq]*Transfer
	bundles            map[*Transfer]struct{}
	uncommittedBundled map[mq.Seq]struct{} // bundled transfers whose Begin is not committed
	nUncommitted       int                 // transfers whose Begin is proposed and not committed
	nUnlogged          int                 // transfers that are not Recorded
	nBlocked           int
	nCountedRefused    int
	progressAt         time.Duration // when the first transfer began or the latest ended, counted from Sender.startTime
}

// Send begins the handover of seqs, which must be ascending and withdrawn from consumers. If record is set,
// the handover is written to the log.
func (c *Sender) Send(id mq.QueueID, to *address.Address, seqs []mq.Seq, record bool) {
	if record {
		c.shard.Propose(queue.AppendHandover(nil, &queue.HandoverOp{Stage: queue.Begin, Queue: id, Seqs: seqs, Address: to.Append(nil, nil)}))
	}
	for _, seq := range seqs {
		c.add(&Transfer{Handover: route.Handover{Address: to, Source: id, Seq: seq}, Recorded: record})
	}
}

// Resend continues a move that an earlier leader logged below feature level 9.
func (c *Sender) Resend(id mq.QueueID, to *address.Address, seq mq.Seq) {
	c.add(&Transfer{Handover: route.Handover{Address: to, Source: id, Seq: seq}, maybeReceived: true})
}

// Inherit continues the handovers of earlier leaders, in order. It must be called before Send, because the
// ticket index must contain every ticket.
func (c *Sender) Inherit(state *queue.State) error {
	type entry struct { // neighbours with the same rank share an entry
		queue       mq.QueueID
		first, last mq.Seq
		rank        uint64
	}
	var all []entry
	for _, id := range state.Queues() {
		for h := range state.Queue(id).Handovers() {
			switch n, rank := len(all), inheritedRank(&h); {
			case h.Address == nil:
			case n > 0 && all[n-1].queue == id && all[n-1].rank == rank:
				all[n-1].last = h.Seq
			default:
				all = append(all, entry{id, h.Seq, h.Seq, rank})
			}
		}
	}
	sortby.Func(all, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.queue, b.queue), cmp.Compare(a.first, b.first))
	})
	decoded := map[string]destination{}
	for _, at := range all {
		q := state.Queue(at.queue)
		for seq, ok := q.Next(at.first); ok && seq <= at.last; seq, ok = q.Next(seq + 1) {
			if h, _ := q.Handover(seq); h.Address != nil {
				if err := c.inherit(h, decoded); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// inheritedRank orders the handovers of earlier leaders: by ticket, and then those without one by Turn. The messages
// of transactions keep the order in which they were staged.
func inheritedRank(h *queue.Handover) uint64 {
	if h.Queue.IsTransactionQueue() {
		return 0
	}
	return cmp.Or(uint64(h.Ticket), 1<<63|h.Turn)
}

// Adopt continues handovers that an applied entry has begun without a proposal of this Sender.
func (c *Sender) Adopt(id mq.QueueID, seqs []mq.Seq) error {
	q, decoded := c.state.Queue(id), map[string]destination{}
	for _, seq := range seqs {
		if h, ok := q.Handover(seq); ok {
			if err := c.inherit(h, decoded); err != nil {
				return err
			}
		}
	}
	return nil
}

// inherit continues one handover. decoded caches the addresses, which many handovers share.
func (c *Sender) inherit(h queue.Handover, decoded map[string]destination) (err error) {
	to, ok := decoded[string(h.Address)]
	if !ok {
		if to.address, to.owed, err = address.Parse(h.Address); err != nil {
			return err
		}
		decoded[string(h.Address)] = to
	}
	x := &Transfer{
		Handover: route.Handover{Address: to.address, Source: h.Queue, Seq: h.Seq, Owed: to.owed},
		Recorded: true, Ticket: h.Ticket, beginCommitted: true, partlyDelivered: to.address.Narrowed,
	}
	if h.Ticket != 0 {
		x.maybeReceived, x.unconfirmedQueues = true, to.owed
		c.tickets.add(h.Ticket, to.owed)
	}
	c.add(x)
	return nil
}

func (c *Sender) add(x *Transfer) {
	c.nAdded++
	x.Group, x.order = c.group, c.nAdded
	last := c.pending.lists[x.Source].last()
	switch {
	case last.accepts(x):
		c.addToBundle(last, x)
	case last != nil && x.canBundle() && c.nTransfers >= c.limits.transfers:
		b := c.newBundle(x)
		c.addToBundle(b, x)
		c.pending.add(b)
	default:
		c.register(x)
		c.pending.add(x)
	}
	c.wake()
}

func (c *Sender) ensureSource(id mq.QueueID) *source {
	s := c.sources[id]
	if s == nil {
		s = &source{transfers: map[mq.Seq]*Transfer{}, bundles: map[*Transfer]struct{}{}, progressAt: time.Since(c.startTime)}
		c.sources[id] = s
	}
	return s
}

// register adds a transfer to its source, unless it is a copy.
func (c *Sender) register(x *Transfer) {
	if x.Why != address.Copied {
		s := c.ensureSource(x.Source)
		s.transfers[x.Seq] = x
		s.count(x, 1)
		c.nTransfers++
	}
}

func (c *Sender) unregister(x *Transfer) {
	s := c.sources[x.Source]
	s.count(x, -1)
	delete(s.transfers, x.Seq)
	c.nTransfers--
}

func (c *Sender) dropIfDrained(id mq.QueueID) {
	if s := c.sources[id]; len(s.transfers)+len(s.bundles) == 0 {
		delete(c.sources, id)
		c.shard.Drained(id)
	}
}

func (s *source) markBeginCommitted(seq mq.Seq) {
	delete(s.uncommittedBundled, seq)
	if len(s.uncommittedBundled) == 0 {
		s.uncommittedBundled = nil // a map keeps its largest size
	}
}

// count adds x to the counters, or removes it if sign is -1.
func (s *source) count(x *Transfer, sign int) {
	switch {
	case !x.Recorded:
		s.nUnlogged += sign
	case !x.beginCommitted:
		s.nUncommitted += sign
	}
	if x.blocked {
		s.nBlocked += sign
	}
	if x.countedRefused {
		s.nCountedRefused += sign
	}
}

// updateTransfer applies change to x and keeps its source's counters consistent.
func (c *Sender) updateTransfer(x *Transfer, change func()) {
	s := c.sources[x.Source]
	if x.Why == address.Copied {
		change()
		return
	}
	s.count(x, -1)
	change()
	s.count(x, 1)
}

// Lookup returns the transfer of a message, or nil if it has none or is bundled. Moves are never bundled.
func (c *Sender) Lookup(id mq.QueueID, seq mq.Seq) *Transfer { return c.sourceOf(id).transfers[seq] }

// Transfers iterates over the unbundled transfers of a queue, in no particular order.
func (c *Sender) Transfers(id mq.QueueID) iter.Seq[*Transfer] {
	return maps.Values(c.sourceOf(id).transfers)
}

// MessagesInHandover iterates over all messages of a queue that have a handover, in no particular order.
func (c *Sender) MessagesInHandover(id mq.QueueID) iter.Seq2[mq.Seq, address.Reason] {
	return func(yield func(mq.Seq, address.Reason) bool) {
		for x := range c.Transfers(id) {
			if !yield(x.Seq, x.Why) {
				return
			}
		}
		for b := range c.sourceOf(id).bundles {
			for seq, tag := range b.bundle.seqs.All() {
				if c.isLive(id, seq) && !yield(seq, b.bundle.destinations[tag].address.Why) {
					return
				}
			}
		}
	}
}

// Blocked returns how many messages of a queue wait for a destination that does not accept them.
func (c *Sender) Blocked(id mq.QueueID) int { return c.sourceOf(id).nBlocked }

// HasUncommittedBegin reports whether the Begin of some handover of a queue is not committed yet.
func (c *Sender) HasUncommittedBegin(id mq.QueueID) bool {
	return c.sourceOf(id).nUncommitted+len(c.sourceOf(id).uncommittedBundled) > 0
}

// HasUnloggedHandovers reports whether a queue has handovers that are in this leader's memory only.
func (c *Sender) HasUnloggedHandovers(id mq.QueueID) bool { return c.sourceOf(id).nUnlogged > 0 }

func (c *Sender) sourceOf(id mq.QueueID) source {
	if s := c.sources[id]; s != nil {
		return *s
	}
	return source{}
}

// ApplyStaged applies a committed change of a handover.
func (c *Sender) ApplyStaged(h *queue.Staged) {
	x := c.Lookup(h.Queue, h.Seq)
	switch {
	case x == nil:
		if s := c.sources[h.Queue]; s != nil && h.Stage == queue.Begin {
			s.markBeginCommitted(h.Seq)
		}
	case h.Stage == queue.Begin:
		c.updateTransfer(x, func() { x.beginCommitted = true })
	case h.Stage == queue.Route:
		c.routeCommitted(x, h.Ticket)
	case h.Stage == queue.Narrow:
		c.applyNarrowed(x)
	case h.Stage == queue.Abandon:
		c.removeTransfer(x)
	}
}

// ApplySettled drops the handovers of first..last, after a committed entry has removed these messages or cancelled
// their handovers.
func (c *Sender) ApplySettled(id mq.QueueID, first, last mq.Seq) {
	if len(c.sources)+c.pending.queueCount() == 0 {
		return
	}
	c.scheduleIfHeadRemoved(id, first, last)
	if s := c.sources[id]; s != nil {
		eachInRange(s.uncommittedBundled, first, last, s.markBeginCommitted)
		eachInRange(s.transfers, first, last, func(seq mq.Seq) { c.removeTransfer(s.transfers[seq]) })
	}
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
		if _, ok := m[seq]; ok {
			visit(seq)
		}
	}
}

func (c *Sender) removeTransfer(x *Transfer) {
	x.removed = true
	c.tickets.remove(x.Ticket, x.Owed)
	if x.ended {
		c.nEnded--
	}
	if x.countedRefused {
		c.nCountedRefused--
	}
	if x.tag != 0 && x.sentAt.IsZero() { // no confirm will come
		c.clearInFlight(x)
	}
	if x.tag == 0 {
		c.deactivate(x)
	}
	x.uncountReleased()
	c.unregister(x)
	c.sources[x.Source].progressAt = time.Since(c.startTime)
	c.dropIfDrained(x.Source)
	if c.pending.queueCount()+len(c.routed) > 0 {
		c.wake()
	}
}
