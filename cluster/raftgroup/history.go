package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
)

// Every leader has all committed entries, as long as no replica loses what it has acknowledged. A node that
// is restored from an old copy of its data directory does lose entries, cannot detect that, and can help to
// elect a leader that lacks them. Raft then overwrites them on the replicas that still have them. Only those
// replicas can notice, so each compares a leader's requests with what it knows to be committed, and saves a
// copy of itself before it is overwritten (docs/internals/adr/0037).

// ErrDiverged means that the Machine has applied entries that the group's leader does not have.
var ErrDiverged = errors.New("it has applied committed entries that the leader lacks; if the other replicas do not rebuild it, restart this node")

// errSameTermConflict rejects requests after a same-term conflict was found, until Raft has been restarted and the
// conflicting entries truncated. The leader has none of those entries, so it has not counted them toward a
// commit.
var errSameTermConflict = errors.New("the log has entries of another leader of the same term, which are being removed")

// history is the state of checkHistory.
type history struct {
	savedAtMark entryID // the committed mark at which a copy was last saved; owned by the transport's goroutine
	// lackedMark is the latest committed mark that a leader was found to lack while no copy could be saved.
	lackedMark atomic.Pointer[entryID]
	// exportMu prevents the reuse of entry buffers while Export reads them.
	exportMu sync.RWMutex
}

func (h *history) isLacked(mark entryID) bool {
	lacked := h.lackedMark.Load()
	return lacked != nil && *lacked == mark
}

// conflict is an index at which a leader's log differs from committed entries of this replica.
type conflict struct {
	index uint64
	// sameTerm is true if both entries have the same term, so that Raft treats them as identical. This can
	// happen because a replica that has lost the record of its vote can elect a second leader in a term.
	sameTerm bool
}

// checkHistory is called with each of a leader's requests before Raft gets it. An error rejects the request.
func (g *Group) checkHistory(r *raftRun, cmd any, prevAppendTime time.Time) error {
	<-r.startDone // Raft has restored its snapshot by then
	if r.startedRaft.Load() == nil {
		return ErrNotOpen
	}
	if r.sameTermConflict.Load() {
		return errSameTermConflict
	}
	switch c := cmd.(type) {
	case *raft.AppendEntriesRequest:
		mark := g.committed.get()
		overlaps := len(c.Entries) > 0 && c.PrevLogEntry < r.startedRaft.Load().LastIndex()
		if !overlaps && prevAppendTime.IsZero() && (c.PrevLogEntry > mark.index || (entryID{c.PrevLogEntry, c.PrevLogTerm}) == mark) || r.isStaleTerm(c.Term) {
			return nil
		}
		diff, found := g.firstConflict(c, prevAppendTime, mark)
		if !found || c.PrevLogTerm > c.Term { // no valid log has an entry of a future term, so Raft rejects the request
			return nil
		}
		if diff.sameTerm {
			diff.index = g.termStart(diff.index) // two leaders of a term have none of its entries in common
		}
		if err := g.resolveConflict(r, string(c.ID), diff, mark); err != nil {
			return err
		}
		if term, hasTerm := termAt(c, diff.index-1); diff.index <= mark.index && hasTerm { // the log is replaced from there on
			g.committed.lower(entryID{diff.index - 1, term})
		} else if diff.index <= mark.index && diff.sameTerm {
			g.committed.lower(entryID{})
		}
		if diff.sameTerm {
			r.sameTermConflict.Store(true)
			g.leadership.requestRestart(restartReason{description: errSameTermConflict.Error(), truncateFrom: diff.index})
			return errSameTermConflict
		}
	case *raft.InstallSnapshotRequest:
		mark := g.committed.get()
		diff, found := g.conflictAt(&raft.Log{Index: c.LastLogIndex, Term: c.LastLogTerm}, mark)
		if !found && c.LastLogTerm > mark.term && mark.index > 0 {
			diff, found = g.conflictWithResumption(mark)
		}
		if !found || r.isStaleTerm(c.Term) {
			return nil
		}
		err := g.resolveConflict(r, string(c.ID), diff, mark)
		if err == nil {
			g.committed.lower(entryID{})
		}
		return err
	}
	return nil
}

// conflictWithResumption asks the other nodes whether the group has continued from a log that lacked the committed
// entry mark. A leader's snapshot does not show that, because it names only its last entry.
func (g *Group) conflictWithResumption(mark entryID) (c conflict, found bool) {
	if g.history.isLacked(mark) || g.hasLackedFile(mark) {
		return conflict{index: mark.index}, true
	}
	for _, p := range g.env.Survey(await.Closed(g.stop), g.gid) {
		if mark.term < p.resumed.term && p.resumed.last.isBefore(mark) {
			return conflict{index: min(p.resumed.last.index+1, mark.index)}, true
		}
	}
	return c, false
}

// SaveIfAhead saves a copy of this replica if the group has continued without entries that the replica knows to be
// committed. Call it before deleting a replica, which no leader may have compared with its log. Contact with a
// leader proves no such comparison: a request from before the replica's removal can arrive late.
func (g *Group) SaveIfAhead() error {
	if _, found := g.conflictWithResumption(g.committed.get()); !found {
		return nil
	}
	dir, err := g.env.SaveCopy(g)
	if err != nil {
		return fmt.Errorf("save committed entries that group %d lacks: %w", g.gid, err)
	}
	g.log.Error("the leader lacks entries that this replica has committed; a copy was saved before its removal", "saved_in", dir)
	return nil
}

