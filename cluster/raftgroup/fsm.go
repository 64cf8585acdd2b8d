package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/internal/budget"
	"warren/internal/buffer"
	"warren/storage/snapshot"
)

// fsm adapts a Machine to raft.BatchingFSM. Batching is not only for speed: a plain FSM never sees membership
// entries, and Raft then refuses to snapshot an idle group after a membership change.
//
// Raft calls ApplyBatch, Snapshot and Restore from one goroutine. It also calls Restore from NewRaft, before
// that goroutine exists.
type fsm struct {
	machine Machine
	fatal   func(error)
	// beforeRestore is called before each snapshot is restored, and rejects it by returning an error. The
	// function that it returns is called after the restore.
	beforeRestore func(m raft.SnapshotMeta) (after func(), err error)
	// onRestored receives the result of restoring a leader's snapshot.
	onRestored func(err error)
	// beforeApply, if set, is called before the Machine is given entries. It may block.
	beforeApply func()
	// onApplied is called after each batch, with the number of entries passed to the Machine, and the last
	// entry of any type.
	onApplied func(entries int, last *raft.Log)
	// memoryOf returns Entry.Memory. Only onApplied releases that memory.
	memoryOf func(*raft.Log) *buffer.Shared

	entries        []Entry      // reused between batches
	unappliedBytes budget.Meter // the entries that Raft has read from the log, and that are not applied yet

	starting   atomic.Bool // NewRaft is running, and may fall back to another snapshot
	restoreErr error       // the restore errors during NewRaft
	config     atomic.Pointer[configuration]
	applied    atomic.Uint64 // newest index that the Machine has applied
	lastSeen   entryID       // newest entry of this run; lags behind applied while a restarted Raft replays
	logGrowth  logGrowth     // since the last snapshot
	// snapshotBase is the last entry of the newest snapshot that was taken of the Machine or restored into it.
	snapshotBase atomic.Pointer[entryID]

	watchMu sync.Mutex
	changed chan struct{} // closed when applied advances; nil without waiters
}

// configuration is a committed membership and the index of its entry.
type configuration struct {
	index   uint64
	servers []raft.Server
}

// errReplaying rejects a snapshot while a Raft that was restarted in place replays entries that the Machine
// has already applied. Raft would label the Machine's newer state with its older index.
var errReplaying = errors.New("no snapshot while entries are replayed")

// Apply is required by raft.FSM; Raft prefers ApplyBatch.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch passes the commands among logs to the Machine. Membership entries and no-ops (commands without
// data) get a nil result.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	applied := f.applied.Load()
	f.entries = f.entries[:0]
	first, bytes := -1, int64(0)
	flush := func() {
		if len(f.entries) == 0 {
			return
		}
		for done := 0; done < len(f.entries); {
			part := f.nextEntriesToApply(f.entries[done:])
			partResults := f.machine.Apply(part)
			if len(partResults) != len(part) {
				panic(fmt.Sprintf("machine answered %d results to %d entries", len(partResults), len(part)))
			}
			done += copy(results[first+done:], partResults)
		}
		clear(f.entries) // do not keep the data alive
		f.entries, first = f.entries[:0], -1
	}
	count := 0
	for i, l := range logs {
		if l.Type == raft.LogConfiguration {
			f.config.Store(&configuration{l.Index, raft.DecodeConfiguration(l.Data).Servers})
		}
		if l.Type != raft.LogCommand || len(l.Data) == 0 || l.Index <= applied {
			flush() // so that each run of results is contiguous
			continue
		}
		if first < 0 {
			first = i
		}
		f.entries = append(f.entries, Entry{Index: l.Index, Term: l.Term, Data: l.Data, Memory: f.memoryOf(l)})
		bytes += int64(len(l.Data))
		count++
	}
	flush()
	last := logs[len(logs)-1]
	f.lastSeen = entryID{last.Index, last.Term}
	f.unappliedBytes.Release(min(bytes, f.unappliedBytes.Bytes()))
	f.logGrowth.add(bytes, int64(count))
	if last.Index > applied {
		f.setApplied(last.Index)
	}
	f.onApplied(count, last)
	return results
}

