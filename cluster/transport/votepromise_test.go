package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// noPromise returns the VotePromise of a voter that has seen no leader.
func noPromise() *VotePromise {
	return NewVotePromise(time.Second, time.Time{}, noneExited)
}

func noneExited(string) bool { return false }

func TestTransferFlagRequiresRecentTimeoutNow(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := noPromise()
		v := raft.RequestVoteRequest{Term: 2, LeadershipTransfer: true} // as Raft sets it after any TimeoutNow
		if p.OutgoingRequest(v).LeadershipTransfer {
			t.Error("flag set without TimeoutNow")
		}
		clustertest.Pause(time.Second)
		p.Observe("leader", &raft.TimeoutNowRequest{})
		if !p.OutgoingRequest(v).LeadershipTransfer {
			t.Error("flag not set after TimeoutNow")
		}
		clustertest.Pause(transferClaimMax)
		if p.OutgoingRequest(v).LeadershipTransfer {
			t.Error("flag still set when the leader may have its lease again")
		}
	})
}

// An early leader is a node that sends AppendEntries before this node's Raft has started. It normally gets a
// vote promise, because Raft will respond and its lease may depend on that. If it has exited, it needs none.
func TestNoPromiseToExitedEarlyLeader(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := NewVotePromise(time.Second, time.Time{}, func(id string) bool { return id == "crashed" })
		p.Observe("crashed", &raft.AppendEntriesRequest{Term: 1})
		if remaining := p.Remaining("x"); remaining != 0 {
			t.Errorf("Remaining = %s, want 0", remaining)
		}
		p.Observe("alive", &raft.AppendEntriesRequest{Term: 2})
		p.Observe("crashed", &raft.AppendEntriesRequest{Term: 1})
		if remaining := p.Remaining("x"); remaining != p.Duration() {
			t.Errorf("Remaining = %s with one live leader, want the full duration", remaining)
		}
	})
}

// Once started, Raft follows the early leader, and refuses other nodes' pre-vote requests until its own timer
// expires. Enforce must bypass that check if the early leader has exited.
func TestPreVoteBypassesExitedEarlyLeader(t *testing.T) {
	p := NewVotePromise(time.Second, time.Time{}, func(id string) bool { return id == "crashed" })
	p.Observe("crashed", &raft.AppendEntriesRequest{Term: 1})
	v := &raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte("x"), Addr: []byte("x")}, Term: 2}
	if _, handled := p.Enforce(v, raft.RPCHeader{}); handled || string(v.Addr) != "crashed" {
		t.Errorf("handled = %t, Addr = %q, want false and the early leader", handled, v.Addr)
	}
}

func TestEarlyRequestCreatesPromise(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := noPromise()
		clustertest.Pause(time.Second)
		p.Observe("leader", &raft.AppendEntriesRequest{Term: 1})
		if remaining := p.Remaining("x"); remaining != p.Duration() {
			t.Errorf("Remaining = %s, want %s", remaining, p.Duration())
		}
		clustertest.Pause(p.Duration())
		if remaining := p.Remaining("x"); remaining != 0 {
			t.Errorf("Remaining = %s, want 0", remaining)
		}
	})
}

func TestPromiseOutlastsTheLease(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := noPromise()
		clustertest.Pause(time.Second)
		p.Observe("leader", &raft.AppendEntriesRequest{Term: 1})
		if remaining, lease := p.Remaining("x"), FractionOf(time.Second, LeaseFraction); remaining <= lease {
			t.Errorf("leases last %s, and the promise lasts %s", lease, remaining)
		}
	})
}
