package raftgroup

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// No peer reports a resumption here, as after a restart of the restored nodes.
func TestOnlyCopyIsKnownAfterARestart(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _, l := startBodyCluster(t, 3)
		c.mustPropose(l, "confirmed")
		c.waitConverged(l)
		full := c.others(l)[0]
		for _, n := range c.others(full) {
			c.close(n)
		}
		g := full.group
		g.env.SaveCopy = func(*Group) (string, error) { return "", clustertest.Err }
		mark := g.committed.get()
		term := mark.term + skippedTerms
		request := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: mark.index, PrevLogTerm: term}
		if g.checkHistory(g.raft.Load(), request, time.Time{}) == nil {
			t.Fatal("the conflict was not found")
		}
		c.close(full)
		clustertest.Must(t, c.open(full))
		if !full.group.IsAhead() {
			t.Error("the only copy may be replaced")
		}
	})
}
