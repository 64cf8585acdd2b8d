// Package hungdisk decides what a node does while a write to its Raft logs does not return. It gives way to nodes whose
// disks work. If there are too few of them, as during a pause of shared storage, it waits (ADR 106).
//
// An idle node does not know the state of its disk, so the stalled node asks each peer to sync a file. Nothing is sent
// or written while no write is stalled. A wrong decision can cost an election or a restart, but no confirmed message.
package hungdisk

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"warren/cluster/await"
	"warren/node/peers"
	"warren/storage/raftlog"
	"warren/storage/vfs"
)

const (
	// giveWayAfter is how long a write may wait before the node lets others take over its groups. Their election
	// follows 1.4 s later, unless the write has returned by then.
	giveWayAfter = 2 * time.Second

	// exitAfter is how long a write must wait, and how long the other disks must work meanwhile, before the node exits.
	// The pauses of shared storage may begin and end this far apart on different nodes.
	exitAfter = 10 * time.Second

	judgeInterval = 50 * time.Millisecond
)

// Replica is this node's replica of a Raft group.
type Replica struct {
	Voters []string
	// Withhold is raftgroup.Group.Withhold.
	Withhold func(bool)
}

// Sources are the parts of a node that a Guard uses.
type Sources struct {
	Peers    peers.Transport
	Stalls   Stalls
	Replicas func() []Replica // must not wait for the disk
	Files    vfs.FS
	DataDir  string
	Exit     func(error)
}

// Stalls is implemented by *raftlog.Stalls.
type Stalls interface {
	Began() <-chan struct{}
	Longest() time.Duration
}

// Guard watches this node's disk, and probes it for other nodes. It is safe for concurrent use.
type Guard struct {
	sources Sources
	log     *slog.Logger
	prober  *prober

	lastStall atomic.Pointer[time.Time] // when this node or a peer last had a stalled write; nil if never
}

// New returns a Guard, and registers its handler. The cluster must not have started yet.
func New(sources Sources, log *slog.Logger) *Guard {
	g := &Guard{sources: sources, log: log, prober: newProber(sources.Files, sources.DataDir)}
	probeCall.Handle(sources.Peers, func(context.Context, string, struct{}) (diskState, error) {
		g.recordStall() // only a stalled node asks
		if g.IsStalled() {
			return diskStalled, nil
		}
		return g.prober.probe(), nil
	})
	return g
}

// StalledFor returns for how long the oldest stalled write, to a log or of a probe, has waited, or 0 if there is none.
func (g *Guard) StalledFor() time.Duration {
	return max(g.sources.Stalls.Longest(), g.prober.stalledFor())
}

// IsStalled reports whether a write is waiting for this node's disk.
func (g *Guard) IsStalled() bool { return g.StalledFor() > 0 }

// SawStallWithin reports whether this node or a peer has had a stalled write within the given time.
func (g *Guard) SawStallWithin(d time.Duration) bool {
	last := g.lastStall.Load()
	return last != nil && time.Since(*last) <= d
}

func (g *Guard) recordStall() { g.lastStall.Store(new(time.Now())) }

// Run handles each stall until ctx is done.
func (g *Guard) Run(ctx context.Context) {
	for {
		select {
		case <-g.sources.Stalls.Began():
			g.handleStall(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// handleStall returns when no write is stalled any more. It logs only then, because the log may be on the same disk.
func (g *Guard) handleStall(ctx context.Context) {
	disks := newSurvey(ctx, g.sources.Peers)
	defer disks.close()

	// Longest hardly advances on a node that is short of CPU time. That must delay an exit, but not a new leader.
	since := time.Now().Add(-g.sources.Stalls.Longest())
	gaveWay := false
	for ctx.Err() == nil {
		waited := g.sources.Stalls.Longest()
		if waited == 0 {
			break
		}
		g.recordStall()

		disks.addConnectedPeers()
		replicas := g.sources.Replicas()
		for _, r := range replicas {
			givesWay := time.Since(since) >= giveWayAfter && isMajority(r.Voters, disks.mayWork)
			r.Withhold(givesWay)
			gaveWay = gaveWay || givesWay
		}

		if waited >= exitAfter && isDispensable(replicas, disks) {
			g.sources.Exit(fmt.Errorf("%s: %w for %s, while those of the other nodes work", g.sources.DataDir, raftlog.ErrHung, waited))
			break
		}
		await.For(ctx, judgeInterval)
	}

	for _, r := range g.sources.Replicas() {
		r.Withhold(false)
	}
	if lasted := time.Since(since); lasted >= giveWayAfter {
		g.log.Warn("a write to the disk was stalled", "for", lasted.Round(time.Millisecond), "gave_way", gaveWay)
	}
}

// isDispensable reports whether each of this node's groups has had a majority of working disks for a period. Any other
// group needs this node as soon as its disk responds, and an exit would only add the loss of the transient queues.
func isDispensable(replicas []Replica, disks *survey) bool {
	hasWorked := func(id string) bool { return disks.workedFor(id) >= exitAfter }
	for _, r := range replicas {
		if !isMajority(r.Voters, hasWorked) {
			return false
		}
	}
	return len(replicas) > 0
}

// isMajority reports whether counts is true for most voters.
func isMajority(voters []string, counts func(id string) bool) bool {
	count := 0
	for _, id := range voters {
		if counts(id) {
			count++
		}
	}
	return count > len(voters)/2
}
