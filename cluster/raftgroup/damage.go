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
	"warren/storage/vfs"
)

// ErrDamaged means that this node's replica of a group has lost data that it may have acknowledged.
// Cluster.OpenGroup returns it, and Cluster.Rebuild repairs it.
var ErrDamaged = errors.New("this replica is damaged")

// wrapDamaged wraps the corruption errors of the stores in ErrDamaged.
func wrapDamaged(err error) error {
	if errors.Is(err, raftlog.ErrDamaged) || errors.Is(err, snapshot.ErrDamaged) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// MarkDamaged records that the Machine has lost data while the log is intact. This node stops campaigning,
// and if it leads, Damaged signals that it should transfer leadership. The replica keeps voting and
// acknowledging entries until it is rebuilt, because both depend only on the log.
func (g *Group) MarkDamaged(cause error) { g.markDamaged(cause, transport.Damaged) }

func (g *Group) markDamaged(cause error, state int32) {
	if g.health.Degrade(state) {
		g.damageCause.Store(&cause)
		g.log.Error("replica is damaged", "err", cause)
	}
}

// Damaged returns the reason why this replica must not lead, or nil if it is healthy or being rebuilt.
func (g *Group) Damaged() error {
	if cause := g.damageCause.Load(); cause != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, *cause)
	}
	return nil
}

// IsRebuilding reports whether this replica is being rebuilt from its peers.
func (g *Group) IsRebuilding() bool { return g.health.State.Load() == transport.Rebuilding }

// guardedLog wraps the log for one run of Raft. It throttles reads to the Machine's pace, and takes the
// replica out of service when an entry cannot be read.
type guardedLog struct {
	groupLog
	group *Group
	run   *raftRun
}

// headReader is a log that can read an entry without its data, except for configuration entries. The Bolt log
// does not implement it.
type headReader interface {
	GetHead(index uint64, l *raft.Log) error
}

func (w guardedLog) GetLog(index uint64, l *raft.Log) error {
	toApply := w.group.throttleRead(index)
	read := w.groupLog.GetLog
	if log, ok := w.groupLog.(headReader); ok && !w.run.initialScanDone.Load() {
		read = log.GetHead
	}
	err := read(index, l)
	switch {
	case err == nil:
		if toApply {
			w.group.fsm.unappliedBytes.Add(int64(len(l.Data)))
		}
		return nil
	case errors.Is(err, raft.ErrLogNotFound) && !w.run.initialScanDone.Load(): // Raft reads all entries after its snapshot
		w.run.failAndExit(w.group, fmt.Errorf("entry %d is missing, and no readable snapshot covers it: %w", index, raftlog.ErrDamaged))
	case errors.Is(err, raft.ErrLogNotFound):
		// Raft also probes indexes past the end or covered by a snapshot. But an entry that is committed and
		// not applied must exist.
		r := w.run.startedRaft.Load()
		if r == nil || index <= w.group.AppliedIndex() || index <= r.AppliedIndex() || index > r.CommitIndex() {
			return err
		}
		w.run.failAndExit(w.group, fmt.Errorf("entry %d is committed and missing: %w", index, raftlog.ErrDamaged))
	case w.run.mayPanic(index):
		w.run.failAndExit(w.group, err)
	case !w.group.closing.Load():
		w.group.markDamaged(err, transport.LogLost) // a leader continues until another node has taken over
	}
	return err
}

// mayPanic reports whether Raft v1.8.0 would panic if it could not read the entry at index. It panics at
// startup, and when it reads an entry to apply it. If in doubt, mayPanic returns true.
func (r *raftRun) mayPanic(index uint64) bool {
	raft := r.startedRaft.Load()
	return raft == nil || index > raft.AppliedIndex() && index <= raft.CommitIndex()
}

// fail stops a run whose log, term or vote is damaged.
func (r *raftRun) fail(g *Group, cause error) {
	g.markDamaged(cause, transport.LogLost)
	g.leadership.requestRestart(restartReason{description: cause.Error()})
	r.failOnce.Do(func() { close(r.failed) }) // last, so that waiters see the state set above
}

// failAndExit is like fail, for errors on which Raft would panic. It also exits the calling goroutine, which
// belongs to Raft. The goroutine's deferred calls run, so the rest of Raft shuts down normally, and nothing
// is falsely reported as stored, voted for or applied.
func (r *raftRun) failAndExit(g *Group, cause error) {
	r.fail(g, cause)
	runtime.Goexit()
}

// abortAfterTruncation stops a run whose last index is wrong. Raft v1.8.0 first deletes entries that conflict
// with the leader's. If storing the new entries then fails, as on a full disk, Raft keeps reporting the
// deleted last index. The node could win an election with that index, and leave a gap in the log. The run
// therefore sends nothing more. The next run starts from the actual end of the log; the deleted entries were
// never committed.
func (r *raftRun) abortAfterTruncation(g *Group, cause error) {
	r.abort(g, "the log was truncated, and the replacement entries were not stored: "+cause.Error())
}

// abort replaces the run with one that starts from the actual end of the log.
func (r *raftRun) abort(g *Group, reason string) {
	g.leadership.requestRestart(restartReason{description: reason})
	r.failOnce.Do(func() { close(r.failed) })
	runtime.Goexit() // as in failAndExit
}

