package shard

import (
	"math/rand/v2"
	"slices"
	"time"

	"warren/broker/shard/proposer"
	"warren/broker/standby"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
	"warren/storage/segment"
)

// applyPauses keeps a leader from applying entries while the other groups are captured for a standby. Raft
// continues to commit. Clients and other groups learn only what a leader has applied, so the captures of groups
// that were all paused at one instant form a state that a crash of all nodes could have left.
type applyPauses struct {
	featureBase
	active []chan struct{} // each is closed when its pause ends
}

func (ap *applyPauses) stop() {
	for len(ap.active) > 0 {
		ap.end(ap.active[0])
	}
}

// begin starts a pause. resume takes mu, ends the pause, and reports whether the group has applied nothing
// since. That needs the lease, because another leader would not have paused.
func (ap *applyPauses) begin(timeout time.Duration) (resume func() bool) {
	ended := make(chan struct{})
	ap.active = append(ap.active, ended)
	expiry := ap.l.after(timeout, func() { ap.end(ended) })
	return func() (intact bool) {
		expiry.Stop()
		ap.l.ifLeading(func() { intact = ap.end(ended) && ap.log.Lease() })
		return intact
	}
}

func (ap *applyPauses) end(ended chan struct{}) (wasActive bool) {
	i := slices.Index(ap.active, ended)
	if i < 0 {
		return false
	}
	ap.active = slices.Delete(ap.active, i, i+1)
	close(ended)
	return true
}

// cursorTokenLocked identifies this replica's state within one branch of its lineage.
func (s *Replica) cursorTokenLocked() uint64 {
	if s.stateToken == 0 {
		s.stateToken = rand.Uint64() | 1
	}
	return s.stateToken + s.state.Lineage().Position().Branch
}

// generationLocked returns the argument of queue.State.Changes for a cursor, which may be another replica's.
func (s *Replica) generationLocked(c standby.Cursor) uint64 {
	if c.Token != s.cursorTokenLocked() {
		return 0
	}
	return c.Generation
}

// ensureBranchName reports whether the lineage can be copied. Otherwise it proposes a name, and the caller retries.
func (l *leader) ensureBranchName() bool {
	if !l.state.NeedsBranchName() {
		return true
	}
	l.proposer.Add(proposer.Part{Ops: queue.AppendNameBranch(nil, standby.NewBranchName()), Own: true})
	return false
}

// HasChanges implements standby.Group.
func (s *Replica) HasChanges(since standby.Cursor) (changed, leads bool) {
	s.withLeader(func(l *leader) {
		changed = s.state.HasChanges(s.generationLocked(since))
		leads = l.log.Lease() && l.ensureBranchName()
	})
	return changed, leads
}

// CaptureChanges implements standby.Group.
func (s *Replica) CaptureChanges(since standby.Cursor, pause time.Duration) *standby.Capture {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil || !s.log.Lease() || s.damageErr != nil || !s.leader.ensureBranchName() {
		return nil
	}
	view, generation := s.host.View(), s.generationLocked(since)
	c := &standby.Capture{Cursor: since, ViewIndex: view.Index(), Resume: s.leader.applyPauses.begin(pause), OnDamage: s.reportDamage}
	if !s.state.HasChanges(generation) {
		return c
	}
	changes := s.state.Changes(generation)
	c.Cursor = standby.Cursor{Token: s.cursorTokenLocked(), Generation: changes.Next}
	c.Images = s.state.NewImages(changes.Complete)
	for _, id := range changes.Deleted {
		c.Images.AddDeleted(id)
	}
	var streams []mq.QueueID
	var withBodies []uint64
	for _, q := range changes.Queues {
		switch {
		case isLeftover(view, q) && s.deletionOf(view, q.ID()) == nil && !view.KeepsStream(q.ID()):
			c.Images.AddDeleted(q.ID())
		case s.streams != nil:
			c.Images.Add(q, s.mirrorCommand(q.ID()))
			streams = append(streams, q.ID())
		default:
			c.Images.Add(q, nil)
			withBodies = append(withBodies, uint64(q.ID()))
		}
	}
	if s.streams != nil {
		c.Streams = s.streams.ExportChunks(streams)
	} else {
		c.Bodies = s.bodies.ViewOf(withBodies)
		c.ReadRemaining = s.remainingReaderLocked(changes.Queues)
	}
	return c
}

// remainingReaderLocked returns standby.Capture.ReadRemaining for the present messages of some queues.
func (s *Replica) remainingReaderLocked(queues []*queue.Queue) func(id, seq uint64) (*segment.UncachedRead, uint64) {
	// The key is the pointer, because a queue that is deleted and created again repeats its seqs.
	lastSeqs := make(map[*queue.Queue]uint64, len(queues))
	for _, q := range queues {
		lastSeqs[q] = uint64(q.Last())
	}
	return func(id, seq uint64) (*segment.UncachedRead, uint64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		last := lastSeqs[s.state.Queue(mq.QueueID(id))]
		if seq > last {
			return nil, 0
		}
		read, _, _ := s.bodies.UncachedRead(id, seq, false)
		return read, last
	}
}

func (s *Replica) mirrorCommand(id mq.QueueID) (command mq.Content) {
	s.streams.Inspect(id, func(st *stream.Stream) {
		if st != nil {
			command = st.MirrorCommand()
		}
	})
	return command
}

// isLeftover reports whether a new leader would discard a queue. A standby gets no such queue, because its
// seqs can start again: the partial copy of a move, and a deleted queue that a late message has recreated.
func isLeftover(v *meta.View, q *queue.Queue) bool {
	if !v.IsDeleted(q.ID()) || q.Closure() != nil {
		return q.IsArriving()
	}
	for h := range q.Handovers() {
		if h.Address != nil {
			return false
		}
	}
	return true
}
