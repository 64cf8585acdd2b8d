package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"warren/internal/tuning"
)

// A snapshot compacts the log, except for its trailing entries, from which a briefly absent follower can
// catch up. Without those entries, the follower receives the snapshot and fetches the linked files. Which is
// cheaper depends on the size of the state, so that size determines how much of the log is kept: a drained
// shard has a very small snapshot, and keeps very few entries.
//
// More entries are kept than a follower can have uncommitted, because Raft reinstalls a snapshot forever if
// it ends among a follower's uncommitted entries (hashicorp/raft #697). A leader has only a few entries in
// flight. The exception is a leader that has just replaced its own log with a snapshot; beforeRestore detects
// that case.
const (
	// trailingEntries is the usual number of entries to keep. Fewer are kept if they exceed trailingBytes or
	// pin an old WAL file, but at least trailingEntriesMin, which is more than a leader may have in flight.
	trailingEntries    = 256
	trailingBytes      = 32 << 20
	trailingEntriesMin = 16
	// A group with a large state keeps entries up to the state's size divided by trailingDivisor. For a
	// follower that lacks more than that, the snapshot is about as cheap. trailingBytesMax amounts to a few
	// seconds of disk throughput. trailingEntriesMax limits the memory that the kept entries use.
	trailingDivisor    = 2
	trailingBytesMax   = 256 << 20
	trailingEntriesMax = 64 << 10
	// The entries cannot be freed while a replica is absent, so they take at most 1/trailingDiskDivisor of the disk.
	trailingDiskDivisor = 16
	// A peer that does not report its position within peerIndexTimeout is asked again after peerIndexRetry.
	peerIndexTimeout = 500 * time.Millisecond
	peerIndexRetry   = 5 * time.Second
)

// tailSizer is a log that knows the sizes of its entries. The Bolt log does not implement it.
type tailSizer interface {
	// CountNewestWithin returns how many of the newest entries, up to limit, fit in bytes.
	CountNewestWithin(bytes int64, limit int) uint64
	// RecentEntryCount returns how many of the newest entries are in files that are not due for reuse.
	RecentEntryCount() uint64
	// BytesBefore returns the size of all entries except the given number of newest ones.
	BytesBefore(newest uint64) int64
}

// trailingCount returns how many entries to keep after a snapshot of a state that has stateBytes of messages.
func trailingCount(log tailSizer, stateBytes, diskBytes int64) uint64 {
	bytesMax := cmp.Or(min(trailingBytesMax, diskBytes/trailingDiskDivisor), trailingBytesMax)
	minCount := max(min(log.CountNewestWithin(trailingBytes, trailingEntries), log.RecentEntryCount()), trailingEntriesMin)
	return max(minCount, log.CountNewestWithin(min(stateBytes/trailingDivisor, bytesMax), trailingEntriesMax))
}

// updateTrailingLogs sets the number of entries that Raft keeps at the next snapshot.
func (g *Group) updateTrailingLogs(r *raftRun) error {
	log, hasSizes := g.stores.log.(tailSizer)
	m, isLinker := g.machine.(Linker)
	if !hasSizes || g.opts.Meta {
		return nil
	}
	stateBytes := int64(0)
	if isLinker {
		stateBytes = m.BodyBytes()
	}
	g.reloadMu.Lock()
	defer g.reloadMu.Unlock()
	c := r.ReloadableConfig() // start from the current values, because ReloadConfig also applies zero values
	c.TrailingLogs = tuning.Lower(g.env.Tuning.Limits.QueueTrailingEntries, trailingCount(log, stateBytes, g.env.DiskBytes))
	if err := r.ReloadConfig(c); err != nil {
		return fmt.Errorf("set how much of the log stays: %w", err)
	}
	return nil
}

// dropTrailingLogs deletes the trailing entries that no replica lacks, if the log has more than gainMin bytes to
// spare. The others stay even on a full disk: their replica would need a snapshot instead, and its disk is
// probably too full for one beside its own data.
func (g *Group) dropTrailingLogs(ctx context.Context, gainMin int64) error {
	log, hasSizes := g.stores.log.(tailSizer)
	r := g.raft.Load()
	if !hasSizes || r == nil || log.BytesBefore(trailingEntriesMin) <= gainMin {
		return nil
	}
	peerIndex := g.lowestPeerIndex(ctx)
	last, err := g.stores.log.LastIndex()
	if err != nil {
		return err
	}

	end := min(last, peerIndex) + 1
	return g.compactLog(r, end-min(end, trailingEntriesMin))
}

// compactLog deletes the entries before keepFrom, as far as a snapshot covers them.
//
// This is as safe as Raft's own compaction. It deletes only entries before the end of a durable snapshot that
// the Machine has taken or restored, keeps trailingEntriesMin, and does not run during another snapshot.
func (g *Group) compactLog(r *raftRun, keepFrom uint64) error {
	select {
	case r.pacer.Snapshotting <- struct{}{}:
		defer func() { <-r.pacer.Snapshotting }()
	default:
		return nil
	}
	base := g.fsm.snapshotBase.Load()
	list, listErr := g.stores.snapshots.List()
	first, firstErr := g.stores.log.FirstIndex()
	last, lastErr := g.stores.log.LastIndex()
	if err := errors.Join(listErr, firstErr, lastErr); err != nil {
		return err
	}
	if base == nil || len(list) == 0 || g.Damaged() != nil {
		return nil
	}
	keepFrom = min(keepFrom, base.index, list[0].Index, last+1-min(last+1, trailingEntriesMin))
	if keepFrom <= first {
		return nil
	}
	return g.stores.log.DeleteRange(first, keepFrom-1)
}

// peerPosition is the last index that another replica has reported.
type peerPosition struct {
	lastIndex uint64
	askAt     time.Time
}

// lowestPeerIndex returns the last index of the shortest log of the other replicas, or 0 if one is unknown. An absent
// replica still has what it has last reported, so the log grows only by what it has missed.
func (g *Group) lowestPeerIndex(ctx context.Context) uint64 {
	servers, _, err := g.Servers()
	if err != nil {
		return 0
	}

	lowest, positions := uint64(math.MaxUint64), map[string]peerPosition{}
	for _, s := range servers {
		if s.ID != g.env.Node {
			positions[s.ID] = g.askPosition(ctx, s.ID, g.shortage.peers[s.ID])
			lowest = min(lowest, positions[s.ID].lastIndex)
		}
	}

	g.shortage.peers = positions
	return lowest
}

func (g *Group) askPosition(ctx context.Context, node string, earlier peerPosition) peerPosition {
	if time.Now().Before(earlier.askAt) {
		return earlier
	}

	ctx, cancel := context.WithTimeout(ctx, peerIndexTimeout)
	defer cancel()
	report, err := g.env.Report(ctx, node, g.gid)
	if err == nil {
		return peerPosition{lastIndex: report.lastIndex}
	}

	if ctx.Err() != nil {
		earlier.askAt = time.Now().Add(peerIndexRetry)
	}
	return earlier
}
