package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/hashicorp/raft"

	"warren/cluster/transport"
	"warren/storage/raftlog"
	"warren/storage/snapshot"
)

// ErrDamaged says that this node's replica of a group has lost something that
// it may have acknowledged. OpenGroup answers it, and Rebuild mends it.
var ErrDamaged = errors.New("this replica is damaged")

// wrapDamaged reports damage in the words of any of the stores as ErrDamaged.
func wrapDamaged(err error) error {
	if errors.Is(err, raftlog.ErrDamaged) || errors.Is(err, snapshot.ErrDamaged) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// MarkDamaged says that the Machine has lost something, while the log is in
// order: this node does not stand for election any more. Whoever leads is told
// by Damaged to hand over; the log's promises hold all the same, so that votes
// and acknowledgements go on until the replica is rebuilt.
func (g *Group) MarkDamaged(why error) { g.markDamaged(why, transport.Damaged) }

func (g *Group) markDamaged(why error, to int32) {
	if g.health.Worsen(to) {
		g.damage.Store(&why)
		g.log.Error("replica is damaged", "err", why)
	}
}

// Damaged is why this replica must not lead, nil if it may, or is being rebuilt.
func (g *Group) Damaged() error {
	if why := g.damage.Load(); why != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, *why)
	}
	return nil
}

// Rebuilding reports whether this replica is being rebuilt from its peers.
func (g *Group) Rebuilding() bool { return g.health.State.Load() == transport.Rebuilding }

// guardedLog is the log as one run of Raft has it. Raft does not read faster
// than the Machine applies, and an entry that cannot be read any more ends this
// replica's say.
type guardedLog struct {
	groupLog
	group *Group
	run   *raftRun
}

// headReader is a log that can read an entry without what it holds, unless that is who
// the members are. A log.bolt cannot.
type headReader interface {
	GetHead(index uint64, l *raft.Log) error
}

// GetLog is raft.LogStore's.
func (w guardedLog) GetLog(index uint64, l *raft.Log) error {
	toApply := w.group.throttleRead(index)
	read := w.groupLog.GetLog
	if log, ok := w.groupLog.(headReader); ok && !w.run.scanned.Load() {
		read = log.GetHead
	}
	err := read(index, l)
	switch {
	case err == nil:
		if toApply {
			w.group.fsm.waiting.Add(int64(len(l.Data)))
		}
		return nil
	case errors.Is(err, raft.ErrLogNotFound) && !w.run.scanned.Load(): // Raft reads all entries after its snapshot
		w.run.failAndExit(w.group, fmt.Errorf("entry %d is missing, and no readable snapshot covers it: %w", index, raftlog.ErrDamaged))
	case errors.Is(err, raft.ErrLogNotFound):
		// It may be behind the end, or a snapshot may stand for it: Raft asks. But
		// one that is committed and not applied is there.
		r := w.run.started.Load()
		if r == nil || index <= w.group.AppliedIndex() || index <= r.AppliedIndex() || index > r.CommitIndex() {
			return err
		}
		w.run.failAndExit(w.group, fmt.Errorf("entry %d is committed and missing: %w", index, raftlog.ErrDamaged))
	case w.run.mayPanic(index):
		w.run.failAndExit(w.group, err)
	case !w.group.closing.Load():
		w.group.markDamaged(err, transport.LogLost) // a leader goes on until another one has taken over
	}
	return err
}

// mayPanic reports whether Raft v1.8.0 panics if it cannot have an entry: when
// it begins, and when it applies. It answers true if it does not know.
func (r *raftRun) mayPanic(index uint64) bool {
	raft := r.started.Load()
	return raft == nil || index > raft.AppliedIndex() && index <= raft.CommitIndex()
}

// fail ends a run whose log, term or vote is damaged, as soon as it is noticed.
func (r *raftRun) fail(g *Group, why error) {
	g.markDamaged(why, transport.LogLost)
	g.leaders.requestRestart(restartReason{why: why.Error()})
	r.failing.Do(func() { close(r.failed) }) // last: who waits for Raft finds the rest
}

// failAndExit is fail where Raft would panic over an error. It ends the goroutine that
// calls it, which is Raft's: what is deferred there runs, so that the rest of
// Raft can be shut down as ever, and nobody hears of anything as stored, voted
// for or applied that is not.
func (r *raftRun) failAndExit(g *Group, why error) {
	r.fail(g, why)
	runtime.Goexit()
}

// abortAfterTruncation ends a run that takes its log to end where it does not. Raft v1.8.0
// first deletes what a leader's entries contradict, and if these are refused then,
// as by a full disk, it goes on naming the end that has gone: it would be elected
// for that, and leave a gap behind it. So nobody hears anything from it again. The
// next run begins with the end that there is: what went was never committed.
func (r *raftRun) abortAfterTruncation(g *Group, why error) {
	g.leaders.requestRestart(restartReason{why: "the log was truncated, and the replacement entries were not stored: " + why.Error()})
	r.failing.Do(func() { close(r.failed) })
	runtime.Goexit() // as in leave
}

