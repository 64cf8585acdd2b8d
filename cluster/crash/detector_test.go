package crash

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"warren/cluster/await"
	"warren/cluster/clustertest"
)

// watchedPeer is a Detector with one simulated peer.
type watchedPeer struct {
	*Detector
	laneUp, refusesDials, processAlive atomic.Bool
	crashes                            chan time.Time
}

func newWatchedPeer() *watchedPeer {
	p := &watchedPeer{Detector: NewDetector(slog.New(slog.DiscardHandler)), crashes: make(chan time.Time, 10)}
	p.Name = func(string) string { return "node2" }
	p.LaneUp = func(string) bool { return p.laneUp.Load() }
	p.LifelineEnded = func(string) bool { return !p.processAlive.Load() }
	p.refusesConnections = func(context.Context, string) bool { return p.refusesDials.Load() }
	p.OnCrash = func(context.Context, string) { p.crashes <- time.Now() }
	return p
}

func (p *watchedPeer) awaitCrash(t *testing.T) time.Time {
	t.Helper()
	select {
	case at := <-p.crashes:
		return at
	case <-time.After(clustertest.Timeout):
		t.Fatal("the crash was not detected")
		return time.Time{}
	}
}

func TestWatchRestartsFastProbing(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := newWatchedPeer()
		defer p.Close()
		defer cancel()
		p.refusesDials.Store(true)
		p.Watch(ctx, "peer")
		p.awaitCrash(t)
		await.For(ctx, probeSlowEvery/2) // the next probe is not due yet
		p.laneUp.Store(true)
		p.MarkAlive("peer")
		p.laneUp.Store(false)
		p.refusesDials.Store(false) // the exiting process closes its port last
		p.Watch(ctx, "peer")
		await.For(ctx, 3*probeFastEvery+1)
		p.refusesDials.Store(true)
		portClosedAt := time.Now()
		if took := p.awaitCrash(t).Sub(portClosedAt); took > probeFastEvery {
			t.Errorf("detected after %s, want within the fast probe interval", took)
		}
	})
}

func TestLaneDownWhileWatchEnds(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := newWatchedPeer()
		defer p.Close()
		defer cancel()
		p.refusesDials.Store(true)
		var calls atomic.Int32
		p.LaneUp = func(string) bool {
			n := calls.Add(1)
			if n == 2 { // the watch has begun
				p.Watch(ctx, "peer") // the lane was up, and is down again
			}
			return n <= 2
		}
		p.Watch(ctx, "peer")
		p.awaitCrash(t)
	})
}

// A firewall, or a Kubernetes service without ready endpoints, refuses connections to a live process.
func TestRefusingLivePeerNotCrashed(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := newWatchedPeer()
		defer p.Close()
		defer cancel()
		p.refusesDials.Store(true)
		p.processAlive.Store(true)
		p.Watch(ctx, "peer")
		await.For(ctx, time.Minute)
		if p.HasCrashed("peer") || len(p.crashes) > 0 {
			t.Error("a live peer was reported as crashed")
		}
		p.processAlive.Store(false)
		p.Watch(ctx, "peer") // as the end of its lifeline does
		p.awaitCrash(t)
	})
}

// Watch must not miss a lane that comes up concurrently.
func TestLaneUpDuringWatchClearsUnreachable(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := newWatchedPeer()
		defer p.Close()
		p.processAlive.Store(true)
		marked := make(chan struct{})
		p.LaneUp = func(string) bool {
			if p.laneUp.Swap(true) {
				return true
			}
			markAlive := func() { p.MarkAlive("peer"); close(marked) }
			if p.mu.TryLock() { // the lock does not delay MarkAlive
				p.mu.Unlock()
				markAlive()
			} else {
				go markAlive()
			}
			return false
		}
		p.Watch(t.Context(), "peer")
		<-marked
		clustertest.Pause(time.Minute)
		if s := p.UnreachableFor("peer"); s > 0 {
			t.Errorf("UnreachableFor = %s with the lane up, want 0", s)
		}
	})
}

func TestCrashLogIncludesPeerName(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	p, log := newWatchedPeer(), new(clustertest.LogBuffer)
	defer p.Close()
	defer cancel()
	p.log = slog.New(slog.NewTextHandler(log, nil))
	p.refusesDials.Store(true)
	p.Watch(ctx, "id2")
	p.awaitCrash(t)
	if !log.Has("peer=id2 name=node2") {
		t.Errorf("logged: %s", log)
	}
}
