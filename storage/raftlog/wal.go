package raftlog

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/budget"
	"warren/storage/vfs"
)

// WALFileBytes is the size of a WAL's files, unless its Options say otherwise.
const WALFileBytes = 64 << 20

const (
	walFileBytesMax = 1 << 30
	walCacheBytes   = 8 << 20
	// batchBytesMax is how much one write takes of what is queued; a single
	// larger request is written whole.
	batchBytesMax = 8 << 20
	// entryBytesMax bounds what is stored at once: offsets in a file have 32 bits.
	entryBytesMax = 1 << 30
	// zeroFillBytes is how much of a new file is written with zeros at a time.
	zeroFillBytes = 128 << 10
)

// Errors of a WAL that callers test for.
var (
	// ErrDamaged says that bytes on disk are not those that were written.
	ErrDamaged = errors.New("the log is damaged")
	// ErrClosed says that the WAL is closed.
	ErrClosed = errors.New("the log is closed")
)

// WAL is the Raft logs of many groups in one sequence of files. Safe for
// concurrent use.
//
// There is at most one write at a time. Whoever stores something while none
// goes on does the write itself, for all that is queued by then, so that an
// idle WAL costs a lone append no change of goroutines; what is queued
// meanwhile goes together in the next write, by the first of those who wait.
type WAL struct {
	fs   vfs.FS
	dir  string
	opts Options

	fresh bool

	mu sync.Mutex
	// damage is why no group can be trusted but those in anew, which began anew
	// behind the damage, and damaged why one cannot. Set by recovery; Drop mends.
	damage  error
	damaged map[uint64]error
	rebuilt map[uint64]bool
	queue   []*request
	writing bool // somebody writes, and will wake the first in queue
	closed  bool
	groups  map[uint64]*GroupLog
	files   []*walFile // in order; the last one is written to

	// Owned by whoever writes.
	file          *walFile
	off           int64 // where the next write begins, and how much of file is synced
	prevSeq       uint64
	prevEnd       int64
	failed        error // of a write: the file cannot be trusted any more
	abandoned     bool  // the file is not written to any more
	truncatedLogs int   // logs whose end is being replaced
	pages         pageBuffer
	syncer        vfs.Syncer
	batch         []*request
	batchRefs     []ref // of the batch's entries
	watchdog      *watchdog

	recycler recycler
	cached   budget.Meter // bytes in all tails

	rounds, written, slowWrites, rewritten, recycled atomic.Uint64
	writeNanos                                       atomic.Int64 // nanoseconds
}

// walFile is one of the WAL's files.
type walFile struct {
	seq        uint64
	path       string
	f          vfs.File
	header     []byte // its header, if it was made in this run
	seed       uint32
	size       int64        // up to where it is allocated
	live       atomic.Int64 // bytes of entries that a group needs
	hasRecords atomic.Bool  // something was written to it, and is durable
	writtenTo  int64        // up to where its blocks were written before; owned by whoever writes
}

// WALStats are a WAL's figures.
type WALStats struct {
	Rounds     uint64        // writes, each with one sync
	Time       time.Duration // that these took together
	Bytes      uint64        // written
	SlowWrites uint64
	Carried    uint64 // entries copied to let a file go
	Recycled   uint64 // files used again
	Files      int
	FileBytes  int64 // of all of them
}

// OpenWAL opens the WAL in dir, or makes it. The folder that dir is in must
// exist. What is on disk is read and checked once, and a file is begun; what a
// crash cut short is cut off. Damage to what may have been acknowledged is no
// error yet: Group answers it for each group that it may concern.
func OpenWAL(fs vfs.FS, dir string, o Options) (*WAL, error) {
	if o.Log == nil || o.Fatal == nil {
		return nil, errors.New("open log: no logger or no Fatal")
	}
	if o.FileBytes == 0 {
		o.FileBytes = WALFileBytes
	}
	if o.FileBytes < headerBytes+recordHead || o.FileBytes > walFileBytesMax {
		return nil, fmt.Errorf("open log: files of %d bytes, the limit is %d", o.FileBytes, walFileBytesMax)
	}
	switch {
	case o.CacheBytes == 0:
		o.CacheBytes = walCacheBytes
	case o.CacheBytes < 0:
		o.CacheBytes = 0
	}
	if o.SlowAfter == 0 {
		o.SlowAfter = time.Second
	}
	if o.HungAfter == 0 {
		o.HungAfter = 5 * time.Second
	}
	w := &WAL{fs: fs, dir: dir, opts: o, groups: map[uint64]*GroupLog{}, damaged: map[uint64]error{}, rebuilt: map[uint64]bool{}}
	w.syncer.OwnThread, w.cached.Account = o.OwnThread, o.Memory
	if err := w.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("open log %s: %w", dir, err), w.closeFiles())
	}
	w.recycler.start()
	return w, nil
}