func (w guardedLog) StoreLogs(logs []*raft.Log) error {
	r := w.run.startedRaft.Load()
	isLeader := r != nil && r.State() == raft.Leader
	if isLeader && !changesMembers(logs) {
		w.run.lastSentAhead.Store(logs[len(logs)-1].Index)
		w.run.transport.SendAhead(logs, r.CommitIndex())
	}
	storedPart, err := w.storeAfterCauses(logs, isLeader)
	if isLeader && changesMembers(logs) {
		w.run.transport.SkipDelay() // the transport has not seen these entries, and the majority changes
	}
	w.group.health.RefusedBytes.Store(0)
	w.group.health.LacksSpace.Store(vfs.IsFull(err))
	if err != nil {
		w.run.transport.Promise().RecordLogFailure()
	}
	switch {
	case err == nil:
		w.run.tailTruncated.Store(false)
	case errors.Is(err, raftlog.ErrDamaged):
		w.run.fail(w.group, err)
	case w.run.tailTruncated.Load():
		w.run.abortAfterTruncation(w.group, err)
	case storedPart: // Raft assumes that it has none of the entries, and would overlook a membership change among them
		w.run.abort(w.group, "only some of the entries were stored: "+err.Error())
	case isLeader && changesMembers(logs):
		// Raft v1.8.0 keeps using a configuration that it could not store, and would write it into its next
		// snapshot. The next run starts with the configuration in the log.
		w.group.leadership.requestRestart(restartReason{description: "a membership change could not be stored: " + err.Error()})
	}
	return err
}

func changesMembers(logs []*raft.Log) bool {
	return slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration })
}

func (w guardedLog) DeleteRange(first, last uint64) error {
	end, err := w.LastIndex()
	if last < end {
		last = w.group.limitCompaction(w.run, first, last)
	}
	if err == nil && first <= last {
		err = w.groupLog.DeleteRange(first, last)
	}
	if errors.Is(err, raftlog.ErrDamaged) {
		w.run.fail(w.group, err)
		return err
	}
	if last < end { // compaction after a snapshot
		return err
	}
	if newEnd, indexErr := w.LastIndex(); newEnd < end || indexErr != nil {
		w.run.tailTruncated.Store(true)
		if err != nil { // partially deleted
			w.run.abortAfterTruncation(w.group, err)
		}
	}
	return err
}

// guardedStable wraps the store of the term and vote for one run of Raft. If they cannot be read or written,
// no vote is granted.
//
// Raft v1.8.0 stores a vote's term and then its candidate. A crash in between attributes an older vote's
// candidate to the new term, and Raft then grants that candidate the vote again without checking its log
// (hashicorp/raft #661). guardedStable therefore stores and reports votes differently:
//
//   - The candidate is stored before the vote's term. After a crash in between, the candidate is paired with
//     the previous vote's term and has no effect, because Raft has already stored the new current term and
//     grants no vote in an older term. No response has been sent yet, so the node may still vote.
//   - A stored vote is reported as cast for noCandidate, since an older build may have left a partially
//     written vote, which is undetectable. This is harmless, because a candidate asks only once per term.
//   - Since the real candidate is never read, noCandidate is stored instead, and only with the first vote.
//     This saves a sync in each later election, while clients wait. It is safe: as long as any candidate is
//     stored, the vote's term alone makes Raft reject a second vote.
type guardedStable struct {
	raft.StableStore
	group           *Group
	run             *raftRun
	pendingVoteTerm uint64 // of a vote whose candidate is not set yet; owned by Raft's main loop
}

// The keys under which Raft v1.8.0 stores the term and vote.
var (
	keyCurrentTerm   = []byte("CurrentTerm")
	keyVoteTerm      = []byte("LastVoteTerm")
	keyVoteCandidate = []byte("LastVoteCand")
)

// noCandidate is an address that no node has.
var noCandidate = []byte("\x00")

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

func (w *guardedStable) GetUint64(k []byte) (uint64, error) {
	v, err := w.StableStore.GetUint64(k)
	if errors.Is(err, raftlog.ErrDamaged) {
		w.run.fail(w.group, err)
	}
	return v, err
}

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

// storeVote records that the vote of w.pendingVoteTerm is cast.
func (w *guardedStable) storeVote() error {
	if candidate, err := w.StableStore.Get(keyVoteCandidate); err != nil || !bytes.Equal(candidate, noCandidate) {
		if err := w.StableStore.Set(keyVoteCandidate, noCandidate); err != nil {
			return err
		}
	}
	return w.StableStore.SetUint64(keyVoteTerm, w.pendingVoteTerm)
}

func (w *guardedStable) SetUint64(k []byte, v uint64) error {
	if bytes.Equal(k, keyVoteTerm) {
		w.pendingVoteTerm = v
		return nil
	}
	err := w.StableStore.SetUint64(k, v)
	if errors.Is(err, raftlog.ErrDamaged) {
		w.run.failAndExit(w.group, err)
	}
	return err
}

// startFirstRun starts Raft on stores that were just opened. Raft falls back to an older snapshot if it
// cannot restore the newest, so the replica's last index is checked again.
func (g *Group) startFirstRun() error {
	newest, err := g.stores.snapshots.HighestIndex() // read before Raft starts, because a leader may then send a newer snapshot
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
