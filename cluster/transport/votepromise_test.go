package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// noPromise is that of a voter that has heard of nobody.
func noPromise() *VotePromise {
	return NewVotePromise(time.Second, time.Time{}, noneExited)
}

func noneExited(string) bool { return false }

func TestTransferFlagRequiresRecentTimeoutNow(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		p := noPromise()
		v := raft.RequestVoteRequest{Term: 2, LeadershipTransfer: true} // as Raft has it of each election that it was told to begin
		if p.Request(v).LeadershipTransfer {
			t.Error("nobody has told it")
		}
		clustertest.Pause(time.Second)
		p.Hear("leader", &raft.TimeoutNowRequest{})
		if !p.Request(v).LeadershipTransfer {
			t.Error("a leader has told it")
		}
		clustertest.Pause(transferClaimMax)
		if p.Request(v).LeadershipTransfer {
			t.Error("the leader may have its lease again")
		}
	})
}

// Raft answers it as soon as it runs, and a lease may be made of that.
func TestNoPromiseToExitedEarlyLeader(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		p := NewVotePromise(time.Second, time.Time{}, func(id string) bool { return id == "crashed" })
		p.Hear("crashed", &raft.AppendEntriesRequest{Term: 1})
		if left := p.Left("x"); left != 0 {
			t.Errorf("held back for %s", left)
		}
		p.Hear("alive", &raft.AppendEntriesRequest{Term: 2})
		p.Hear("crashed", &raft.AppendEntriesRequest{Term: 1})
		if left := p.Left("x"); left != p.Lasts() {
			t.Errorf("of two one lives, and the vote is held back for %s", left)
		}
	})
}

// Raft follows that node, and refuses the pre-vote requests of all others until its own timer ends.
func TestPreVoteBypassesExitedEarlyLeader(t *testing.T) {
	p := NewVotePromise(time.Second, time.Time{}, func(id string) bool { return id == "crashed" })
	p.Hear("crashed", &raft.AppendEntriesRequest{Term: 1})
	v := &raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte("x"), Addr: []byte("x")}, Term: 2}
	if _, handled := p.Keep(v, raft.RPCHeader{}); handled || string(v.Addr) != "crashed" {
		t.Errorf("refused: %t; Raft is asked in the name of %q", handled, v.Addr)
	}
}

func TestEarlyRequestCreatesPromise(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		p := noPromise()
		clustertest.Pause(time.Second)
		p.Hear("leader", &raft.AppendEntriesRequest{Term: 1})
		if left := p.Left("x"); left != p.Lasts() {
			t.Errorf("held back for %s, want %s", left, p.Lasts())
		}
		clustertest.Pause(p.Lasts())
		if left := p.Left("x"); left != 0 {
			t.Errorf("held back for %s more", left)
		}
	})
}

// Leaders of older builds have longer leases.
func TestPromiseLongerWithOlderBuilds(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		short := false
		p := noPromise()
		p.ShortLeases = func() bool { return short }
		clustertest.Pause(time.Second)
		p.Hear("leader", &raft.AppendEntriesRequest{Term: 1})
		const oldLease = 750 * time.Millisecond // of a heartbeat timeout of a second
		if left := p.Left("x"); left <= oldLease {
			t.Errorf("an older leader may have a lease for %s, and the vote is kept for %s", oldLease, left)
		}
		short = true
		if left, lease := p.Left("x"), Share(time.Second, LeaseShare); left <= lease || left >= oldLease {
			t.Errorf("leases last %s, and the vote is kept for %s", lease, left)
		}
	})
}
