package transport

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/clustertest"
	"warren/cluster/rpc"
	"warren/internal/simtime"
)

func TestLimiterRate(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := &Limiter{BytesPerSecond: 1 << 20}
		begin := time.Now()
		for range 32 {
			if err := b.wait(t.Context(), 256<<10); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(begin); took < 7900*time.Millisecond || took > 8100*time.Millisecond {
			t.Errorf("8 MiB at 1 MiB a second took %s", took)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := b.wait(ctx, 10<<20); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRateExemptionIsTwiceReplicatedBytes(t *testing.T) {
	var replicated atomic.Uint64
	replicated.Store(5000) // before the transfer
	l := &rateExemption{replicatedBytes: &replicated, initialBytes: replicated.Load()}
	for i, step := range []struct {
		replicated uint64
		isExempt   bool
	}{{0, false}, {80, true}, {0, false}, {20, true}, {0, false}} {
		replicated.Add(step.replicated)
		if got := l.claim(100); got != step.isExempt {
			t.Errorf("step %d: exempt is %t", i, got)
		}
	}
}

// timeSnapshot returns how long a snapshot of 16 MiB takes, while the leader replicates writtenBytes a second. It needs a
// fake clock.
func timeSnapshot(t *testing.T, leaderRate, followerRate int64, writtenBytes int) time.Duration {
	f := newFakeFollower(t)
	l := newTransportWithPeer(t, func(q rpc.Request) { q.Respond(appendResponse(true), nil) })
	l.Group, l.Fetches = groupID, new(FetchCounters)
	l.Rate, f.tr.Rate = &Limiter{BytesPerSecond: leaderRate}, &Limiter{BytesPerSecond: followerRate}
	l.DialBulk = func(context.Context, string) (net.Conn, error) {
		near, far := bufferedPipe()
		f.serve(far)
		return near, nil
	}

	l.work.Go(func() {
		a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, Entries: entriesOf(writtenBytes / 16)}
		for await.For(l.ctx, time.Second/16) {
			l.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse))
		}
	})

	store := newLeaderStore(t)
	store.takeSnapshot(10, clustertest.Segment(1, 16<<20))
	q, data := store.request()
	defer data.Close()

	begin := time.Now()
	clustertest.Must(t, l.InstallSnapshot("", "b", q, new(raft.InstallSnapshotResponse), data))
	return time.Since(begin)
}

func TestSnapshotOutpacesWrites(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		if took := timeSnapshot(t, 1<<20, 1<<20, 2<<20); took > 4500*time.Millisecond {
			t.Errorf("the snapshot took %s, in which the group wrote more than half of its size", took)
		}
	})
}

func TestEachNodeLimitsSnapshotOfQuietGroup(t *testing.T) {
	for name, rates := range map[string][2]int64{"leader": {1 << 20, 1 << 30}, "follower": {1 << 30, 1 << 20}} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			if took := timeSnapshot(t, rates[0], rates[1], 1<<10); took < 15*time.Second {
				t.Errorf("16 MiB took %s, although the %s allows 1 MiB/s", took, name)
			}
		})
	}
}
