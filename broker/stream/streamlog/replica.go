package streamlog

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/internal/recent"
	"warren/mq"
	"warren/storage/streamfile"
)

// A late batch recreates a deleted stream at offset 0, until a leader that knows of the deletion deletes it
// again. A replica therefore hides recently deleted streams from readers, whose metadata may be stale too.
// Hiding changes no replicated state. It expires after deletedTTL, because disaster recovery can restore
// metadata in which the stream exists.
const (
	deletedMax = 1 << 14
	deletedTTL = 10 * time.Minute
)

// Replica holds the streams of one group. Apply, Write, Capture and Restore are called by the goroutine that
// applies the log. The other methods are safe for concurrent use.
type Replica struct {
	cache         *streamfile.Cache // shared by all replicas of the node
	dir           string
	log           *slog.Logger
	onDamage      func(error) // called without mu
	stopRetries   chan struct{}
	seekSem       chan struct{}
	stopOnce      sync.Once
	segmentSealed chan struct{}

	fx          stream.Effects // effects applied since the last Write
	entryWrites int            // the index in fx.Writes at which the last Apply began
	buf         []byte
	writeErr    error // set if a write was abandoned, in which case the files lack part of the state

	mu              sync.Mutex // never held during I/O
	state           *stream.State
	applied         uint64 // the index of the last Apply
	folder          *streamfile.Folder
	writtenExtents  map[mq.QueueID]extent
	recentlyDeleted recent.Map[mq.QueueID, struct{}]
	waiters         map[mq.QueueID]*readWaiters
	closed          bool
}

// Open returns an empty replica whose files are in dir, and discards the directory's former contents.
func Open(cache *streamfile.Cache, dir string, log *slog.Logger) (*Replica, error) {
	if err := cache.FS().Remove(dir); err != nil {
		return nil, fmt.Errorf("empty the folder of streams: %w", err)
	}
	r := &Replica{
		cache: cache, dir: dir, log: log, onDamage: func(error) {}, stopRetries: make(chan struct{}), segmentSealed: make(chan struct{}, 1),
		state: stream.New(), writtenExtents: map[mq.QueueID]extent{}, waiters: map[mq.QueueID]*readWaiters{},
		seekSem: make(chan struct{}, seeksMax), recentlyDeleted: recent.New[mq.QueueID, struct{}](deletedMax, deletedTTL),
	}
	var err error
	r.folder, err = r.newFolder()
	return r, err
}

// newFolder creates a folder for the files of one state. Its name is unique, because a capture retains its
// folder after a restore or Close.
func (r *Replica) newFolder() (*streamfile.Folder, error) {
	return r.cache.Create(filepath.Join(r.dir, strings.ToLower(rand.Text()[:12])))
}

// OnDamage sets the function that is called when a file is missing or corrupt. It must be called before the
// replica is used.
func (r *Replica) OnDamage(f func(error)) { r.onDamage = f }

// Apply applies the effects of one log entry to the state. The entry's memory must stay valid until Write.
func (r *Replica) Apply(entry stream.LogEntry, fx *queue.Effects) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied, r.entryWrites = entry.Index, len(r.fx.Writes)
	for i := range fx.Streamed {
		m := &fx.Streamed[i]
		if m.Flags&queue.StreamCommand == 0 {
			r.state.Add(entry, m.Queue, m.Content, &r.fx)
		} else if err := r.state.Command(entry, m.Queue, m.Content, &r.fx); err != nil {
			r.log.Error("ignored a command of a stream", "stream", uint64(m.Queue), "index", entry.Index, "err", err)
		}
	}
	for _, pruned := range fx.Mirror.Pruned {
		r.state.Prune(pruned, &r.fx)
		if r.state.Stream(pruned.ID).Stats().Segments == 0 {
			delete(r.writtenExtents, pruned.ID)
		}
	}
	for _, id := range fx.Mirror.RolledBack {
		r.state.DropStaged(id, &r.fx)
	}
	for _, id := range fx.Mirror.Salvaged {
		r.state.CommitStaged(id, &r.fx)
	}
	for _, id := range fx.Deleted {
		r.state.DropStaged(id, &r.fx)
		r.state.Delete(id, &r.fx)
		delete(r.writtenExtents, id)
		r.recentlyDeleted.Put(id, struct{}{})
		r.wakeReadersLocked(id)
	}
	for _, id := range fx.Mirror.Forked {
		r.state.Fork(entry, id)
	}
}

// EachPublished calls visit for each chunk that the last Apply has added, except for restored ones. Call it
// before Write.
func (r *Replica) EachPublished(visit func(id mq.QueueID, messages uint64)) {
	for i := r.entryWrites; i < len(r.fx.Writes); i++ {
		if w := &r.fx.Writes[i]; len(w.Records) > 0 {
			visit(mq.QueueID(w.Segment.Stream), uint64(w.Header.Records))
		}
	}
}

// Inspect calls f with the state of a stream, which is nil if it has had no entry. The state includes
// messages that are not written yet. f must not block or retain the stream.
func (r *Replica) Inspect(id mq.QueueID, f func(*stream.Stream)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.state.Stream(id))
}

// Stats returns the statistics of a stream, as far as this replica has applied the log.
func (r *Replica) Stats(id mq.QueueID) (stats mq.StreamStats) {
	r.Inspect(id, func(st *stream.Stream) { stats = st.Stats() })
	return stats
}

// Lacks is stream.State.Lacks.
func (r *Replica) Lacks(id mq.QueueID, command mq.Content) (from uint64, lacking bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.Lacks(id, command)
}

// ForgetDeletions stops hiding recently deleted streams. A standby calls it, because it may copy a stream that
// it has discarded, and applies no late batch.
func (r *Replica) ForgetDeletions() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recentlyDeleted = recent.New[mq.QueueID, struct{}](deletedMax, deletedTTL)
}

// Digest returns the digest of the state.
func (r *Replica) Digest() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.Digest()
}

// Bytes returns the size of the files.
func (r *Replica) Bytes() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.Bytes()
}

// EachSize calls visit for each stream that has files. visit must not block.
func (r *Replica) EachSize(visit func(id mq.QueueID, bytes int64)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, bytes := range r.state.Sizes() {
		visit(id, bytes)
	}
}

// StopRetries permanently ends the retries of Write. Closing a group waits for Write, so it calls StopRetries
// first.
func (r *Replica) StopRetries() { r.stopOnce.Do(func() { close(r.stopRetries) }) }

// Close ends all reads and removes the files. Snapshots keep their own links to them.
func (r *Replica) Close() {
	r.StopRetries()
	r.mu.Lock()
	folder := r.folder
	r.closed = true
	r.wakeAllLocked()
	r.mu.Unlock()
	r.logRemovalError(folder.Close())
}

func (r *Replica) logRemovalError(err error) {
	if err != nil {
		r.log.Warn("failed to delete a stream's files", "err", err)
	}
}
