package shard

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"warren/broker/admin/backup"
	"warren/broker/peer"
	"warren/broker/peer/consistency"
	"warren/broker/shard/enqueuetime"
	"warren/broker/shard/snapshot"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

type capturedSnapshot struct {
	snapshot.Capture
	state *queue.Captured
	shard *Replica
}

// LinkedBytes returns the size of the segments that contain paged-out messages.
func (s *Replica) LinkedBytes() int64 {
	if s.streams != nil {
		return s.streams.Bytes()
	}
	if s.folder == nil {
		return 0
	}
	return s.folder.Bytes()
}

// Segments returns the folder of the paged-out messages, or nil if the group has none.
func (s *Replica) Segments() *segment.Folder {
	if s.streams != nil {
		return nil
	}
	return s.folder
}

// BodyBytes returns the size of all live bodies, in memory and on disk.
func (s *Replica) BodyBytes() int64 {
	if s.streams != nil {
		return s.streams.Bytes()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bodies.Total()
}

// Snapshot captures the shard's current state.
func (s *Replica) Snapshot() (peer.LogSnapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkStateLocked(); err != nil {
		return nil, err
	}
	if s.streams != nil {
		return s.captureStreamsLocked()
	}
	return &capturedSnapshot{snapshot.Capture{Prioritized: slices.Collect(maps.Keys(s.prioritizedQueues)), Bodies: s.bodies.View()}, s.state.Capture(), s}, nil
}

// Capture captures the queues for a backup. It requires a leader with a lease, because only such a leader is
// certain to have all confirmed messages. The leader's View may be stale, so the capture includes every
// complete queue that may belong to this group. If two groups include the same queue, the backup's reader
// chooses between them using current metadata.
func (s *Replica) Capture() (*backup.Capture, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil || !s.log.Lease() {
		return nil, backup.ErrNotLeader
	}
	if err := s.checkStateLocked(); err != nil {
		return nil, err
	}
	v := s.host.View()
	if s.state.HasPendingRound(v.Site().Round) {
		return nil, backup.ErrNotLeader // retried until this group has committed the same round as the others
	}
	isResident := func(id mq.QueueID) bool { return !s.state.Queue(id).IsArriving() && !s.livesElsewhere(v, id) }
	var c *backup.Capture
	if s.streams != nil {
		c = backup.NewStreamCapture(s.applied, s.streams.Export())
	} else if _, local := s.group.Local(); local {
		c = backup.NewEmptyCapture(s.applied)
	} else {
		c = backup.NewCapture(s.applied, s.state, isResident, s.bodies, s.reportDamage)
	}
	c.AddHandovers(s.state, isResident, s.leader.closings.finalLettersForBackup(), v)
	return c, nil
}

// checkUndamaged returns an error if the replica is damaged. Such a replica must not write a snapshot,
// because the previous snapshot and the log after it may still have the lost data.
func (s *Replica) checkUndamaged() error {
	if err := s.Damaged(); err != nil {
		return fmt.Errorf("this replica is damaged: %w", err)
	}
	return nil
}

// WriteTo writes the captured state. It runs in the background, without mu.
func (c *capturedSnapshot) WriteTo(w io.Writer) (n int64, err error) {
	if err := c.shard.checkUndamaged(); err != nil {
		return 0, err
	}
	c.State, err = c.state.Encode()
	isCorrupt := err != nil
	if !isCorrupt {
		n, err = c.Write(w, c.shard.folder != nil)
	}
	if isCorrupt || errors.Is(err, segment.ErrDamaged) {
		c.shard.mu.Lock()
		c.shard.markDamaged(err)
		c.shard.mu.Unlock()
	}
	return n, err
}

// Release implements peer.Snapshot.
func (c *capturedSnapshot) Release() { c.Bodies.Release() }

// Restore replaces the shard's state with a snapshot. Only a follower is restored, but Follow may not have
// been called yet on a deposed leader, so Restore ends any leadership first.
func (s *Replica) Restore(r io.Reader) error {
	in := snapshot.Reader{Folder: s.folder, Owner: bodyOwner{s}, NewBodies: s.newBodies}
	if err := in.ReadState(r); err != nil {
		return err
	}
	if s.streams != nil {
		return s.restoreStreams(&in)
	}
	err := in.ReadBodies()
	s.lockForRestore()
	defer s.mu.Unlock()
	if err != nil {
		if in.Bodies != nil {
			in.Bodies.Close()
		}
		return err
	}
	s.bodies.Close()
	s.bodies, s.prioritizedQueues, s.lastPrioritized = in.Bodies, in.Prioritized, 0
	s.installLocked(in.State)
	return nil
}

func (s *Replica) lockForRestore() { s.lockForTerm(math.MaxUint64) }

// installLocked replaces the state, and resets what was derived from the old one.
func (s *Replica) installLocked(state *queue.State) {
	s.state, s.stateToken, s.damageErr = state, 0, nil
	s.digests, s.enqueueTimes = consistency.Digests{}, enqueuetime.Restored(s.latestMs())
}

// takeDigestLocked takes the digest of the state as it is before the entry at index is applied.
func (s *Replica) takeDigestLocked(index uint64) {
	if at, known := s.digests.Advance(index); known {
		sum := s.state.Digest()
		if s.streams != nil {
			sum += s.streams.Digest()
		}
		s.digests.Add(consistency.Digest{Index: at, Sum: sum})
	}
}

// Consistency implements consistency.Replica.
func (s *Replica) Consistency() consistency.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := consistency.State{LastLedTerm: s.lastLedTerm}
	if s.leader != nil {
		st.LeaderTerm = s.leader.term
	}
	if s.damageErr == nil {
		st.Digests = slices.Clone(s.digests.All)
	}
	return st
}

// Differs implements consistency.Replica. It marks the replica as damaged because its digest at differs from
// that of the other replicas.
func (s *Replica) Differs(at consistency.Digest, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.digests.All, at) { // otherwise the replica has been restored since it took that digest
		s.markDamaged(err)
	}
}

// checkStateLocked returns an error if the state must not be snapshotted. Corrupt state must not outlive the
// log that could repair it.
func (s *Replica) checkStateLocked() error {
	if err := s.state.Audit(); err != nil {
		s.markDamaged(err)
	}
	if s.damageErr != nil {
		return fmt.Errorf("no snapshot of a damaged replica: %w", s.damageErr)
	}
	return nil
}
