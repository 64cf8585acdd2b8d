package raftgroup

import (
	"errors"

	"github.com/hashicorp/raft"
)

// entryID identifies a log entry.
type entryID struct{ index, term uint64 }

// skipSnapshotted removes the part of a leader's request that this replica's snapshot covers.
//
// Raft v1.8.0 looks up the entry before a request's first one in the log alone, unless it is the newest.
// A replica that has installed a snapshot and stored further entries therefore refuses a request that
// the leader repeats after a lost response. The leader sends the snapshot again, which changes nothing.
//
// Skipping is safe: a snapshot covers committed entries, which every later leader has too, and Raft
// refuses an earlier leader by its term. Where the request names the snapshot's last entry, its term
// is compared. Raft compares the entries after it with the log as usual.
func (g *Group) skipSnapshotted(a *raft.AppendEntriesRequest) {
	base := g.fsm.base.Load()
	if base == nil || a.PrevLogEntry > base.index || a.PrevLogEntry == 0 && len(a.Entries) == 0 {
		return
	}
	if term, ok := termAt(a, base.index); ok && term != base.term || !g.logContinues(*base) {
		return
	}
	covered := min(base.index-a.PrevLogEntry, uint64(len(a.Entries)))
	a.PrevLogEntry, a.PrevLogTerm, a.Entries = 0, 0, a.Entries[covered:] // Raft does not look up entry 0
}

// logContinues reports whether the log can take the entries after a snapshot. A log that contradicts the
// snapshot is about to be wiped (beforeRestore), and must not acknowledge entries until then.
func (g *Group) logContinues(base entryID) bool {
	var at raft.Log
	err := g.stores.log.GetLog(base.index, &at)
	return !g.wipeDue.Load() && (errors.Is(err, raft.ErrLogNotFound) || err == nil && at.Term == base.term)
}

// termAt is the term that a request gives for an index, as that of an entry or of the entry before them.
func termAt(a *raft.AppendEntriesRequest, index uint64) (term uint64, ok bool) {
	switch {
	case index == a.PrevLogEntry:
		return a.PrevLogTerm, true
	case index > a.PrevLogEntry && index-a.PrevLogEntry <= uint64(len(a.Entries)):
		return a.Entries[index-a.PrevLogEntry-1].Term, true
	}
	return 0, false
}