// IsAhead reports whether this replica has the only copy of committed entries. It remembers a finding, because the
// node that knows of it may not respond to the next survey.
func (g *Group) IsAhead() bool {
	mark := g.committed.get()
	_, found := g.conflictWithResumption(mark)
	if found && !g.history.isLacked(mark) {
		g.recordLacked(mark)
		g.log.Error("the leader lacks entries that this replica has committed; free disk space, so that a copy of them can be saved")
	}
	return found
}

// isStaleTerm reports whether Raft will reject the leader of term. Such a leader may legitimately lack
// committed entries.
func (r *raftRun) isStaleTerm(term uint64) bool { return term < r.startedRaft.Load().CurrentTerm() }

// firstConflict returns the first conflict between a request's entries, including its previous entry, and
// this replica's log. mark is the newest entry known to be committed. After mark, only a same-term conflict
// counts, because Raft replaces any other uncommitted entries by itself.
func (g *Group) firstConflict(a *raft.AppendEntriesRequest, prevAppendTime time.Time, mark entryID) (c conflict, found bool) {
	prev := &raft.Log{Index: a.PrevLogEntry, Term: a.PrevLogTerm, AppendedAt: prevAppendTime}
	for _, leaderEntry := range append([]*raft.Log{prev}, a.Entries...) {
		var localEntry raft.Log
		switch {
		case leaderEntry.Index == 0:
		case leaderEntry.Index <= mark.index:
			c, found = g.conflictAt(leaderEntry, mark)
		case g.stores.log.GetLog(leaderEntry.Index, &localEntry) == nil && localEntry.Term == leaderEntry.Term:
			c, found = conflict{leaderEntry.Index, true}, appendTimesDiffer(&localEntry, leaderEntry)
		default:
			return c, false
		}
		if found {
			break
		}
	}
	return c, found
}

// termStart returns the first index in the log with the same term as index, or the snapshot's last index if
// that has the term too.
func (g *Group) termStart(index uint64) uint64 {
	var entry, prev raft.Log
	if g.stores.log.GetLog(index, &entry) != nil {
		return index
	}
	if base := g.fsm.snapshotBase.Load(); base != nil && base.term == entry.Term {
		return base.index
	}
	for g.stores.log.GetLog(index-1, &prev) == nil && prev.Term == entry.Term {
		index--
	}
	return index
}

// appendTimeOf returns the time at which the entry at index was appended. It implements transport.Pacer.AppendTime.
func (g *Group) appendTimeOf(index uint64) time.Time {
	var l raft.Log
	if g.stores.log.GetLog(index, &l) != nil {
		return time.Time{}
	}
	return l.AppendedAt
}

// conflictAt compares one of a leader's entries with this replica's log. If the log does not have that index,
// the terms can still show a conflict, because they never decrease along a log.
func (g *Group) conflictAt(leaderEntry *raft.Log, mark entryID) (c conflict, found bool) {
	if leaderEntry.Index > mark.index {
		return conflict{index: mark.index}, leaderEntry.Term < mark.term
	}
	c.index = leaderEntry.Index
	var localEntry raft.Log
	inLog := g.stores.log.GetLog(leaderEntry.Index, &localEntry) == nil
	if c.sameTerm = inLog && localEntry.Term == leaderEntry.Term && appendTimesDiffer(&localEntry, leaderEntry); c.sameTerm {
		return c, true
	}
	// Up to the snapshot's end the log may hold an uncommitted tail that the snapshot has superseded.
	if base := g.fsm.snapshotBase.Load(); base != nil && leaderEntry.Index <= base.index {
		return c, leaderEntry.Term > base.term || leaderEntry.Index == base.index && leaderEntry.Term != base.term
	}
	if !inLog {
		return c, leaderEntry.Term > mark.term
	}
	return c, localEntry.Term != leaderEntry.Term
}

// appendTimesDiffer reports whether two entries were appended at different times. The leader that appends an entry
// sets its timestamp, and every replica stores that timestamp unchanged.
func appendTimesDiffer(a, b *raft.Log) bool {
	return !a.AppendedAt.IsZero() && !b.AppendedAt.IsZero() && !a.AppendedAt.Equal(b.AppendedAt)
}

// resolveConflict saves a copy of this replica, and lets the leader overwrite it if the conflicting entries
// are only in the log. Otherwise the replica is marked as damaged, and is rebuilt as usual. The copy is
// durable before anything is overwritten; if saving fails, the request is rejected.
func (g *Group) resolveConflict(r *raftRun, leader string, c conflict, mark entryID) error {
	if c.index <= mark.index && g.history.savedAtMark != mark {
		dir, err := g.env.SaveCopy(g)
		if err != nil {
			g.recordLacked(mark)
			g.log.Error("the leader lacks entries that this replica has committed, and saving a copy of them failed; "+
				"replication is paused until the copy is saved",
				"leader", leader, "committed", mark.index, "err", err)
			return fmt.Errorf("save committed entries that the leader would overwrite: %w", err)
		}
		g.history.savedAtMark = mark
		g.log.Error("the leader lacks entries that this replica has committed: confirmed messages or definitions were lost. "+
			"A node was probably restored from an old copy of its data directory. A copy of this replica was saved before it is overwritten; see docs/operate/disaster-recovery.md",
			"leader", leader, "differs_at", c.index, "committed", mark.index, "saved_in", dir)
	}
	if c.index <= max(g.AppliedIndex(), g.CommitIndex()) {
		r.fail(g, ErrDiverged)
		return g.Damaged()
	}
	return nil
}
