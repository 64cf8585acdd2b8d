package outbox

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/budget"
	"warren/internal/fields"
	"warren/internal/readmostly"
	"warren/internal/tuning"
	"warren/mq"
)

var errUnregistered = errors.New("this node has not registered with the cluster yet")

// Set holds a node's Senders, one for each group that the node has sent to.
type Set struct {
	peers      *peer.Peers
	meta       *metadata.Replica
	limits     tuning.Limits
	account    *budget.Account
	resumeLock sync.Locker
	// diskBytesMax limits all Senders together, and is 0 until FitDisk is called.
	diskBytesMax atomic.Int64

	mu      sync.RWMutex
	senders readmostly.Map[mq.GroupID, *Sender] // may be read without mu
}

// NewSet returns an empty Set. resumeLock is the lock that the Set's owner holds while it handles a leader's
// announcement.
func NewSet(peers *peer.Peers, m *metadata.Replica, l tuning.Limits, a *budget.Account, resumeLock sync.Locker) *Set {
	return &Set{peers: peers, meta: m, limits: l, account: a, resumeLock: resumeLock}
}

// Large reports whether a content is too large for one batch.
func (s *Set) Large(c mq.Content) bool { return len(c) > tuning.Lower(s.limits.PartBytes, PartBytes) }

// HasSpace reports whether Enqueue would add a message that is not Large without waiting. The caller then marks
// the message as Admitted, so that concurrent publishers exceed the limit by one message each instead of waiting.
func (s *Set) HasSpace(g mq.GroupID, queues []mq.QueueID) bool {
	o := s.Get(g)
	return o == nil || o.hasSpace(queues)
}

func (s *Set) queueName(id mq.QueueID) string {
	if q := s.meta.View().QueueByID(id); q != nil {
		return q.Name
	}
	return ""
}

// Get returns a group's Sender, or nil. It waits for a Sender that is being created, so that the caller can pass on a
// change of the leader that Open has missed.
func (s *Set) Get(g mq.GroupID) *Sender {
	if o := s.senders.Get(g); o != nil {
		return o
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.senders.Get(g)
}

// Open returns a group's Sender, and creates it if necessary. The caller must not hold resumeLock.
func (s *Set) Open(g mq.GroupID) (*Sender, error) {
	if o := s.Get(g); o != nil {
		return o, nil
	}
	s.resumeLock.Lock() // so that a leader's announcement either finds the new Sender, or is seen by the Leader call below
	defer s.resumeLock.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.senders.Get(g); o != nil {
		return o, nil
	}
	if s.meta.IsGroupGone(g) { // check with mu held, because the View changes before End looks for the Sender
		return nil, peer.ErrGroupGone
	}
	number, id := s.peers.Incarnation()
	if id == 0 { // all unregistered nodes would share one origin, and their batches would count as duplicates
		return nil, errUnregistered
	}
	o := New(g, Origin{Node: number, Incarnation: id}, s.peers)
	o.Tune(s.limits)
	o.setAccount(s.account)
	o.diskBytesMax = &s.diskBytesMax
	o.queueName, o.disksPaused = s.queueName, func() bool { return s.peers.DisksPaused(g) }
	if leader, ok := s.peers.Leader(g); ok {
		o.Lead(leader.Node, leader.Term)
	}
	s.senders.Set(g, o)
	return o, nil
}

// End closes and removes the Sender of a group that no longer exists.
func (s *Set) End(g mq.GroupID) {
	s.mu.Lock()
	o := s.senders.Get(g)
	s.senders.Delete(g)
	s.mu.Unlock()
	if o != nil {
		o.End(mq.Gone)
	}
}

// EndBefore closes and removes the Senders of incarnations below meta.Site.Fence, whose batches no group applies.
func (s *Set) EndBefore(fence uint64) {
	for _, o := range s.allSenders() {
		if _, local := o.group.Local(); local || uint64(o.Origin.Incarnation) >= fence {
			continue
		}
		s.mu.Lock()
		s.senders.Delete(o.group)
		s.mu.Unlock()
		o.End(mq.Rejected)
	}
}

// Forget removes a deleted queue from all Senders, including those of its former groups.
func (s *Set) Forget(q mq.QueueID) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, o := range s.senders.Snapshot() {
		o.Forget(q)
	}
}

func (s *Set) allSenders() []*Sender {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.senders.Snapshot()))
}

// Bytes returns the size of all batches that await a result.
func (s *Set) Bytes() (bytes int) {
	for _, o := range s.allSenders() {
		bytes += o.PendingBytes()
	}
	return bytes
}

// Results handles a peer.FrameResults, and leaves p failed if the frame is malformed. It calls onUnreadable
// after dropping a batch that the leader could not read.
func (s *Set) Results(p *fields.Reader, onUnreadable func(mq.GroupID)) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	o := s.Get(g)
	gap, lastApplied := false, uint64(0) // one retransmission covers all gaps of a frame
	for p.More() {
		id, seq := mq.IncarnationID(p.Uint()), p.Uint()
		code, last := p.Byte(), p.Uint()
		var refused []queue.Span
		if code&peer.SomeRefusedTyped == peer.SomeRefusedTyped {
			refused = readRefused(p)
		}
		var outcomes []byte
		if code != peer.BatchUnreadable && code&peer.HasOutcomes != 0 {
			code, outcomes = code&^peer.HasOutcomes, p.Bytes()
		}
		switch {
		case p.Err() != nil:
			return
		case o == nil || o.Origin.Incarnation != id:
		case queue.Code(code) == queue.Gap:
			gap, lastApplied = true, last
		case code == peer.BatchUnreadable:
			o.Unreadable(seq)
			onUnreadable(g)
		default:
			if outcomes != nil {
				o.recordOutcomes(seq, outcomes)
			}
			o.Result(seq, queue.Code(code&^peer.SomeRefusedTyped), refused)
		}
	}
	if gap {
		o.HandleGap(term, lastApplied)
	}
}

func readRefused(p *fields.Reader) []queue.Span {
	ranges, rest := queue.ParseTypedSpans(p.Rest())
	if rest == nil {
		p.Fail()
		return nil
	}
	p.Skip(rest)
	return ranges
}

// AwaitForwarded calls Sender.AwaitForwarded if the group has an outbox.
func (s *Set) AwaitForwarded(ctx context.Context, g mq.GroupID, q mq.QueueID) error {
	o := s.Get(g)
	if o == nil {
		return nil
	}
	return s.peers.ClientError(ctx, g, o.AwaitForwarded(ctx, q))
}

// AwaitResults waits for the results of all operations that this node has sent to a group, so that a client's
// request sees the client's earlier publishes.
func (s *Set) AwaitResults(ctx context.Context, g mq.GroupID) error {
	if o := s.Get(g); o != nil {
		return s.peers.ClientError(ctx, g, o.AwaitResults(ctx))
	}
	return nil
}

// AwaitPublishesAndRejects is like AwaitResults, except that acknowledgements need only be sent, not committed.
func (s *Set) AwaitPublishesAndRejects(ctx context.Context, g mq.GroupID) error {
	o := s.Get(g)
	if o == nil {
		return nil
	}
	return s.peers.ClientError(ctx, g, o.AwaitPublishesAndRejects(ctx))
}

// AwaitPublishes is like AwaitResults, except that settlements need only be sent, not committed.
func (s *Set) AwaitPublishes(ctx context.Context, g mq.GroupID) error {
	if o := s.Get(g); o != nil {
		return s.peers.ClientError(ctx, g, o.AwaitPublishes(ctx))
	}
	return nil
}
