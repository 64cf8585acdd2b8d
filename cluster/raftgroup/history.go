package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Every leader has all committed entries, as long as no replica loses what it has acknowledged. A node that
// is restored from an old copy of its data directory does lose entries, cannot detect that, and can help to
// elect a leader that lacks them. Raft then overwrites them on the replicas that still have them. Only those
// replicas can notice, so each compares a leader's requests with what it knows to be committed, and saves a
// copy of itself before it is overwritten (docs/internals/adr/0037).

// errDiverged means that the Machine has applied entries that the group's leader does not have.
var errDiverged = errors.New("it has applied committed entries that the leader lacks; if the other replicas do not rebuild it, restart this node")

// errSuperseded rejects requests after a same-term conflict was found, until Raft has been restarted and the
// conflicting entries truncated. The leader has none of those entries, so it has not counted them toward a
// commit.
var errSuperseded = errors.New("the log has entries of another leader of the same term, which are being removed")

// history is the state of checkHistory.
type history struct {
	saved entryID // the committed mark at which a copy was last saved; owned by the transport's goroutine
	// copying prevents the reuse of entry buffers while Export reads them.
	copying sync.RWMutex
}

// conflict is an index at which a leader's log differs from committed entries of this replica.
type conflict struct {
	index uint64
	// sameTerm is true if both entries have the same term, so that Raft treats them as identical. This can
	// happen because a replica that has lost the record of its vote can elect a second leader in a term.
	sameTerm bool
}

// checkHistory is called with each of a leader's requests before Raft gets it. An error rejects the request.
func (g *Group) checkHistory(r *raftRun, cmd any, prevStamp time.Time) error {
	<-r.startDone // Raft has restored its snapshot by then
	if r.started.Load() == nil {
		return ErrNotOpen
	}
	if r.superseded.Load() {
		return errSuperseded
	}
	switch c := cmd.(type) {
	case *raft.AppendEntriesRequest:
		mark := g.committed.get()
		overlaps := len(c.Entries) > 0 && c.PrevLogEntry < r.started.Load().LastIndex()
		if !overlaps && prevStamp.IsZero() && (c.PrevLogEntry > mark.index || (entryID{c.PrevLogEntry, c.PrevLogTerm}) == mark) || r.isStaleTerm(c.Term) {
			return nil
		}
		at, found := g.firstConflict(c, prevStamp, mark)
		if !found || c.PrevLogTerm > c.Term { // no valid log has an entry of a future term, so Raft rejects the request
			return nil
		}
		if at.sameTerm {
			at.index = g.termStart(at.index) // two leaders of a term have none of its entries in common
		}
		if err := g.resolveConflict(r, string(c.ID), at, mark); err != nil {
			return err
		}
		if term, hasTerm := termAt(c, at.index-1); at.index <= mark.index && hasTerm { // the log is replaced from there on
			g.committed.lower(entryID{at.index - 1, term})
		} else if at.index <= mark.index && at.sameTerm {
			g.committed.lower(entryID{})
		}
		if at.sameTerm {
			r.superseded.Store(true)
			g.leaders.requestRestart(restartReason{why: errSuperseded.Error(), truncateFrom: at.index})
			return errSuperseded
		}
	case *raft.InstallSnapshotRequest:
		mark := g.committed.get()
		at, found := g.conflictAt(&raft.Log{Index: c.LastLogIndex, Term: c.LastLogTerm}, mark)
		if !found || r.isStaleTerm(c.Term) {
			return nil
		}
		err := g.resolveConflict(r, string(c.ID), at, mark)
		if err == nil {
			g.committed.lower(entryID{})
		}
		return err
	}
	return nil
}

// isStaleTerm reports whether Raft will reject the leader of term. An earlier leader may lack committed
// entries.
func (r *raftRun) isStaleTerm(term uint64) bool { return term < r.started.Load().CurrentTerm() }

