package handover

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"warren/broker/address"
	"warren/broker/route"
	"warren/fsm/queue"
	"warren/mq"
)

// Letter is one message on its way. Its fields are guarded by the Shard's lock.
type Letter struct {
	route.Handover // has Content only while the letter is in flight

	// Recorded says that the group's log has the handover (queue.Handover), so that a later leader
	// finishes it. Below feature level 9 it is in this leader's memory only.
	Recorded bool
	Ticket   queue.Ticket // 0 until its route is committed

	order    uint64 // in which letters began
	begun    bool   // its Begin is committed
	near     bool   // the letter before it in its pending list is close to it in the queue
	awaited  bool   // the chunk of its message has been requested since it entered that list
	partial  bool   // some of its queues have it
	unsure   bool   // its queues may have it without this leader knowing
	refusals int    // by full queues
	blocked  bool   // it has been parked
	lossy    bool   // it counts towards RefusedMax
	ended    bool   // the Shard has been told its Outcome
	gone     bool   // the message is no longer leaving, and every list skips the letter

	// refusable says that some attempt went to a queue that could refuse it.
	refusable bool

	// unasked are the queues that may have it and have not responded: those of an earlier leader's route
	// until they refuse it, and those that have ended with their node. The slice is shared, and never changed.
	unasked []mq.QueueID

	lot    *lot         // that it was last released from
	tag    uint64       // while in flight
	sent   time.Time    // when it was last handed to the outboxes; zero while it waits for its route
	parcel route.Parcel // while in flight; once it is sent, only its targets
}

// Blocked reports whether the Shard has been told that the letter waits for its destination.
func (x *Letter) Blocked() bool { return x.blocked }

// droppable reports whether it is a dead letter whose strategy is at-most-once.
func (x *Letter) droppable() bool { return x.To == nil && x.Why != address.DelayOver && !x.AtLeastOnce }

// Outcome is how a handover ends.
type Outcome uint8

const (
	Arrived Outcome = iota // all of its queues that still exist have it
	Nowhere                // it reaches no queue
	Refused                // a full queue refused it, and it may not wait
	Missing                // the message left its queue before it could be copied
)

// source are the letters of one queue, but for copies, which do not leave it.
type source struct {
	letters    map[mq.Seq]*Letter
	unrecorded int // whose Begin is proposed and not committed
	volatile   int // that are not Recorded
	blocked    int
	lossy      int
}

// Send begins the handover of messages of a queue, which are in ascending order and withdrawn
// from consumers. With record it is written to the log.
func (c *Courier) Send(id mq.QueueID, to *address.Address, seqs []mq.Seq, record bool) {
	if record {
		c.shard.Propose(queue.AppendHandover(nil, &queue.HandoverOp{Stage: queue.Begin, Queue: id, Seqs: seqs, Address: to.Append(nil, nil)}))
	}
	for _, seq := range seqs {
		c.add(&Letter{Handover: route.Handover{Address: to, Source: id, Seq: seq}, Recorded: record})
	}
}

// Resend continues a move that an earlier leader logged below feature level 9.
func (c *Courier) Resend(id mq.QueueID, to *address.Address, seq mq.Seq) {
	c.add(&Letter{Handover: route.Handover{Address: to, Source: id, Seq: seq}, unsure: true})
}

// Inherit continues the handovers that earlier leaders have begun, in their order. It must come
// before Send: the ledger is only right if it has every ticket.
func (c *Courier) Inherit(state *queue.State) error {
	var all []queue.Handover
	for _, id := range state.Queues() {
		all = slices.AppendSeq(all, state.Queue(id).Handovers())
	}
	slices.SortStableFunc(all, func(a, b queue.Handover) int {
		return cmp.Or(cmp.Compare(a.Ticket-1, b.Ticket-1), cmp.Compare(a.Turn, b.Turn)) // ticket 0 wraps, and comes last
	})
	var last Letter // neighbours mostly have the same address
	var encoded []byte
	for _, h := range all {
		if h.Address == nil {
			continue
		}
		if !slices.Equal(h.Address, encoded) {
			var err error
			if last.Address, last.Owed, err = address.Parse(h.Address); err != nil {
				return err
			}
			encoded = h.Address
		}
		c.ledger.add(h.Ticket, last.Owed)
		c.add(&Letter{
			Handover: route.Handover{Address: last.Address, Source: h.Queue, Seq: h.Seq, Owed: last.Owed},
			Recorded: true, Ticket: h.Ticket, begun: true, unsure: h.Ticket != 0, unasked: last.Owed,
		})
	}
	return nil
}

