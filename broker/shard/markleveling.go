package shard

import (
	"warren/broker/shard/proposer"
	"warren/fsm/queue"
)

// The log has a high-water mark for each rank, but not the priorities that define the ranks. Those can change, and two
// leaders may disagree on them. Reading a mark for the wrong rank could take a delivered message for a new one.
//
// The number of the marks identifies their priorities; see arguments.Priorities.MarkCount. A leader that has other
// priorities trusts only the highest mark. Before it delivers, it raises all marks to that one, so the log never has a
// mixture of two kinds.

// leveling is the progress of raising all marks of a queue to the highest.
type leveling uint8

const (
	levelingDone leveling = iota
	levelingWanted
	levelingProposed
)

// areForeign reports whether marks are for other ranks than those of the queue's dispatcher.
func (q *leaderQueue) areForeign(marks queue.Marks) bool {
	return marks.DiffersByRank() && marks.Ranks() != q.ranking.MarkCount()
}

// ensureOwnRanks reports whether the stored and proposed marks are valid for the ranks of a queue. If not, the queue is
// dispatched again after the next step towards that.
func (hw *highWaters) ensureOwnRanks(q *leaderQueue, st *queue.Queue) bool {
	m := &q.marks
	switch {
	case m.leveling == levelingDone && !q.areForeign(st.Marks()):
		return true
	case m.leveling == levelingProposed, m.lowering != nil:
		return false
	}

	m.proposed = queue.SameMark(max(m.proposed.Highest(), st.HighWater()))
	m.leveling = levelingProposed
	hw.l.proposer.Add(proposer.Part{
		Ops:     queue.AppendReserveMarks(nil, q.id, m.proposed),
		Own:     true,
		Applied: func() { hw.l.reenter(func() { hw.finishLeveling(q) }) },
	})
	return false
}

func (hw *highWaters) finishLeveling(q *leaderQueue) {
	if !hw.l.stillServes(q) {
		return
	}

	q.marks.leveling, q.marks.needsCheck = levelingDone, true
	if st := hw.state.Queue(q.id); st != nil && st.Marks().DiffersByRank() { // the log ignores a queue that is away
		q.marks.leveling = levelingWanted
	}
	hw.l.markDirty(q)
}
