package raftgroup

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft takes committed entries out of the log as soon as it hears of them, and
// queues them for the Machine: as many as 128 batches, which may be all of a
// log that is replayed after a start. A Machine that has to write bodies to disk
// on the way is slower than that. So Raft hears of entries only as the Machine
// comes up to them, and bytes bound what waits.
//
// A follower is told later what is committed, which is Raft's to bear at any
// time: its main loop answers heartbeats meanwhile. A leader finds out by
// itself, all at once; its main loop is kept waiting where it reads, and it has
// nothing else to do before the Machine can lead. Others send its heartbeats.
const (
	// commitAheadLimit is how many bytes of entries a follower may know to be committed
	// before the Machine has applied them, and readAheadLimit how many a leader reads.
	commitAheadBytes = 32 << 20
	readAheadBytes   = 48 << 20
	// aheadMin is what both fall to while the node's memory for entries is in use.
	aheadMin = 512 << 10
	// backpressureTimeout is how long a leader waits for a Machine that does not move,
	// before it reads the next entry after all.
	backpressureTimeout = time.Second
	// batchEntries is how many entries Raft gathers before it hands them on.
	batchEntries = 16
)

// rangeSizer is a log that knows how long its entries are. A log.bolt does not.
type rangeSizer interface {
	// Reach is the last entry up to to, such that those between after and it
	// have fewer than so many bytes together.
	Reach(after, to uint64, bytes int64) uint64
}

// applyLimit is how far Raft may go on from what the Machine has applied. There is
// always an entry with data in it that the Machine has not applied, so that it
// moves on.
func (g *Group) applyLimit(to uint64, bytes int64) uint64 {
	if log, ok := g.stores.log.(rangeSizer); ok {
		return log.Reach(g.fsm.applied.Load(), to, bytes)
	}
	return to
}

// allowance is how many bytes of entries may wait for the Machine: half of what the cache and the other
// groups leave of the node's memory for entries, up to most.
func (g *Group) allowance(limit int64) int64 {
	others := max(g.env.Memory.Used()-g.fsm.waiting.Bytes(), 0)
	return min(limit, max(aheadMin, (g.env.Memory.Limit()-others)/2))
}

// throttleRead keeps Raft from reading an entry to be applied while too much waits
// for the Machine already. Other entries are read to be sent, or to say what
// precedes those: followers must hear what is committed while the leader's own
// Machine is far from it. Once the Machine leads, Raft has what it applies at
// hand, and reads what a follower lacks. It reports whether the entry is read to be applied.
func (g *Group) throttleRead(index uint64) bool {
	r := g.raft.Load()
	if r == nil || g.leaders.term() != 0 || index > r.CommitIndex() || !r.appliesNext(index) {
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
		_, moved := g.fsm.watch()
		if g.mayRead(r, index) {
			return
		}
		select {
		case <-moved:
			timeout.Reset(backpressureTimeout)
		case <-timeout.C:
			return
		case <-r.ended:
			return
		}
	}
}

// appliesNext reports whether an entry is the one that Raft reads next to apply
// it, which it does in order. Whoever reads that one to send it waits as well,
// but for no longer.
func (r *raftRun) appliesNext(index uint64) bool {
	return index == max(r.lastRead.Load(), r.AppliedIndex())+1
}

// markRead notes that an entry is read to be applied.
func (r *raftRun) markRead(index uint64) {
	for old := r.lastRead.Load(); old < index && !r.lastRead.CompareAndSwap(old, index); old = r.lastRead.Load() {
	}
}

// mayRead reports whether an entry may be read. What Raft has gathered and not
// handed on is fewer than a batch, and must not be waited for. Nor does a follower wait for what
// it was told, if its allowance has fallen since: it would not answer its leader meanwhile.
func (g *Group) mayRead(r *raftRun, index uint64) bool {
	if index <= g.fsm.applied.Load()+batchEntries {
		return true
	}
	bytes := g.env.readAheadLimit()
	if r.State() == raft.Leader {
		bytes = g.allowance(bytes)
	}
	return g.applyLimit(index, bytes) == index
}