// nextEntriesToApply returns the entries to apply next. Normally that is all of them. If the test hook
// beforeApply has blocked, it is a single entry, so that a lagging node shows each intermediate state. Raft
// may end a batch after any entry, so a Machine cannot tell the difference.
func (f *fsm) nextEntriesToApply(entries []Entry) []Entry {
	if f.beforeApply == nil {
		return entries
	}
	began := time.Now()
	f.beforeApply()
	if time.Since(began) >= time.Millisecond {
		return entries[:1]
	}
	return entries
}

func (f *fsm) setApplied(index uint64) {
	f.watchMu.Lock()
	f.applied.Store(index)
	changed := f.changed
	f.changed = nil
	f.watchMu.Unlock()
	if changed != nil {
		close(changed)
	}
}

// watch returns the applied index, and a channel that is closed when it advances.
func (f *fsm) watch() (uint64, <-chan struct{}) {
	f.watchMu.Lock()
	defer f.watchMu.Unlock()
	if f.changed == nil {
		f.changed = make(chan struct{})
	}
	return f.applied.Load(), f.changed
}

func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.lastSeen.index < f.applied.Load() {
		return nil, errReplaying
	}
	s, err := f.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	growthAtCapture, last := f.logGrowth.mark(), f.lastSeen
	return capturedSnapshot{s, func() {
		f.logGrowth.markCovered(growthAtCapture)
		if old := f.snapshotBase.Load(); old == nil || old.index < last.index { // a newer snapshot from a leader may have been restored meanwhile
			f.snapshotBase.CompareAndSwap(old, &last)
		}
	}}, nil
}

// Restore replaces the Machine's state. During NewRaft, an error makes Raft try the previous snapshot. Later,
// the snapshot comes from a leader, and an error changes nothing: the Machine keeps its state, and Raft
// v1.8.0 advances its indexes and truncates its log only after a success. The leader gets the error instead
// of an acknowledgement, and retries later.
func (f *fsm) Restore(rc io.ReadCloser) error {
	replaced, err := f.restore(rc)
	switch {
	case err == nil:
		f.onRestored(nil) // also during NewRaft, since the stored snapshot may have come from a leader
	case f.starting.Load():
		f.restoreErr = errors.Join(f.restoreErr, err)
	case replaced: // the old state is gone
		f.fatal(err)
	default:
		f.onRestored(err)
	}
	return err
}

func (f *fsm) restore(rc io.ReadCloser) (replaced bool, err error) {
	r, ok := snapshotReader(rc)
	if !ok {
		return false, fmt.Errorf("restore: not a reader of our snapshot store: %T", rc)
	}
	meta := r.Meta()
	afterRestore, err := f.beforeRestore(meta)
	if err != nil {
		return false, fmt.Errorf("restore snapshot %s: %w", meta.ID, err)
	}
	if err := f.machine.Restore(r); err != nil {
		return false, fmt.Errorf("restore snapshot %s: %w", meta.ID, err)
	}
	// The checksum is verified at the end of the file, so the state is valid only after io.EOF.
	n, err := io.Copy(io.Discard, r)
	if err != nil {
		return true, fmt.Errorf("restore snapshot %s: %w", meta.ID, err)
	}
	if n != 0 {
		return true, fmt.Errorf("restore snapshot %s: the machine left %d bytes unread", meta.ID, n)
	}
	f.lastSeen = entryID{meta.Index, meta.Term}
	f.config.Store(&configuration{meta.ConfigurationIndex, meta.Configuration.Servers})
	f.logGrowth.markCovered(f.logGrowth.mark())
	f.setApplied(meta.Index)
	afterRestore()
	f.snapshotBase.Store(&entryID{meta.Index, meta.Term}) // stored last, because the callback may first record that the log contradicts the snapshot
	return true, nil
}

// snapshotReader unwraps Raft's counting reader to find the snapshot store's reader.
func snapshotReader(rc io.ReadCloser) (*snapshot.Reader, bool) {
	for {
		switch r := rc.(type) {
		case *snapshot.Reader:
			return r, true
		case raft.ReadCloserWrapper:
			rc = r.WrappedReadCloser()
		default:
			return nil, false
		}
	}
}

// capturedSnapshot adapts a Snapshot to raft.FSMSnapshot.
type capturedSnapshot struct {
	Snapshot
	onPersisted func() // called once the snapshot is on disk
}

// Persist writes the state. Raft closes or cancels the sink again afterwards, which the sink tolerates.
func (c capturedSnapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := c.WriteTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	c.onPersisted()
	return nil
}
