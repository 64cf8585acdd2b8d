package raftgroup

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// A commit notice, with which a leader announces its commit index, may arrive after the follower's log has
// changed.
func TestCommitNoticeRejectedOnLogMismatch(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, l := startMemCluster(t, 3, 3, true)
		c.mustPropose(l, "x")
		c.waitConverged(l)
		f := c.others(l)[0]
		last, term := f.group.LastIndex(), f.group.Term()
		tr := l.group.raft.Load().transport.(*memTransport)
		for _, a := range []raft.AppendEntriesRequest{
			{Term: term, PrevLogEntry: last, PrevLogTerm: term + 1, LeaderCommitIndex: last},
			{Term: term, PrevLogEntry: last + 1, PrevLogTerm: term, LeaderCommitIndex: last + 1},
			{Term: term - 1, PrevLogEntry: last, PrevLogTerm: term, LeaderCommitIndex: last},
		} {
			if ok, err := tr.sendNotice(f.id, &a); ok || err != nil {
				t.Errorf("notice accepted: %+v, %v", a, err)
			}
		}
		a := raft.AppendEntriesRequest{Term: term, PrevLogEntry: last, PrevLogTerm: term, LeaderCommitIndex: last}
		if ok, err := tr.sendNotice(f.id, &a); !ok || err != nil {
			t.Errorf("matching notice rejected: %v", err)
		}
	})
}

func TestNewLeaderAnnouncesCommit(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _ := newStoppedCluster(t)
		defer c.stop()
		c.start()
		l := c.leader()
		begin := time.Now()
		for _, n := range c.others(l) {
			c.eventually("the follower has the commit index", func() bool { return n.group.CommitIndex() == l.group.CommitIndex() })
		}
		if took := time.Since(begin); took > 100*time.Millisecond {
			t.Errorf("the followers learned the commit index after %s", took)
		}
	})
}
