package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/transport"
)

// SnapshotBytes is the log growth that triggers a snapshot, once the replicas have taken their turns. Files that the
// Machine linked into the last snapshot are not written again.
const SnapshotBytes = 256 << 20

const (
	// A snapshot is also taken every snapshotEvery, if there are at least snapshotEntriesMin new entries.
	snapshotEvery      = 10 * time.Minute
	snapshotEntriesMin = 1000
	// snapshotRetryMin is the delay after a failed snapshot. It doubles up to snapshotRetryMax.
	snapshotRetryMin = 10 * time.Second
	snapshotRetryMax = time.Minute
)

type snapshotCounters struct {
	taken, failed, lastIndex atomic.Uint64
	lastBytes                atomic.Int64
}

// runSnapshots takes a snapshot when the log has grown enough, periodically, and when old entries occupy
// space that is needed. A failed snapshot is always retried. The replicas take turns; see turns.go.
func (g *Group) runSnapshots(ctx context.Context) {
	periodic, reclaimDue := g.afterPeriodicInterval(), g.afterReclaimInterval()
	var reclaimWanted <-chan struct{}
	if m, ok := g.machine.(Reclaimer); ok {
		reclaimWanted = m.ReclaimWanted()
	}
	var check reclaimCheck
	var retry <-chan time.Time // nil unless a snapshot has failed
	var backoff time.Duration
	for {
		trim, logGrown := false, g.logGrown
		if retry != nil {
			logGrown = nil // ignored during the backoff, because it is signaled for every entry
		}
		select {
		case <-retry:
			retry = nil
		case <-logGrown:
			if !g.claimGrowthTurn() {
				continue
			}
		case <-periodic:
			periodic = g.afterPeriodicInterval()
			if g.fsm.logGrowth.entriesSinceSnapshot() < snapshotEntriesMin {
				continue
			}
		case <-reclaimDue:
			reclaimDue = g.afterReclaimInterval()
			g.resumeCompaction()
			if check = g.checkReclaimable(check); !check.shouldReclaim {
				continue
			}
			if trim = true; check.snapshotCurrent {
				g.trimSnapshots()
				continue
			}
		case r := <-g.reclaimRequests:
			g.serveReclaim(ctx, r)
			continue
		case <-reclaimWanted:
			if !g.health.MayLead() { // a damaged replica may need its older snapshots
				continue
			}
			trim = true
		case <-g.stores.spaceNeeded: // old entries occupy space that is needed
			if err := g.stores.corruptionErr(); err != nil {
				g.markDamaged(err, transport.LogLost)
				continue
			}
			g.unpinWAL()
		case <-g.stores.recycleWanted:
			if !g.isRecycleWorthwhile() {
				continue
			}
		case <-g.stores.snapshots.Quarantined(): // a snapshot is damaged; the Machine still has the state
		case <-ctx.Done():
			return
		}
		if retry != nil {
			continue
		}
		if err := g.Snapshot(ctx); err != nil {
			if ctx.Err() != nil {
				return
			}
			backoff = min(max(2*backoff, snapshotRetryMin), snapshotRetryMax)
			retry = time.After(backoff)
			check = reclaimCheck{}          // the space is still reclaimable
			if !errors.Is(err, ErrClosed) { // ErrClosed: Raft is being restarted
				g.log.Error("failed to take a snapshot", "err", err, "retry", backoff)
			}
			continue
		}
		backoff = 0
		if trim {
			g.trimSnapshots()
		}
	}
}

// snapshotDue reports whether the log has grown enough for the next snapshot.
func (g *Group) snapshotDue() bool {
	entries := g.env.Tuning.Limits.QueueSnapshotEntries
	if g.opts.Meta {
		entries = g.env.Tuning.Limits.MetaSnapshotEntries
	}
	hasEntries := entries > 0 && g.fsm.logGrowth.entriesSinceSnapshot() >= int64(entries)
	return hasEntries || g.hasReachedTurn() || g.hasTooMuchUnsaved()
}

func (g *Group) trimSnapshots() {
	if err := g.stores.snapshots.Trim(); err != nil {
		g.log.Warn("failed to delete old snapshots", "err", err)
	}
}

func (g *Group) snapshotNow(ctx context.Context, r *raftRun) error {
	if err := g.updateTrailingLogs(r); err != nil {
		return fmt.Errorf("snapshot group %d: %w", g.gid, err)
	}
	select {
	case r.pacer.Snapshotting <- struct{}{}: // held until Raft has finished, or this run has ended
	case <-r.ended:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
	err := r.awaitFuture(ctx, func() raft.Future { return r.Raft.Snapshot() }, func(err error) {
		<-r.pacer.Snapshotting
		if err == nil {
			g.snapshots.taken.Add(1)
			g.growthTurn.extraBytes.Store(0)
			g.recordNewestSnapshot()
		}
	})
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	if err != nil {
		g.snapshots.failed.Add(1)
		return fmt.Errorf("snapshot group %d: %w", g.gid, err)
	}
	return nil
}

func (g *Group) recordNewestSnapshot() {
	if list, err := g.stores.snapshots.List(); err == nil && len(list) > 0 {
		g.snapshots.lastIndex.Store(list[0].Index)
		g.snapshots.lastBytes.Store(list[0].Size)
	}
}
