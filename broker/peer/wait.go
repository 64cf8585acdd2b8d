package peer

import (
	"math"
	"sync"
	"time"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

const (
	// WaitRenewInterval is how often a Wait is repeated.
	WaitRenewInterval = 500 * time.Millisecond
	// WaitTerm is how long a full queue keeps a place in its line without a repetition. It exceeds a failover of
	// the source.
	WaitTerm = 5 * time.Second
	// PlacesMax is the largest offer. It bounds how many messages of one group overtake an older one of another.
	PlacesMax = 512
)

// Wait describes the messages of one group that wait in line for a full queue. It replaces that group's earlier Wait.
type Wait struct {
	Queue      mq.QueueID
	Source     uint64 // the queue.State.Source of Group
	Group      mq.GroupID
	Term       uint64    // of Group's leader
	Messages   int64     // including those sent since the latest request; 0 leaves the line
	FirstBytes int64     // the size of the oldest message's body
	Since      time.Time // when the oldest message began to wait
	// Round identifies a request for places, and is 0 without one. A source asks only while it has no message on
	// the way to the queue, so the next message that arrives is its oldest.
	Round uint64
	// Overdue is set while some of the messages have waited long enough to be dropped.
	Overdue bool
}

// Layout lists the fields of a FrameWait. Since travels as an age, because the nodes' clocks may differ.
func (w *Wait) Layout(c *fields.Codec) {
	c.Uint(&w.Queue)
	c.Uint(&w.Source)
	c.Uint(&w.Group)
	c.Uint(&w.Term)
	c.UpTo(math.MaxInt32, &w.Messages, &w.FirstBytes)

	age := time.Since(w.Since)
	c.UpTo(math.MaxInt64, &age)
	if c.IsDecoding() {
		w.Since = time.Now().Add(-age)
	}

	c.Uint(&w.Round)
	c.Bool(&w.Overdue)
}

// Places answers the request in a Wait: the source may send its Count oldest messages. With 0, the queue is
// full, and the request stays open.
type Places struct {
	Queue       mq.QueueID
	Term, Round uint64
	Count       int
	Received    queue.Ticket // see queue.Queue.ReceivedUpTo
	Shared      bool         // the line has left places to publishers
}

// Layout lists the fields of a FramePlaces.
func (p *Places) Layout(c *fields.Codec) {
	c.Uint(&p.Queue)
	c.Uint(&p.Term, &p.Round)
	c.UpTo(math.MaxInt32, &p.Count)
	c.Uint(&p.Received)
	c.Bool(&p.Shared)
}

// Answer returns the FramePlaces for the request in w.
func (w *Wait) Answer(count int64, received queue.Ticket, shared bool) []byte {
	places := Places{Queue: w.Queue, Term: w.Term, Round: w.Round, Count: int(count), Received: received, Shared: shared}
	return NewFrame(FramePlaces, w.Group, places.Layout)
}

// waitTable holds the latest Waits of the groups that this node leads.
type waitTable struct {
	mu  sync.Mutex // held while a Wait is sent, so that no Wait follows its replacement
	all map[waitKey]Wait
}

type waitKey struct {
	queue  mq.QueueID
	source mq.GroupID
}

// SendWait sends a Wait to the leader of its queue's group g, if that is known, and keeps it for RepeatWaits.
func (ps *Peers) SendWait(g mq.GroupID, w Wait) {
	t, key := &ps.waits, waitKey{w.Queue, w.Group}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all == nil {
		t.all = map[waitKey]Wait{}
	}
	t.all[key] = w
	leader, known := ps.Leader(g)
	if known {
		ps.Send(leader.Node, NewFrame(FrameWait, g, w.Layout))
	}
}

// ForgetWait stops the repetitions of a source group's Wait for a queue.
func (ps *Peers) ForgetWait(id mq.QueueID, source mq.GroupID) {
	ps.waits.mu.Lock()
	defer ps.waits.mu.Unlock()
	delete(ps.waits.all, waitKey{id, source})
}

// RepeatWaits sends the Waits for the queues that match to their new leader. It precedes this node's resume, before
// which that leader admits no message to a limited queue.
func (ps *Peers) RepeatWaits(g mq.GroupID, leader mq.NodeID, match func(mq.QueueID) bool) {
	ps.waits.mu.Lock()
	defer ps.waits.mu.Unlock()
	for _, w := range ps.waits.all {
		if match(w.Queue) {
			ps.Send(leader, NewFrame(FrameWait, g, w.Layout))
		}
	}
}
