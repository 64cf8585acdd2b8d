package raftgroup

import (
	"fmt"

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
	// seconds of disk throughput and a small part of a disk. trailingEntriesMax limits the memory that the
	// kept entries use.
	trailingDivisor    = 2
	trailingBytesMax   = 256 << 20
	trailingEntriesMax = 64 << 10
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
func trailingCount(log tailSizer, stateBytes int64) uint64 {
	minCount := max(min(log.CountNewestWithin(trailingBytes, trailingEntries), log.RecentEntryCount()), trailingEntriesMin)
	return max(minCount, log.CountNewestWithin(min(stateBytes/trailingDivisor, trailingBytesMax), trailingEntriesMax))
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
	c.TrailingLogs = tuning.Lower(g.env.Tuning.Limits.QueueTrailingEntries, trailingCount(log, stateBytes))
	if err := r.ReloadConfig(c); err != nil {
		return fmt.Errorf("set how much of the log stays: %w", err)
	}
	return nil
}