// StoreLogs is raft.LogStore's.
func (w guardedLog) StoreLogs(logs []*raft.Log) error {
	r := w.run.started.Load()
	leads := r != nil && r.State() == raft.Leader
	if leads && !changesMembers(logs) {
		w.run.sent.Store(logs[len(logs)-1].Index)
		w.run.transport.SendAhead(logs, r.CommitIndex())
	}
	err := w.groupLog.StoreLogs(logs)
	if err != nil {
		w.run.transport.Promised().LogRefused()
	}
	switch {
	case err == nil:
		w.run.truncated.Store(false)
	case errors.Is(err, raftlog.ErrDamaged):
		w.run.fail(w.group, err)
	case w.run.truncated.Load():
		w.run.abortAfterTruncation(w.group, err)
	case leads && changesMembers(logs):
		// Raft v1.8.0 goes on with members that it could not store, and would write them
		// into its next snapshot. The next run begins with those that the log has.
		w.group.leaders.requestRestart(restartReason{why: "a membership change could not be stored: " + err.Error()})
	}
	return err
}

// changesMembers reports whether entries have who the members are.
func changesMembers(logs []*raft.Log) bool {
	return slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration })
}

// DeleteRange is raft.LogStore's.
func (w guardedLog) DeleteRange(first, last uint64) error {
	end, err := w.LastIndex()
	if err == nil {
		err = w.groupLog.DeleteRange(first, last)
	}
	if errors.Is(err, raftlog.ErrDamaged) {
		w.run.fail(w.group, err)
		return err
	}
	if last < end { // the beginning, behind a snapshot
		return err
	}
	if now, indexErr := w.LastIndex(); now < end || indexErr != nil {
		w.run.truncated.Store(true)
		if err != nil { // a part of it has gone
			w.run.abortAfterTruncation(w.group, err)
		}
	}
	return err
}

// guardedStable is the term and the vote as one run of Raft has them. Whoever
// asks for a vote hears that there is none, if they cannot be read or written.
//
// Raft v1.8.0 stores a vote's term, and then its candidate. A crash in between
// makes the candidate of an older vote the one of the new term, and to that one
// Raft grants the vote again without a look at its log (hashicorp/raft #661). So
// it is neither stored in that order nor told to Raft:
//
//   - The candidate comes first. Raft has stored the new term as the current one
//     before it votes in it, and answers nobody in an older one: with the term of
//     the vote before, the candidate means nothing, and the vote is still free.
//     Nobody has been answered yet. Older builds read it in the same way.
//   - A vote that is there counts as cast for noCandidate, since an older build may
//     have left half of one, and nobody can tell. That costs nothing: a candidate
//     asks once in a term, and with the next one all votes are new.
//   - So noCandidate is what is stored, with the first vote only: clients wait for the
//     syncs of an election. That is safe: the vote's term alone has Raft refuse a
//     second one, as long as any candidate is there, and also in older builds.
type guardedStable struct {
	raft.StableStore
	group *Group
	run   *raftRun
	term  uint64 // of a vote whose candidate is to come; owned by Raft's main loop
}

// Keys of a replica's term and vote, as Raft v1.8.0 has them.
var (
	keyCurrentTerm   = []byte("CurrentTerm")
	keyVoteTerm      = []byte("LastVoteTerm")
	keyVoteCandidate = []byte("LastVoteCand")
)

// noCandidate is nobody's address.
var noCandidate = []byte("\x00")

// Get is raft.StableStore's.
func (w *guardedStable) Get(k []byte) ([]byte, error) {
	v, err := w.StableStore.Get(k)
	if errors.Is(err, raftlog.ErrDamaged) {
		w.run.fail(w.group, err)
	}
	if err == nil && bytes.Equal(k, keyVoteCandidate) {
		return noCandidate, nil
	}
	return v, err
}

// GetUint64 is raft.StableStore's.
func (w *guardedStable) GetUint64(k []byte) (uint64, error) {
	v, err := w.StableStore.GetUint64(k)
	if errors.Is(err, raftlog.ErrDamaged) {
		w.run.fail(w.group, err)
	}
	return v, err
}

// Set is raft.StableStore's.
func (w *guardedStable) Set(k, v []byte) (err error) {
	if bytes.Equal(k, keyVoteCandidate) {
		err = w.storeVote()
	} else {
		err = w.StableStore.Set(k, v)
	}
	if errors.Is(err, raftlog.ErrDamaged) {
		w.run.failAndExit(w.group, err)
	}
	return err
}

// storeVote stores that the vote of a term is cast.
func (w *guardedStable) storeVote() error {
	if candidate, err := w.StableStore.Get(keyVoteCandidate); err != nil || !bytes.Equal(candidate, noCandidate) {
		if err := w.StableStore.Set(keyVoteCandidate, noCandidate); err != nil {
			return err
		}
	}
	return w.StableStore.SetUint64(keyVoteTerm, w.term)
}

// SetUint64 is raft.StableStore's.
func (w *guardedStable) SetUint64(k []byte, v uint64) error {
	if bytes.Equal(k, keyVoteTerm) {
		w.term = v
		return nil
	}
	err := w.StableStore.SetUint64(k, v)
	if errors.Is(err, raftlog.ErrDamaged) {
		w.run.failAndExit(w.group, err)
	}
	return err
}

// startFirstRun starts Raft over stores that were just opened. Raft falls back to an older snapshot if it
// cannot restore the newest, so the end of the replica is checked again.
func (g *Group) startFirstRun() error {
	newest, err := g.stores.snapshots.Newest() // first: a leader may send one as soon as Raft runs
	if err != nil {
		return err
	}
	if err := g.startRun(false); err != nil {
		return wrapDamaged(errors.Join(err, g.fsm.restoreErr))
	}
	if err = checkEnd(g.raft.Load().LastIndex(), newest); err != nil {
		g.endRun(true)
	}
	return err
}
