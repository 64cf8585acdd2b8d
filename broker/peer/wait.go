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

func (w *Wait) frame(to mq.GroupID) []byte {
	f := []byte{FrameWait}
	for _, n := range [...]uint64{
		uint64(to), uint64(w.Queue), w.Source, uint64(w.Group), w.Term, uint64(w.Messages), uint64(w.FirstBytes), uint64(time.Since(w.Since)), w.Round,
	} {
		f = fields.AppendUint(f, n)
	}
	return fields.AppendBool(f, w.Overdue)
}

// ReadWait decodes a FrameWait after its group.
func ReadWait(p *fields.Reader) Wait {
	return Wait{
		Queue: mq.QueueID(p.Uint()), Source: p.Uint(), Group: mq.GroupID(p.Uint()), Term: p.Uint(),
		Messages: int64(p.UpTo(math.MaxInt32)), FirstBytes: int64(p.UpTo(math.MaxInt32)),
		Since: time.Now().Add(-time.Duration(p.UpTo(math.MaxInt64))), Round: p.Uint(),
		Overdue: p.Bool(),
	}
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

// Answer returns the FramePlaces for the request in w.
func (w *Wait) Answer(count int64, received queue.Ticket, shared bool) []byte {
	f := []byte{FramePlaces}
	for _, n := range [...]uint64{uint64(w.Group), uint64(w.Queue), w.Term, w.Round, uint64(count), uint64(received)} {
		f = fields.AppendUint(f, n)
	}
	return fields.AppendBool(f, shared)
}

// ReadPlaces decodes a FramePlaces after its group.
func ReadPlaces(p *fields.Reader) Places {
	return Places{
		Queue: mq.QueueID(p.Uint()), Term: p.Uint(), Round: p.Uint(), Count: int(p.UpTo(math.MaxInt32)),
		Received: queue.Ticket(p.Uint()), Shared: p.Bool(),
	}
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
		ps.Send(leader.Node, w.frame(g))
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
			ps.Send(leader, w.frame(g))
		}
	}
}