// firstConflict returns the first conflict between a request's entries, including its previous entry, and
// this replica's log. mark is the newest entry known to be committed. After mark, only a same-term conflict
// counts, because Raft replaces any other uncommitted entries by itself.
func (g *Group) firstConflict(a *raft.AppendEntriesRequest, prevStamp time.Time, mark entryID) (at conflict, found bool) {
	prev := &raft.Log{Index: a.PrevLogEntry, Term: a.PrevLogTerm, AppendedAt: prevStamp}
	for _, theirs := range append([]*raft.Log{prev}, a.Entries...) {
		var ours raft.Log
		switch {
		case theirs.Index == 0:
		case theirs.Index <= mark.index:
			at, found = g.conflictAt(theirs, mark)
		case g.stores.log.GetLog(theirs.Index, &ours) == nil && ours.Term == theirs.Term:
			at, found = conflict{theirs.Index, true}, stampsDiffer(&ours, theirs)
		default:
			return at, false
		}
		if found {
			break
		}
	}
	return at, found
}

// termStart returns the first index in the log with the same term as index, or the snapshot's last index if
// that has the term too.
func (g *Group) termStart(index uint64) uint64 {
	var entry, before raft.Log
	if g.stores.log.GetLog(index, &entry) != nil {
		return index
	}
	if base := g.fsm.base.Load(); base != nil && base.term == entry.Term {
		return base.index
	}
	for g.stores.log.GetLog(index-1, &before) == nil && before.Term == entry.Term {
		index--
	}
	return index
}

// stampOf returns the time at which the entry at index was appended. It implements transport.Pacer.Stamp.
func (g *Group) stampOf(index uint64) time.Time {
	var l raft.Log
	if g.stores.log.GetLog(index, &l) != nil {
		return time.Time{}
	}
	return l.AppendedAt
}

// conflictAt compares one of a leader's entries with this replica's log. If the log does not have that index,
// the terms can still show a conflict, because they never decrease along a log.
func (g *Group) conflictAt(theirs *raft.Log, mark entryID) (at conflict, found bool) {
	if theirs.Index > mark.index {
		return conflict{index: mark.index}, theirs.Term < mark.term
	}
	at.index = theirs.Index
	var ours raft.Log
	inLog := g.stores.log.GetLog(theirs.Index, &ours) == nil
	if at.sameTerm = inLog && ours.Term == theirs.Term && stampsDiffer(&ours, theirs); at.sameTerm {
		return at, true
	}
	// Up to the snapshot's end the log may hold an uncommitted tail that the snapshot has superseded.
	if base := g.fsm.base.Load(); base != nil && theirs.Index <= base.index {
		return at, theirs.Term > base.term || theirs.Index == base.index && theirs.Term != base.term
	}
	if !inLog {
		return at, theirs.Term > mark.term
	}
	return at, ours.Term != theirs.Term
}

// stampsDiffer reports whether two entries were appended at different times. The leader that appends an entry
// stamps it, and every replica stores that stamp.
func stampsDiffer(a, b *raft.Log) bool {
	return !a.AppendedAt.IsZero() && !b.AppendedAt.IsZero() && !a.AppendedAt.Equal(b.AppendedAt)
}

// resolveConflict saves a copy of this replica, and lets the leader overwrite it if the conflicting entries
// are only in the log. Otherwise the replica is marked as damaged, and is rebuilt as usual. The copy is
// durable before anything is overwritten; if saving fails, the request is rejected.
func (g *Group) resolveConflict(r *raftRun, leader string, at conflict, mark entryID) error {
	if at.index <= mark.index && g.history.saved != mark {
		dir, err := g.env.SaveCopy(g)
		if err != nil {
			g.log.Error("the leader lacks entries that this replica has committed, and saving a copy of them failed; "+
				"replication is paused until the copy is saved",
				"leader", leader, "committed", mark.index, "err", err)
			return fmt.Errorf("save committed entries that the leader would overwrite: %w", err)
		}
		g.history.saved = mark
		g.log.Error("the leader lacks entries that this replica has committed: confirmed messages or definitions were lost. "+
			"A node was probably restored from an old copy of its data directory. A copy of this replica was saved before it is overwritten; see docs/operate/disaster-recovery.md",
			"leader", leader, "differs_at", at.index, "committed", mark.index, "saved_in", dir)
	}
	if at.index <= max(g.AppliedIndex(), g.CommitIndex()) {
		r.fail(g, errDiverged)
		return g.Damaged()
	}
	return nil
}
