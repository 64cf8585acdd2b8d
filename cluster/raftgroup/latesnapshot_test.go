package raftgroup

import (
	"io"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// slowSnapshotMachine is a journal whose snapshots are written only when finish is closed.
type slowSnapshotMachine struct {
	*journal
	writeStarted chan<- struct{}
	finish       <-chan struct{}
}

type slowSnapshot struct {
	Snapshot
	machine slowSnapshotMachine
}

func (m slowSnapshotMachine) Snapshot() (Snapshot, error) {
	s, err := m.journal.Snapshot()
	return slowSnapshot{s, m}, err
}

func (s slowSnapshot) WriteTo(w io.Writer) (int64, error) {
	s.machine.writeStarted <- struct{}{}
	<-s.machine.finish
	return s.Snapshot.WriteTo(w)
}

// A leader that has lost a follower's responses sends a snapshot that is older than the follower's log.
func TestStaleSnapshotDoesNotUndoMembershipChange(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		writeStarted, finish := make(chan struct{}), make(chan struct{})
		c := newMemCluster(t, 4, 4, false)
		c.wrapMachine = func(n *memNode) Machine { return slowSnapshotMachine{n.machine, writeStarted, finish} }
		c.start()
		defer c.stop()
		leader := c.leader()
		rest := c.others(leader)
		muted, removed, third := rest[0], rest[1], rest[2]
		c.mustPropose(leader, "acknowledged")
		c.waitConverged(leader)

		c.net.mutedID.Store(muted.id)
		c.mustProposeMany(leader, "in the snapshot ", 2)
		snapshotErr := make(chan error)
		go func() { snapshotErr <- leader.group.Snapshot(t.Context()) }()
		<-writeStarted
		clustertest.Must(t, leader.group.RemoveServer(t.Context(), removed.id, 0))
		c.close(removed)
		c.eventually("the muted follower to receive the removal", func() bool { return muted.group.LastIndex() == leader.group.LastIndex() })
		c.mustProposeMany(leader, "more than the log keeps ", 2*trailingEntries)
		close(finish)
		clustertest.Must(t, <-snapshotErr)
		clustertest.Pause(time.Minute) // lets the request that was built before the compaction fail
		c.net.mutedID.Store("")
		c.waitConverged(leader)

		c.net.isolate(third.id, true)
		c.mustPropose(leader, "on two replicas") // makes the muted follower the only electable replica
		c.net.isolate(leader.id, true)
		c.net.isolate(third.id, false)
		c.mustPropose(c.leader(muted), "after failover")
	})
}

// Raft treats the snapshot that finished last as its newest. If that were the older, local snapshot, Raft
// could not find the term of the entry that precedes its log.
func TestConcurrentLocalAndInstalledSnapshots(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, leader := startMemCluster(t, 3, 3, false)
		lagging, third := c.others(leader)[0], c.others(leader)[1]
		writeStarted, finish := make(chan struct{}), make(chan struct{})
		c.wrapMachine = func(n *memNode) Machine { return slowSnapshotMachine{n.machine, writeStarted, finish} }
		c.close(lagging)
		clustertest.Must(t, c.open(lagging))
		c.mustPropose(leader, "in its own snapshot")
		c.waitConverged(leader)
		snapshotErr := make(chan error)
		go func() { snapshotErr <- lagging.group.Snapshot(t.Context()) }()
		<-writeStarted
		c.net.isolate(lagging.id, true)
		c.mustProposeMany(leader, "more than the log keeps ", 2*trailingEntries)
		clustertest.Must(t, leader.group.Snapshot(t.Context()))
		clustertest.Pause(time.Minute) // lets the request that was built before the compaction fail
		c.net.isolate(lagging.id, false)
		clustertest.Pause(time.Minute) // the leader sends its snapshot
		close(finish)
		clustertest.Must(t, <-snapshotErr)
		c.waitConverged(leader)
		if got, want := lagging.group.LastIndex(), leader.group.LastIndex(); got != want { // with a wrong index, this node as leader would resend its snapshot forever
			t.Fatalf("LastIndex = %d, want %d", got, want)
		}

		c.net.isolate(third.id, true)
		c.mustPropose(leader, "on two replicas") // makes the lagging follower the only electable replica
		c.net.isolate(leader.id, true)
		c.net.isolate(third.id, false)
		c.mustPropose(c.leader(lagging), "after failover")
	})
}
