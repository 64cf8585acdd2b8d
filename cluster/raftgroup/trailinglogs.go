package raftgroup

import (
	"fmt"

	"warren/internal/tuning"
)

// A snapshot cuts the log behind it, but for its newest entries: with these a
// follower that was away for a moment goes on where it was. Without them it gets
// the snapshot, and pulls what that links. Which of the two is cheaper depends
// on how much there is, so that decides how much of the log stays: a shard that
// was drained has next to nothing to send, and keeps next to nothing.
//
// It is never so little that a follower's uncommitted tail could be longer: a
// snapshot that ends within such a tail is installed for ever (hashicorp/raft
// #697). A leader has no more than a few entries in flight. Where that does not
// hold, because a leader has just begun its log anew from a snapshot of its own,
// beforeRestore finds it.
const (
	// trailingEntries stay, unless they take more than trailingBytes or keep an old
	// file; but trailingEntriesMin do in any case, which is more than a leader may
	// have in flight.
	trailingEntries    = 256
	trailingBytes      = 32 << 20
	trailingEntriesMin = 16
	// Of a state with many messages as much stays as a trailingDivisor of them
	// takes: who lacks more is as well off with the snapshot. That is some
	// seconds of all that a disk takes, and never most of what is on it; each
	// entry that stays has its place in memory, too.
	trailingDivisor    = 2
	trailingBytesMax   = 256 << 20
	trailingEntriesMax = 64 << 10
)

// tailSizer is a log that knows how long its entries are. A log.bolt does not.
type tailSizer interface {
	// Newest is how many of the newest entries, up to most, take no more than so
	// many bytes together.
	Newest(bytes int64, limit int) uint64
	// Young is how many of the newest entries are in files that are not due to be used again.
	Young() uint64
	// BytesBefore is what the entries take, but for so many of the newest.
	BytesBefore(newest uint64) int64
}

// trailingCount is how many entries are to stay behind a snapshot of a state with so
// many bytes of messages.
func trailingCount(log tailSizer, state int64) uint64 {
	least := max(min(log.Newest(trailingBytes, trailingEntries), log.Young()), trailingEntriesMin)
	return max(least, log.Newest(min(state/trailingDivisor, trailingBytesMax), trailingEntriesMax))
}

// updateTrailingLogs tells Raft how much of the log the next snapshot is to leave.
func (g *Group) updateTrailingLogs(r *raftRun) error {
	log, hasSizes := g.stores.log.(tailSizer)
	m, links := g.machine.(Linker)
	if !hasSizes || g.opts.Meta {
		return nil
	}
	state := int64(0)
	if links {
		state = m.BodyBytes()
	}
	g.reloading.Lock()
	defer g.reloading.Unlock()
	c := r.ReloadableConfig() // all of it: Raft takes zeros for what they are
	c.TrailingLogs = tuning.Lower(g.env.Tuning.Limits.QueueTrailingEntries, trailingCount(log, state))
	if err := r.ReloadConfig(c); err != nil {
		return fmt.Errorf("set how much of the log stays: %w", err)
	}
	return nil
}
