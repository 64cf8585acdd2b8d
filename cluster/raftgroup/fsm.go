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

// fsm is the raft.BatchingFSM around a Machine. Being a batching one is
// not about speed only: a plain FSM never sees membership entries, and Raft
// then refuses to snapshot an idle group after every membership change.
//
// Raft calls ApplyBatch, Snapshot and Restore from one goroutine; Restore also
// from NewRaft, before that goroutine exists.
type fsm struct {
	machine Machine
	fatal   func(error)
	// beforeRestore hears of every snapshot that Raft wants restored, before it is
	// (an error refuses it); the function it answers is called after it.
	beforeRestore func(m raft.SnapshotMeta) (after func(), err error)
	// onRestored hears what became of one that a leader sent.
	onRestored func(err error)
	// beforeApply, if set, is called before the Machine is given entries. It may block.
	beforeApply func()
	// onApplied hears of every batch: how many real entries it had, and the last
	// entry of any kind.
	onApplied func(entries int, last *raft.Log)
	// memoryOf is Entry.Memory. Only onApplied releases that.
	memoryOf func(*raft.Log) *buffer.Shared

	entries []Entry      // reused between batches
	waiting budget.Meter // the entries that Raft has read from the log, and that are not applied yet

	starting   atomic.Bool // NewRaft runs: another snapshot may take the place of a bad one
	restoreErr error       // why snapshots were not restored while it ran
	config     atomic.Pointer[configuration]
	applied    atomic.Uint64 // newest index that the Machine has applied
	seen       entryID       // newest entry of this run; lags behind applied while a restarted Raft replays
	growth     growth        // of the log since the last snapshot
	// base is the last entry of the newest snapshot that was taken of the Machine or restored into it.
	base atomic.Pointer[entryID]

	watchMu sync.Mutex
	changed chan struct{} // closed and replaced when applied moves; nil while nobody waits
}

// configuration is a committed membership and the index of its entry.
type configuration struct {
	index   uint64
	servers []raft.Server
}

// errReplaying refuses a snapshot while a Raft that was restarted in place
// replays entries that the Machine has already applied: Raft would label the
// Machine's newer state with its older index.
var errReplaying = errors.New("no snapshot while entries are replayed")

// Apply is required by raft.FSM; Raft prefers ApplyBatch.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch hands the commands among logs to the Machine. Membership entries
// and our own no-ops (commands without data) need a slot in the answer only.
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
			part := f.nextPart(f.entries[done:])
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
			flush() // results of a run of entries are copied as one piece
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
	f.seen = entryID{last.Index, last.Term}
	f.waiting.Release(min(bytes, f.waiting.Bytes()))
	f.growth.add(bytes, int64(count))
	if last.Index > applied {
		f.setApplied(last.Index)
	}
	f.onApplied(count, last)
	return results
}

// nextPart returns the entries to apply next: all, unless the test hook has blocked. Then it is
// one entry, so that a lagging node shows each intermediate state. Raft may end a batch after
// any entry, so a Machine cannot tell the difference.
func (f *fsm) nextPart(entries []Entry) []Entry {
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

// watch returns the applied index, and a mailbox that is closed once it moves.
func (f *fsm) watch() (uint64, <-chan struct{}) {
	f.watchMu.Lock()
	defer f.watchMu.Unlock()
	if f.changed == nil {
		f.changed = make(chan struct{})
	}
	return f.applied.Load(), f.changed
}

// Snapshot captures the Machine for Raft.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.seen.index < f.applied.Load() {
		return nil, errReplaying
	}
	s, err := f.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	at, last := f.growth.mark(), f.seen
	return capturedSnapshot{s, func() {
		f.growth.cover(at)
		if old := f.base.Load(); old == nil || old.index < last.index { // a leader's may have been restored meanwhile
			f.base.CompareAndSwap(old, &last)
		}
	}}, nil
}

// Restore replaces the Machine's state. During NewRaft an error makes Raft try
// the snapshot before. Later a leader has sent it, and an error leaves all as it
// was: the Machine has its state, and Raft v1.8.0 moves its indexes and cuts its
// log only after this. The leader hears of it, not that this replica has what
// the snapshot has, and sends it again in a while.
func (f *fsm) Restore(rc io.ReadCloser) error {
	replaced, err := f.restore(rc)
	switch {
	case err == nil:
		f.onRestored(nil) // also if Raft has just begun: a leader may have sent it
	case f.starting.Load():
		f.restoreErr = errors.Join(f.restoreErr, err)
	case replaced: // there is no way back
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
	after, err := f.beforeRestore(meta)
	if err != nil {
		return false, fmt.Errorf("restore snapshot %s: %w", meta.ID, err)
	}
	if err := f.machine.Restore(r); err != nil {
		return false, fmt.Errorf("restore snapshot %s: %w", meta.ID, err)
	}
	// The checksum is checked at the end of the file: the state counts only
	// once the reader has said io.EOF.
	n, err := io.Copy(io.Discard, r)
	if err != nil {
		return true, fmt.Errorf("restore snapshot %s: %w", meta.ID, err)
	}
	if n != 0 {
		return true, fmt.Errorf("restore snapshot %s: the machine left %d bytes unread", meta.ID, n)
	}
	f.seen = entryID{meta.Index, meta.Term}
	f.config.Store(&configuration{meta.ConfigurationIndex, meta.Configuration.Servers})
	f.growth.cover(f.growth.mark())
	f.setApplied(meta.Index)
	after()
	f.base.Store(&entryID{meta.Index, meta.Term}) // last: after may say that the log contradicts it
	return true, nil
}

// snapshotReader finds our snapshot store's reader below Raft's counting one.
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

// capturedSnapshot is a Machine's Snapshot as Raft wants it.
type capturedSnapshot struct {
	Snapshot
	written func() // it is on disk
}

// Persist writes the state. Raft closes or cancels the sink after us as well;
// the sink bears that.
func (c capturedSnapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := c.WriteTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	c.written()
	return nil
}
