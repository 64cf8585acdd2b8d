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
	clustertest.Bubble(t, func(t *testing.T) {
		const gid, opening = 7, 300 * time.Millisecond
		groups := groupTable{transports: map[uint64]*transport.Transport{}, hasRun: map[uint64]bool{}}
		locked := time.Now()
		clustertest.Pause(opening)
		newPromise := func(gid uint64, locked time.Time) *transport.VotePromise {
			ended, _ := groups.lastRun(gid, locked)
			return transport.NewVotePromise(time.Second, ended, (func(string) bool { return false }))
		}
		p := newPromise(gid, locked)
		if left := p.Remaining("x"); left != p.Duration()-opening {
			t.Errorf("after another process: remaining = %s, want %s", left, p.Duration()-opening)
		}
		groups.register(&transport.Transport{Options: transport.Options{Group: gid}})
		clustertest.Pause(time.Second)
		p = newPromise(gid, locked)
		if left := p.Remaining("x"); left != p.Duration() {
			t.Errorf("after a run in this process: remaining = %s, want %s", left, p.Duration())
		}
		if left := newPromise(gid+1, time.Time{}).Remaining("x"); left != 0 {
			t.Errorf("new replica: remaining = %s, want 0", left)
		}
	})
}

// Once the level is recorded, an older build cannot start on this data directory.
func TestShortLeasesRequireRecordedLevel(t *testing.T) {
	n := startThree(t, func(c *Config) { c.ShortLeases = 8 })[0]
	for _, c := range []struct {
		level int
		short bool
	}{{7, false}, {8, true}} {
		clustertest.Must(t, n.RecordLevel(c.level))
		if got := n.usesShortLeases(); got != c.short {
			t.Errorf("at level %d: %v", c.level, got)
		}
	}
}
