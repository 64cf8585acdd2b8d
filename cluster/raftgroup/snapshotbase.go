package raftgroup

import (
	"errors"

	"github.com/hashicorp/raft"
)

// entryID identifies a log entry.
type entryID struct{ index, term uint64 }

// skipSnapshotted removes the entries that this replica's snapshot covers from a leader's request.
//
// Raft v1.8.0 looks for a request's previous entry only in the log, unless it is the replica's newest entry.
// After a replica has installed a snapshot and stored further entries, it therefore rejects a request that
// the leader repeats because the response was lost. The leader then sends the snapshot again, which does not
// help.
//
// Skipping is safe: a snapshot covers committed entries, which every later leader has too, and Raft rejects
// an earlier leader by its term. If the request includes the snapshot's last entry, the terms are compared.
// Raft compares the later entries with the log as usual.
func (g *Group) skipSnapshotted(a *raft.AppendEntriesRequest) {
	base := g.fsm.snapshotBase.Load()
	if base == nil || a.PrevLogEntry > base.index || a.PrevLogEntry == 0 && len(a.Entries) == 0 {
		return
	}
	if term, ok := termAt(a, base.index); ok && term != base.term || !g.logContinues(*base) {
		return
	}
	coveredCount := min(base.index-a.PrevLogEntry, uint64(len(a.Entries)))
	a.PrevLogEntry, a.PrevLogTerm, a.Entries = 0, 0, a.Entries[coveredCount:] // Raft does not look up entry 0
}

// logContinues reports whether the log can take the entries after a snapshot. A log that contradicts the
// snapshot is about to be wiped (beforeRestore), and must not acknowledge entries until then.
func (g *Group) logContinues(base entryID) bool {
	var entry raft.Log
	err := g.stores.log.GetLog(base.index, &entry)
	return !g.wipePending.Load() && (errors.Is(err, raft.ErrLogNotFound) || err == nil && entry.Term == base.term)
}

// termAt returns the term of the entry at index, if that is one of the request's entries or its previous
// entry.
func termAt(a *raft.AppendEntriesRequest, index uint64) (term uint64, ok bool) {
	switch {
	case index == a.PrevLogEntry:
		return a.PrevLogTerm, true
	case index > a.PrevLogEntry && index-a.PrevLogEntry <= uint64(len(a.Entries)):
		return a.Entries[index-a.PrevLogEntry-1].Term, true
	}
	return 0, false
}
