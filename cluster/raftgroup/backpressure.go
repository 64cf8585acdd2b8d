package raftgroup

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft reads committed entries from the log as soon as it learns of them, and queues up to 128 batches for
// the Machine. During a replay, that can be the whole log, because a Machine that writes message bodies to
// disk is slower than Raft's reads. To limit the queue in bytes, Raft is given entries only when the Machine
// is close to applying them.
//
// On a follower, the commit index is held back, which Raft tolerates at any time, and Raft's main loop keeps
// handling heartbeats. A leader computes the commit index itself, so its main loop is blocked in GetLog
// instead. That is harmless: the loop has nothing else to do until the Machine has caught up, and other
// goroutines send the heartbeats.
const (
	// commitAheadBytes limits the unapplied entries that a follower knows to be committed, and readAheadBytes
	// those that a leader reads.
	commitAheadBytes = 32 << 20
	readAheadBytes   = 48 << 20
	// aheadBytesMin is the value to which both limits can drop when the node's memory for entries is exhausted.
	aheadBytesMin = 512 << 10
	// backpressureTimeout is how long a leader waits for a stalled Machine before it reads the next entry
	// anyway.
	backpressureTimeout = time.Second
	// batchEntries is the number of entries that Raft collects before it passes them on.
	batchEntries = 16
)

// rangeSizer is a log that knows the sizes of its entries. The Bolt log does not implement it.
type rangeSizer interface {
	// LastIndexWithin returns the highest index i <= to such that the entries in (after, i] total less than
	// bytes.
	LastIndexWithin(after, to uint64, bytes int64) uint64
}

// applyLimit returns the highest index, at most to, that Raft may queue for the Machine without exceeding
// bytes. The range always includes an unapplied entry with data, so the Machine makes progress.
func (g *Group) applyLimit(to uint64, bytes int64) uint64 {
	if log, ok := g.stores.log.(rangeSizer); ok {
		return log.LastIndexWithin(g.fsm.applied.Load(), to, bytes)
	}
	return to
}

// unappliedBytesLimit returns how many bytes of entries may wait for the Machine. That is half of the entry
// memory that the cache and the node's other groups leave free, but at least aheadBytesMin and at most limit.
func (g *Group) unappliedBytesLimit(limit int64) int64 {
	usedByOthers := max(g.env.Memory.Used()-g.fsm.unappliedBytes.Bytes(), 0)
	return min(limit, max(aheadBytesMin, (g.env.Memory.Limit()-usedByOthers)/2))
}

// throttleRead reports whether Raft reads the entry at index in order to apply it. If so, it first blocks
// while too many bytes wait for the Machine. Reads for replication are not blocked, because followers must
// learn the commit index even if the leader's Machine lags. Nothing is blocked after Machine.Lead: from then
// on Raft applies entries from memory, and reads the log only for followers that lag.
func (g *Group) throttleRead(index uint64) bool {
	r := g.raft.Load()
	if r == nil || g.leadership.term() != 0 || index > r.CommitIndex() || !r.appliesNext(index) {
		return false
	}
	if !g.mayRead(r, index) {
		g.awaitReadable(r, index)
	}
	r.markRead(index)
	return true
}

func (g *Group) awaitReadable(r *raftRun, index uint64) {
	timeout := time.NewTimer(backpressureTimeout)
	defer timeout.Stop()
	for {
		_, advanced := g.fsm.watch()
		if g.mayRead(r, index) {
			return
		}
		select {
		case <-advanced:
			timeout.Reset(backpressureTimeout)
		case <-timeout.C:
			return
		case <-r.ended:
			return
		}
	}
}

// appliesNext reports whether index is the next entry that Raft reads in order to apply it. Raft reads those
// entries in order. A goroutine that reads the same entry for replication is indistinguishable, so it is
// throttled too, but not for longer than the main loop.
func (r *raftRun) appliesNext(index uint64) bool {
	return index == max(r.lastRead.Load(), r.AppliedIndex())+1
}

// markRead records that Raft has read the entry at index in order to apply it.
func (r *raftRun) markRead(index uint64) {
	for old := r.lastRead.Load(); old < index && !r.lastRead.CompareAndSwap(old, index); old = r.lastRead.Load() {
	}
}

// mayRead reports whether Raft may read an entry now. One batch is always allowed, because Raft collects a
// batch before it passes any of it to the Machine. A follower uses the fixed limit even if memory has become
// scarce since it learned the commit index, because a blocked follower cannot respond to its leader.
func (g *Group) mayRead(r *raftRun, index uint64) bool {
	if index <= g.fsm.applied.Load()+batchEntries {
		return true
	}
	bytes := g.env.readAheadLimit()
	if r.State() == raft.Leader {
		bytes = g.unappliedBytesLimit(bytes)
	}
	return g.applyLimit(index, bytes) == index
}