func (c *Courier) add(x *Letter) {
	c.added++
	x.Group, x.order = c.group, c.added
	if x.Why != address.Copied {
		s := c.sources[x.Source]
		if s == nil {
			s = &source{letters: map[mq.Seq]*Letter{}}
			c.sources[x.Source] = s
		}
		s.letters[x.Seq] = x
		s.count(x, 1)
	}
	c.pending.add(x)
	c.wake()
}

// count adds a letter to the counters, or with -1 takes it out of them.
func (s *source) count(x *Letter, sign int) {
	switch {
	case !x.Recorded:
		s.volatile += sign
	case !x.begun:
		s.unrecorded += sign
	}
	if x.blocked {
		s.blocked += sign
	}
	if x.lossy {
		s.lossy += sign
	}
}

// update changes fields of a letter that its source counts.
func (c *Courier) update(x *Letter, change func()) {
	s := c.sources[x.Source]
	if x.Why == address.Copied {
		change()
		return
	}
	s.count(x, -1)
	change()
	s.count(x, 1)
}

// Letter returns the handover of a message, or nil.
func (c *Courier) Letter(id mq.QueueID, seq mq.Seq) *Letter { return c.of(id).letters[seq] }

// Letters iterates over the handovers of a queue, in no particular order.
func (c *Courier) Letters(id mq.QueueID) iter.Seq[*Letter] { return maps.Values(c.of(id).letters) }

// Blocked is how many messages of a queue wait for a destination that does not take them.
func (c *Courier) Blocked(id mq.QueueID) int { return c.of(id).blocked }

// Unrecorded reports whether the Begin of some handover of a queue is not committed yet.
func (c *Courier) Unrecorded(id mq.QueueID) bool { return c.of(id).unrecorded > 0 }

// Volatile reports whether a queue has handovers that are in this leader's memory only.
func (c *Courier) Volatile(id mq.QueueID) bool { return c.of(id).volatile > 0 }

func (c *Courier) of(id mq.QueueID) source {
	if s := c.sources[id]; s != nil {
		return *s
	}
	return source{}
}

// Staged takes the committed change of a handover.
func (c *Courier) Staged(h *queue.Staged) {
	x := c.Letter(h.Queue, h.Seq)
	switch {
	case x == nil:
	case h.Stage == queue.Begin:
		c.update(x, func() { x.begun = true })
	case h.Stage == queue.Route:
		c.routed(x, h.Ticket)
	case h.Stage == queue.Abandon:
		c.forget(x)
	}
}

// Settled forgets the handovers of first..last of a queue: by a committed entry these messages
// are gone, or stay for good.
func (c *Courier) Settled(id mq.QueueID, first, last mq.Seq) {
	if len(c.sources)+len(c.pending.of) == 0 {
		return
	}
	if c.pending.settled(id, first, last) {
		c.wake()
	}
	letters := c.of(id).letters
	if last-first >= mq.Seq(len(letters)) {
		for seq, x := range letters {
			if first <= seq && seq <= last {
				c.forget(x)
			}
		}
		return
	}
	for seq := first; seq <= last; seq++ {
		if x := letters[seq]; x != nil {
			c.forget(x)
		}
	}
}

func (c *Courier) forget(x *Letter) {
	x.gone = true
	c.ledger.remove(x.Ticket, x.Owed)
	if x.ended {
		c.ended--
	}
	if x.lossy {
		c.lossy--
	}
	if x.tag != 0 && x.sent.IsZero() { // no confirm will come
		c.land(x)
	}
	s := c.sources[x.Source]
	s.count(x, -1)
	if delete(s.letters, x.Seq); len(s.letters) == 0 {
		delete(c.sources, x.Source)
		c.shard.Drained(x.Source)
	}
	if len(c.pending.of) > 0 {
		c.wake()
	}
}
