package transport

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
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
	for i, step := range []struct{ replicated, sent, charged int }{{0, 100, 100}, {80, 100, 0}, {0, 100, 40}, {0, 100, 100}} {
		replicated.Add(uint64(step.replicated))
		if got := l.chargeableBytes(step.sent); got != step.charged {
			t.Errorf("step %d: charged %d bytes, want %d", i, got, step.charged)
		}
	}
}

// busyLeader sends snapshots of 4 MiB at a limit of 1 MiB/s, while its group writes 2 MiB/s. It needs a fake clock.
type busyLeader struct {
	*Transport
	store     *leaderStore
	snapshots int
}

func newBusyLeader(t *testing.T, f *fakeFollower) *busyLeader {
	l := &busyLeader{store: newLeaderStore(t)}
	l.Transport = newTransportWithPeer(t, func(q rpc.Request) { q.Respond(appendResponse(true), nil) })
	l.Group, l.Fetches = groupID, new(FetchCounters)
	l.Rate, f.tr.Rate = &Limiter{BytesPerSecond: 1 << 20}, &Limiter{BytesPerSecond: 1 << 20}
	l.DialBulk = func(context.Context, string) (net.Conn, error) {
		near, far := bufferedPipe()
		f.serve(far)
		return near, nil
	}

	l.work.Go(func() {
		a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, Entries: entriesOf(128 << 10)}
		for await.For(l.ctx, time.Second/16) {
			l.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse))
		}
	})
	return l
}

func (l *busyLeader) timeSnapshot(t *testing.T) time.Duration {
	l.snapshots++
	l.store.takeSnapshot(uint64(10*l.snapshots), clustertest.Segment(l.snapshots, 4<<20))
	q, data := l.store.request()
	defer data.Close()

	begin := time.Now()
	if err := l.InstallSnapshot("", "b", q, new(raft.InstallSnapshotResponse), data); err != nil {
		t.Fatal(err)
	}
	return time.Since(begin)
}

func TestSecondSnapshotOutpacesWrites(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newBusyLeader(t, newFakeFollower(t))
		l.timeSnapshot(t)
		if took := l.timeSnapshot(t); took >= 2*time.Second {
			t.Errorf("the second snapshot took %s, in which the group wrote more than its size", took)
		}
	})
}

func TestSnapshotIsLimitedOnceFollowerHasCaughtUp(t *testing.T) {
	for name, catchUp := range map[string]func(*fakeFollower){
		"it stores an entry":  func(f *fakeFollower) { f.tr.Inject(requestAfter(10)) },
		"it needs no entries": func(*fakeFollower) { clustertest.Pause(nextSnapshotDelayMax) },
	} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			f := newFakeFollower(t)
			l := newBusyLeader(t, f)
			l.timeSnapshot(t)
			catchUp(f)
			synctest.Wait()
			if took := l.timeSnapshot(t); took < 3*time.Second {
				t.Errorf("%s: 4 MiB at 1 MiB/s took %s", name, took)
			}
		})
	}
}
