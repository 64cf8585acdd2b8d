package shard

import (
	"context"
	"time"

	"warren/broker/metadata/restart"
	"warren/broker/peer"
	"warren/fsm/dependency"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// A follower receives each group's entries separately, so a copy of its disk can have an effect without its cause.
// The entry of a step that relies on another group's entry therefore records that dependency. For a handover, each
// replica then stores the two in order (cluster/raftgroup/causes.go), so no leader waits for a slow one. The rare steps
// that involve the metadata wait until the responsive replicas have their cause. Package broker/metadata/restart checks
// the records.
//
// All this only delays writes, as a slow disk would. Nothing but the consistency of restored disks relies on it.

// storedTimeout is how long a step waits for the leader of another group. It covers a failover.
const storedTimeout = 2 * time.Second

// dependencies records the entries of other groups on which the group relies.
type dependencies struct {
	featureBase
	ctx    context.Context // ends with the term
	cancel context.CancelFunc
	wanted dependency.Set
	// viewIndex identifies the View from which wanted.Recovery was read. The View itself would keep deleted objects in
	// memory while the group is idle.
	viewIndex uint64
}

func newDependencies() *dependencies {
	ctx, cancel := context.WithCancel(context.Background())
	return &dependencies{ctx: ctx, cancel: cancel}
}

func (d *dependencies) stop() { d.cancel() }

// isEnabled needs no lock.
func (d *dependencies) isEnabled() bool { return d.diskLog != nil }

// appendUnrecorded begins an entry. Each entry repeats the records until one is applied, because the log may
// reject an entry and accept a later one. The same holds for the operation that starts the turns of handovers and the
// counting of removals, in a new group or one of an older build. It precedes all that this leader decides.
func (d *dependencies) appendUnrecorded(dst []byte) []byte {
	if !d.state.KeepsTurns() {
		dst = queue.AppendKeepTurns(dst)
	}
	if !d.isEnabled() {
		return dst
	}

	v := d.host.View()
	if v.Index() != d.viewIndex {
		d.viewIndex, d.wanted.Recovery = v.Index(), v.LastRecovery()
	}
	return d.state.AppendDependencies(dst, &d.wanted)
}

func (d *dependencies) receiveNeeds(_ peer.Request, set dependency.Set) {
	if !d.l.passive {
		d.wanted.Add(set.Needs...)
	}
}

func (d *dependencies) serveStored(a peer.Request, query peer.StoredQuery) {
	if d.diskLog == nil {
		a.OK(peer.CallStored, peer.Stored{})
		return
	}

	d.receiveNeeds(a, query.Cause)
	stored := peer.Stored{Position: d.state.Position()}
	if query.AtOnce {
		stored.Term, stored.Index = d.l.term, d.diskLog.ExpediteCommitted()
		a.OK(peer.CallStored, stored)
		return
	}

	go func() { // ends with the brief wait
		if d.diskLog.AwaitStored() {
			a.OK(peer.CallStored, stored)
		} else {
			a.NotLeader()
		}
	}()
}

// asCause returns what another group records if it relies on the entries that this one has applied.
func (d *dependencies) asCause() []dependency.Need {
	return []dependency.Need{
		{Group: d.group, Position: d.state.Position()},
		dependency.LogNeed(d.group, d.l.term, d.diskLog.ExpediteCommitted()),
	}
}

// placementIndex returns an index of this cluster's metadata from which on a queue is in its present group. The
// indexes in a record that a standby has copied are those of its primary.
func placementIndex(v *meta.View, rec *meta.Queue) uint64 {
	return max(rec.ExistsSince(), rec.Arrived, v.Site().Fence)
}

// awaitMetadata waits until the responsive nodes have a metadata entry. It runs without the lock.
func (d *dependencies) awaitMetadata(index uint64) dependency.Need {
	ctx, cancel := context.WithTimeout(d.ctx, storedTimeout)
	defer cancel()
	_ = d.host.AwaitLoggedVisible(ctx, index) // after a timeout, the record still reveals a loss
	return dependency.Need{Group: mq.MetadataGroup, Position: dependency.Position{Count: index}}
}

// proposeAfterMove proposes operations that rely on a queue's move. They must be safe at any later time.
func (d *dependencies) proposeAfterMove(v *meta.View, rec *meta.Queue, ops []byte) {
	if !d.isEnabled() {
		d.l.proposer.Propose(ops)
		return
	}
	go func() { // ends after storedTimeout
		need := d.awaitMetadata(placementIndex(v, rec))
		d.l.ifLeading(func() {
			d.wanted.Add(need)
			d.l.proposer.Propose(ops)
		})
	}()
}

// leadIfCheckedLocked starts the leader of heldTerm, unless the group may not match the others. A group that records
// no dependencies cannot be checked.
func (s *Replica) leadIfCheckedLocked() {
	if s.heldTerm != 0 && (s.state.Position().Count == 0 || s.host.IsChecked(s.group)) {
		s.leadLocked(s.heldTerm)
	}
}

// Checked must be called when Host.IsChecked has changed.
func (s *Replica) Checked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leadIfCheckedLocked()
}

// DependencyReport returns the group's report, if this node certainly leads the log.
func (s *Replica) DependencyReport() (_ restart.GroupReport, leads bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isElected := s.leader != nil || s.heldTerm != 0
	if !isElected || s.diskLog == nil || !s.log.Lease() {
		return restart.GroupReport{}, false
	}
	return restart.GroupReport{Group: s.group, Report: s.state.DependencyReport()}, true
}
