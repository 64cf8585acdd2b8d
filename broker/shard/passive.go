package shard

import (
	"errors"

	"warren/broker/peer"
	"warren/broker/shard/proposer"
	"warren/broker/standby"
	"warren/fsm/lineage"
	"warren/fsm/queue"
	"warren/mq"
)

// The leader of a passive group only proposes the steps of a standby, and serves reads. It has no leaderQueue
// and inherits no handover, so nothing is delivered, expired or deleted. When the group becomes active, a new
// leader replaces it within the same term, and continues as after an election.

// mustBePassiveLocked also covers a node that has not caught up with a promotion. Its View may lack queues
// whose IDs are below its index, which would pass for deleted ones, and its outboxes are about to be dropped.
func (s *Replica) mustBePassiveLocked() bool {
	fence, registered := s.state.Fence(), s.registered.Load()
	hasOldIncarnation := registered != 0 && registered < fence
	return s.state.IsPassive() || s.host.View().Index() < fence || hasOldIncarnation
}

// UpdateRole must be called after a change of the metadata's settings, or of Options.Registered.
func (s *Replica) UpdateRole() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.updateRoleLocked()
}

func (s *Replica) updateRoleLocked() {
	if l := s.leader; l != nil && l.passive != s.mustBePassiveLocked() {
		l.batches.sendResults()
		s.leadLocked(l.term)
	}
}

func (s *Replica) finishMirrorStepLocked() {
	if s.streams != nil {
		s.streams.ForgetDeletions()
	}
	switch s.effects.Mirror.Action {
	case queue.MirrorPrune: // a long round may follow, and replace the present messages
		if s.folder != nil {
			s.folder.StartNewFiles()
		}
	case queue.MirrorReclaim:
		select {
		case s.reclaimWanted <- struct{}{}:
		default:
		}
	}
	s.effects.Mirror.Appended = nil
	s.updateRoleLocked()
}

// ReclaimWanted signals that a standby needs the disk space of the messages that it has dropped.
func (s *Replica) ReclaimWanted() <-chan struct{} { return s.reclaimWanted }

// withActiveLeader is like withTerm, for any term.
func (s *Replica) withActiveLeader(f func(l *leader)) {
	s.withLeader(func(l *leader) {
		if !l.passive {
			f(l)
			l.dispatch()
		}
	})
}

func (s *Replica) storeMirroredLocked(fx *queue.MirrorEffects) {
	for _, id := range fx.Emptied {
		s.bodies.DropQueue(uint64(id))
	}
	for i := range fx.Appended {
		m := &fx.Appended[i]
		if queue.HasPriority(m.Flags, m.Priority) {
			s.prioritizedQueues[m.Queue] = true
		}
		s.bodies.Put(uint64(m.Queue), uint64(m.Seq), m.Flags, m.Priority, m.ExpiryMs, m.Content)
	}
}

func (l *leader) applyPassiveEffects(fx *queue.Effects) {
	l.statistics.countStored(fx.Mirror.Changed)
	l.statistics.countStored(fx.Deleted)
}

// admitPassive reports whether a passive group serves a request now. Otherwise it responds.
func (l *leader) admitPassive(a peer.Request, c conditions) bool {
	view := l.host.View()
	refusal := view.PassiveError()
	switch {
	case refusal == nil || !l.log.Lease():
		a.TryAgain()
	case c.isRead:
		return true
	case view.QueueByID(a.Queue) == nil:
		a.Fail(errQueueDeleted)
	default:
		a.Fail(mq.Errorf(mq.PreconditionFailed, "%s", refusal.Text))
	}
	return false
}

// serveMirror commits a step, and then responds.
func (l *leader) serveMirror(a peer.Request, m standby.Mirror) {
	l.lastToken++
	token := l.lastToken
	l.requests.add(0, mirrorRequest, request{Request: a, key: token})
	l.proposer.Add(proposer.Part{Ops: queue.AppendMirrorStep(nil, &m.Step), Own: true, Last: true, Applied: func() {
		l.requests.take(0, mirrorRequest, token)
		switch err := l.state.CheckMirrorStep(&m.Step); {
		case errors.Is(err, lineage.ErrDiverged):
			a.Fail(standby.ErrDiverged)
		case err != nil:
			a.Fail(err)
		case m.ListsWants:
			a.OK(standby.CallMirror, l.state.Wants(l.streams.Lacks))
		default:
			a.Done()
		}
	}})
}
