// Package crash distinguishes nodes that have crashed from nodes that are merely unreachable. It uses only
// the state of connections, not their content.
package crash

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/cluster/port"
)

const (
	probeTimeout = 300 * time.Millisecond
	// The first probeFastMax probes are frequent, because an exiting process closes its sockets one by one,
	// and may close its listener last.
	probeFastEvery = 10 * time.Millisecond
	probeFastMax   = 20
	probeSlowEvery = time.Second
)

// Detector detects crashed peers. A peer has crashed if its lifeline (see Lifelines) was closed by the exit
// of its process, its lane is down, and its port refuses connections, which shows that no new process is
// running. A peer that hangs or is unreachable has not crashed.
type Detector struct {
	log                *slog.Logger
	Name               func(id string) string // for the log
	Addrs              func(id string) []string
	Dial               func(ctx context.Context, addr string) (net.Conn, error)
	LaneUp             func(id string) bool
	LifelineEnded      func(id string) bool                 // reports whether the peer's exit closed its lifeline
	OnCrash            func(ctx context.Context, id string) // called once per crash, on its own goroutine
	refusesConnections func(ctx context.Context, id string) bool

	mu           sync.Mutex
	hasCrashed   map[string]bool
	downSince    map[string]time.Time     // when the lane went down
	reprobeChans map[string]chan struct{} // cap 1: the lane went down again
	closed       bool
	work         sync.WaitGroup
}

// NewDetector returns a Detector. The caller must set its function fields.
func NewDetector(log *slog.Logger) *Detector {
	m := &Detector{log: log, hasCrashed: map[string]bool{}, downSince: map[string]time.Time{}, reprobeChans: map[string]chan struct{}{}}
	m.refusesConnections = m.allAddrsRefuse
	return m
}

// HasCrashed reports whether a node's process has certainly exited.
func (d *Detector) HasCrashed(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hasCrashed[id]
}

// IsAbsent reports whether a node has crashed and has not restarted. Unlike HasCrashed, it probes the node,
// which may have restarted without having connected to this node.
func (d *Detector) IsAbsent(ctx context.Context, id string) bool {
	return d.HasCrashed(id) && d.refusesConnections(ctx, id)
}

// UnreachableFor returns how long the lane to a peer has been down, or 0 if it is up.
func (d *Detector) UnreachableFor(id string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if since, down := d.downSince[id]; down {
		return time.Since(since)
	}
	return 0
}

// MarkAlive clears the crashed and unreachable state of a peer.
func (d *Detector) MarkAlive(id string) {
	d.mu.Lock()
	delete(d.hasCrashed, id)
	delete(d.downSince, id)
	d.mu.Unlock()
}

// Watch probes a peer until its lane is up. If the peer is already watched, fast probing restarts, because
// the lane may have been up briefly and then ended in a crash.
func (d *Detector) Watch(ctx context.Context, id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return
	}
	// If the lane comes up concurrently, its MarkAlive call waits for the mutex and then clears downSince.
	if _, down := d.downSince[id]; !down && !d.LaneUp(id) {
		d.downSince[id] = time.Now()
	}
	if reprobe := d.reprobeChans[id]; reprobe != nil {
		await.Wake(reprobe)
		return
	}
	reprobe := make(chan struct{}, 1)
	d.reprobeChans[id] = reprobe
	d.work.Go(func() {
		d.probe(ctx, id, reprobe)
		for !d.endWatch(id, reprobe) {
			d.probe(ctx, id, reprobe)
		}
	})
}

// endWatch stops watching a peer, unless its lane has gone down again. It reports whether it stopped.
func (d *Detector) endWatch(id string, reprobe <-chan struct{}) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	select {
	case <-reprobe:
		return false
	default:
		delete(d.reprobeChans, id)
		return true
	}
}

func (d *Detector) probe(ctx context.Context, id string, reprobe <-chan struct{}) {
	for n := 0; !d.LaneUp(id); n++ {
		if d.LifelineEnded(id) && d.refusesConnections(ctx, id) {
			if d.markCrashed(id) {
				d.log.Warn("peer is down: its process has exited", "peer", id, "name", d.Name(id))
				d.work.Go(func() { d.OnCrash(ctx, id) })
			}
			n = probeFastMax
		}
		wait := probeFastEvery
		if n >= probeFastMax {
			wait = probeSlowEvery
		}
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-reprobe:
			n = -1
		case <-ctx.Done():
			t.Stop()
			return
		}
		t.Stop()
	}
}

// markCrashed marks a peer as crashed unless its lane is up again, and reports whether the state changed.
func (d *Detector) markCrashed(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hasCrashed[id] || d.LaneUp(id) {
		return false
	}
	d.hasCrashed[id] = true
	return true
}

// allAddrsRefuse reports whether every known address of a peer refuses connections.
func (d *Detector) allAddrsRefuse(ctx context.Context, id string) bool {
	addrs := d.Addrs(id)
	for _, addr := range addrs {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		c, err := d.Dial(ctx, addr)
		cancel()
		if err == nil {
			c.Close()
		}
		if !errors.Is(err, port.ErrRefused) {
			return false
		}
	}
	return len(addrs) > 0
}

// Close waits for all probes. They end with the context passed to Watch.
func (d *Detector) Close() {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.work.Wait()
}
