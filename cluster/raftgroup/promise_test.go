package raftgroup

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
)

// followerPromise returns the VotePromise of a follower that has just had contact with its leader, and
// therefore must not vote for another node yet.
func followerPromise(t *testing.T) (p *transport.VotePromise, leader string, term uint64) {
	c, l, others := newSlowTimerCluster(t)
	t.Cleanup(c.stop)
	_, term, _ = l.group.Leader()
	p = others[0].group.raft.Load().transport.Promise()
	c.net.isolate(l.id, true)
	c.net.isolate(others[1].id, true)
	p.RecordLeader(l.id, term)
	return p, l.id, term
}

func TestPromiseRejectsOtherCandidates(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p, leader, term := followerPromise(t)
		isRejected := func(id string, transfer bool) (rejected bool) {
			v := &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte(id)}, Term: term + 1, LeadershipTransfer: transfer}
			_, rejected = p.Enforce(v, raft.RPCHeader{})
			if !rejected && !v.LeadershipTransfer {
				t.Errorf("the request of %s lacks the transfer flag, so Raft may still follow %s", id, leader)
			}
			return rejected
		}
		for _, c := range []struct {
			name         string
			id           string
			transfer     bool
			wantRejected bool
		}{
			{"another candidate", "x", false, true},
			{"target of a leadership transfer", "x", true, false},
			{"the leader itself", leader, false, false},
		} {
			if got := isRejected(c.id, c.transfer); got != c.wantRejected {
				t.Errorf("%s: rejected = %v", c.name, got)
			}
		}
		clustertest.Pause(p.Duration() - time.Millisecond)
		if !isRejected("x", false) {
			t.Error("vote allowed while the leader may have a lease")
		}
		clustertest.Pause(time.Millisecond)
		if isRejected("x", false) {
			t.Error("vote rejected after the leader's lease expired")
		}
	})
}

func TestNoPromiseToStaleLeader(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p, leader, term := followerPromise(t)
		clustertest.Pause(p.Duration())
		p.RecordLeader(leader, term-1)
		if remaining := p.Remaining("x"); remaining > 0 {
			t.Errorf("Remaining = %s, want 0", remaining)
		}
	})
}