func (w *WAL) open() error {
	if err := w.fs.MkdirAll(w.dir); err != nil {
		return err
	}
	if err := w.fs.SyncDir(filepath.Dir(w.dir)); err != nil {
		return err
	}
	next, err := w.recover()
	if err != nil {
		return err
	}
	w.watchdog = newWatchdog(w.opts.SlowAfter, w.opts.HungAfter, func() {
		w.slowWrites.Add(1)
		w.opts.Log.Warn("slow disk", "operation", "write the log", "dir", w.dir, "slower_than", w.opts.SlowAfter)
	}, func() {
		w.opts.Fatal(fmt.Errorf("%s: write the log: %w for %s", w.dir, ErrHung, w.opts.HungAfter))
	})
	w.recycler.init(w, next)
	f, err := w.createFirstFile()
	if err != nil {
		return err
	}
	w.switchToFile(f)
	// This file says now where the one before it ends. From here on nothing that
	// a crash left behind that end can be taken for a record.
	return w.write(w.appendBatch(w.pages.appendSlice()))
}

// Fresh reports whether OpenWAL found no file.
func (w *WAL) Fresh() bool { return w.fresh }

// Group is the log of a group; empty if the WAL has nothing of it. The error
// says which file is damaged, and where, if the group cannot be trusted: it
// must neither vote nor acknowledge.
func (w *WAL) Group(gid uint64) (*GroupLog, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.damage != nil && !w.rebuilt[gid] {
		return nil, w.damage
	}
	if err := w.damaged[gid]; err != nil {
		return nil, err
	}
	return w.group(gid), nil
}

// group finds or makes a group's log. The lock is held.
func (w *WAL) group(gid uint64) *GroupLog {
	g := w.groups[gid]
	if g == nil {
		g = &GroupLog{wal: w, gid: gid, tail: tailCache{bytesMax: math.MaxInt64, total: &w.cached}, pinned: make(chan struct{}, 1), aged: make(chan struct{}, 1)}
		w.groups[gid] = g
	}
	return g
}

// allGroups are the groups so far.
func (w *WAL) allGroups() []*GroupLog {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := make([]*GroupLog, 0, len(w.groups))
	for _, g := range w.groups {
		all = append(all, g)
	}
	return all
}

// Close waits for writes that go on, notes on disk that the log ends here, and
// closes the files. Nothing may be stored or read afterwards.
func (w *WAL) Close() error {
	err := w.submit(&request{op: opClose}, true) // the last in the queue
	if errors.Is(err, ErrClosed) {
		return nil
	}
	w.recycler.close()
	if err != nil {
		err = fmt.Errorf("close log %s: %w", w.dir, err)
	}
	return errors.Join(err, w.closeFiles())
}

func (w *WAL) closeFiles() (err error) {
	w.syncer.Close()
	if w.watchdog != nil {
		w.watchdog.end()
	}
	for _, f := range w.files {
		err = errors.Join(err, f.f.Close())
	}
	for len(w.recycler.spares) > 0 { // nobody takes one any more
		err = errors.Join(err, (<-w.recycler.spares).f.Close())
	}
	return err
}

// Stats are the figures so far.
func (w *WAL) Stats() WALStats {
	s := WALStats{
		Rounds: w.rounds.Load(), Time: time.Duration(w.writeNanos.Load()), Bytes: w.written.Load(), SlowWrites: w.slowWrites.Load(),
		Carried: w.rewritten.Load(), Recycled: w.recycled.Load(),
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s.Files = len(w.files)
	for _, f := range w.files {
		s.FileBytes += f.size
	}
	return s
}
