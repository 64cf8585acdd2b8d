package cluster

import (
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
)

// The vote promise of a previous process is timed from when this process locked the data directory, because
// the previous process had exited by then.
func TestPriorPromiseStartsAtEndOfLastRun(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		const gid, openDelay = 7, 300 * time.Millisecond
		groups := groupTable{transports: map[uint64]*transport.Transport{}, hasRun: map[uint64]bool{}}
		lockedAt := time.Now()
		clustertest.Pause(openDelay)
		newPromise := func(gid uint64, lockedAt time.Time) *transport.VotePromise {
			endedAt, _ := groups.lastRun(gid, lockedAt)
			return transport.NewVotePromise(time.Second, endedAt, (func(string) bool { return false }))
		}
		p := newPromise(gid, lockedAt)
		if remaining := p.Remaining("x"); remaining != p.Duration()-openDelay {
			t.Errorf("after another process: remaining = %s, want %s", remaining, p.Duration()-openDelay)
		}
		groups.register(&transport.Transport{Options: transport.Options{Group: gid}})
		clustertest.Pause(time.Second)
		p = newPromise(gid, lockedAt)
		if remaining := p.Remaining("x"); remaining != p.Duration() {
			t.Errorf("after a run in this process: remaining = %s, want %s", remaining, p.Duration())
		}
		if remaining := newPromise(gid+1, time.Time{}).Remaining("x"); remaining != 0 {
			t.Errorf("new replica: remaining = %s, want 0", remaining)
		}
	})
}
