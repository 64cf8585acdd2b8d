package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"warren/internal/budget"
	"warren/storage/vfs"
)

const (
	// lockWaitMax is how long OpenBolt waits for another process to unlock the file.
	lockWaitMax = 3 * time.Second
	// fullDiskPause is the retry interval for storing a term or vote on a full disk.
	fullDiskPause = 500 * time.Millisecond
)

// Options configures a log. Log and Fatal are required.
type Options struct {
	Log *slog.Logger
	// Fatal terminates the process. It may be called from any goroutine. If it returns, as in tests, the
	// operation returns its error.
	Fatal func(error)
	// CacheBytes limits the cache of the newest entries, whose data is shared with Raft and the state
	// machine. The default is 4 MiB for a Bolt, and 8 MiB for all groups of a WAL. A negative value disables
	// the cache.
	CacheBytes int64
	// Memory, if set, is charged for the cache of a WAL.
	Memory *budget.Account
	// OwnThread sets vfs.Syncer.OwnThread for the writes of a WAL.
	OwnThread bool
	// FileBytes is the size of a WAL's files: 64 MiB by default, at most 1 GiB. Bolt ignores it.
	FileBytes int64
	// Known lists the groups that may have entries in a WAL, in case corruption hides which groups it holds.
	// Bolt ignores it.
	Known []uint64
	// A write is logged and counted as slow after SlowAfter (default 1 s), and is fatal after HungAfter
	// (default 5 s). Heartbeats do not wait for the disk, so a leader with a hung disk would otherwise stay
	// leader.
	SlowAfter, HungAfter time.Duration
	// Stalls, if set, tracks the slow writes. No write is then fatal because of its duration: the caller decides.
	Stalls *Stalls
	// OnWrite, if set, is called with the duration of each write of entries, including its sync. It must not block.
	OnWrite func(took time.Duration)
	// OnFull, if set, is called when a full disk refuses entries of a WAL. It must not block.
	OnFull func()
}

func (o *Options) reportWrite(took time.Duration) {
	if o.OnWrite != nil {
		o.OnWrite(took)
	}
}

// Stats holds the counters of a log.
type Stats struct {
	Stores, StoredEntries, StoredBytes uint64
	StoreNanos                         uint64 // time spent in StoreLogs
	SlowWrites                         uint64
	CacheHits, CacheMisses             uint64
	CachedBytes                        int64
}

// Bolt is a log in a raft-boltdb file, with a cache of its newest entries. It implements raft.LogStore and
// raft.StableStore, and is safe for concurrent use.
type Bolt struct {
	*raftboltdb.BoltStore // reads, and writes that are not overridden below
	path                  string
	opts                  Options
	tail                  tailCache
	contiguousFrom        uint64 // see ContiguousFrom
	file                  *os.File
	panicErr              atomic.Pointer[error] // see runRecovering
	suffixDeleted         atomic.Bool           // a suffix was deleted, and nothing has been stored since
	allocatedBytes        atomic.Int64          // preallocated size of the file
	diskFull              atomic.Bool           // the last call of Reserve found the disk full
	pinnedCh              chan struct{}         // cap 1; see Pinned

	stores, storedEntries, storedBytes, storeNanos, slowWrites atomic.Uint64
	cacheHits, cacheMisses                                     atomic.Uint64
}

// OpenBolt opens or creates the file at path. Its directory must exist and be durable. OpenBolt syncs the
// directory, which bbolt does not, so that the name is durable before anything is stored, even if a killed
// process created the file. It verifies the whole file; on corruption it returns ErrDamaged and leaves the
// file unchanged.
func OpenBolt(path string, o Options) (*Bolt, error) { return openBolt(path, o, (*Bolt).verify) }

// EmptyBolt opens the file at path and deletes all entries without verifying them. It keeps the term and
// vote, and returns ErrDamaged if they are corrupt.
func EmptyBolt(path string, o Options) (*Bolt, error) {
	return openBolt(path, o, func(b *Bolt) error {
		if err := b.DeleteRange(0, math.MaxUint64); err != nil {
			return err
		}
		return b.verify()
	})
}

func openBolt(path string, o Options, verify func(*Bolt) error) (*Bolt, error) {
	if o.Log == nil || o.Fatal == nil {
		return nil, errors.New("open log: no logger or no Fatal")
	}
	switch {
	case o.CacheBytes == 0:
		o.CacheBytes = 4 << 20
	case o.CacheBytes < 0:
		o.CacheBytes = 0
	}
	if o.SlowAfter == 0 {
		o.SlowAfter = time.Second
	}
	if o.HungAfter == 0 {
		o.HungAfter = 5 * time.Second
	}
	if err := checkBolt(path); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	b := &Bolt{path: path, opts: o, tail: tailCache{bytesMax: o.CacheBytes}, pinnedCh: make(chan struct{}, 1)}
	if err := b.runRecovering(b.open); err != nil {
		if b.panicErr.Load() != nil && b.file != nil {
			err = errors.Join(err, b.file.Close())
		}
		return nil, fmt.Errorf("open log %s: %w", path, err)
	}
	err := vfs.OS{}.SyncDir(filepath.Dir(path))
	if err == nil {
		err = verify(b)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open log %s: %w", path, err), b.Close())
	}
	return b, nil
}

// createIfMissing creates the file if it is missing. bbolt writes the first four pages in place, and a power failure
// could tear them, so the file is renamed into place once they are durable. An empty file was left by an
// older version and holds no data.
func (b *Bolt) createIfMissing() error {
	if info, err := os.Stat(b.path); err == nil && info.Size() > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	tmp := b.path + newSuffix
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) { // left by a crash
		return err
	}
	db, err := bbolt.Open(tmp, 0o600, &bbolt.Options{Timeout: lockWaitMax, NoFreelistSync: true})
	if err != nil {
		return err
	}
	if err := db.Close(); err != nil {
		return err
	}
	return os.Rename(tmp, b.path)
}

// mmapBytes returns the initial size of the mapping, which costs only address space. A large mapping avoids
// remapping, which blocks readers and writers. On Windows bbolt would grow the file to that size. On 32-bit
// systems the logs of all groups share 4 GiB of address space.
func mmapBytes() int {
	switch {
	case runtime.GOOS == "windows":
		return 0
	case bits.UintSize == 32:
		return 32 << 20
	}
	return 1 << 30
}

func (b *Bolt) open() (err error) {
	if err := b.createIfMissing(); err != nil {
		return err
	}
	b.BoltStore, err = raftboltdb.New(raftboltdb.Options{Path: b.path, BoltOptions: &bbolt.Options{
		Timeout:         lockWaitMax,
		NoFreelistSync:  true, // otherwise every commit writes the whole freelist
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: mmapBytes(),
		OpenFile: func(path string, flag int, mode os.FileMode) (f *os.File, err error) {
			f, err = os.OpenFile(path, flag, mode)
			b.file = f
			return f, err
		},
	}})
	return err
}

// StoreLog implements raft.LogStore.
func (b *Bolt) StoreLog(l *raft.Log) error { return b.StoreLogs([]*raft.Log{l}) }

// StoreLogs makes entries durable. The caller must not modify their Data afterwards.
//
// If the entries start beyond the end of the log, a snapshot covers everything before them, and the old
// entries are deleted: they may be uncommitted, and as leader this node would replicate them as committed.
// The snapshot is durable before Raft stores later entries, so a crash in between loses nothing.
func (b *Bolt) StoreLogs(logs []*raft.Log) error {
	if first, last, err := b.bounds(); err == nil && last > 0 && logs[0].Index > last+1 {
		if err := b.DeleteRange(first, last); err != nil {
			return err
		}
	}
	start := time.Now()
	err := b.write("store entries", func() error {
		if err := b.preallocate(logs); err != nil {
			return err
		}
		return b.BoltStore.StoreLogs(withChecksums(logs))
	})
	took := time.Since(start)
	b.stores.Add(1)
	b.storeNanos.Add(uint64(took))
	b.opts.reportWrite(took)
	if err != nil {
		b.tail.reset() // the file's state is unknown, so reads must go to the file
		return err
	}
	b.suffixDeleted.Store(false)
	var bytes uint64
	for _, l := range logs {
		bytes += uint64(len(l.Data))
	}
	b.storedEntries.Add(uint64(len(logs)))
	b.storedBytes.Add(bytes)
	b.tail.add(logs)
	return nil
}

// GetLog reads one entry, from the cache if possible. Its Data is shared and must not be modified.
func (b *Bolt) GetLog(index uint64, l *raft.Log) error {
	if b.tail.get(index, l) {
		b.cacheHits.Add(1)
		return nil
	}
	b.cacheMisses.Add(1)
	return b.readEntry(index, l)
}

func (b *Bolt) readEntry(index uint64, l *raft.Log) error {
	*l = raft.Log{}
	err := b.runRecovering(func() error { return b.BoltStore.GetLog(index, l) })
	if err == nil {
		err = verifyEntry(index, l)
	} else if !errors.Is(err, raft.ErrLogNotFound) {
		err = fmt.Errorf("entry %d: %w: %w", index, ErrDamaged, err)
	}
	if errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%s: %w", b.path, err)
	}
	return err
}

// Set implements raft.StableStore.
func (b *Bolt) Set(k, v []byte) error {
	if err := b.verifyIfNoEntries(); errors.Is(err, ErrDamaged) {
		return err
	}
	return b.retryWhileDiskFull("store "+string(k), func() error { return b.BoltStore.Set(k, valueWithChecksum(k, v)) })
}

// Get implements raft.StableStore.
func (b *Bolt) Get(k []byte) ([]byte, error) {
	v, err := b.getRaw(k)
	if err != nil {
		return nil, err
	}
	return verifyValue(k, v)
}

// GetUint64 implements raft.StableStore.
func (b *Bolt) GetUint64(k []byte) (uint64, error) {
	v, err := b.Get(k)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, fmt.Errorf("%s: %w: %d bytes", k, ErrDamaged, len(v))
	}
	return binary.BigEndian.Uint64(v), nil
}

// SetUint64 implements raft.StableStore.
func (b *Bolt) SetUint64(k []byte, v uint64) error {
	return b.Set(k, binary.BigEndian.AppendUint64(nil, v))
}

// retryWhileDiskFull performs a write that Raft cannot do without, and waits indefinitely for free space. The
// group stalls on this node meanwhile, but exiting would not help, and would stop the other groups too.
func (b *Bolt) retryWhileDiskFull(what string, do func() error) error {
	for {
		if err := b.write(what, do); !isDiskFullWrite(err) {
			return err
		}
		time.Sleep(fullDiskPause)
	}
}

// isDiskFullWrite reports whether err is from a write that a full disk rejected. An fsync that fails for lack
// of space does not count: it is fatal like any other failed fsync.
func isDiskFullWrite(err error) bool {
	var pathErr *fs.PathError
	return vfs.IsFull(err) && errors.As(err, &pathErr) && pathErr.Op == "write"
}

// write runs one write under the watchdog. Errors other than corruption or a full disk are fatal.
func (b *Bolt) write(what string, do func() error) error {
	watchdog := newWatchdog(&b.opts, func() {
		b.slowWrites.Add(1)
		b.opts.Log.Warn("slow disk", "operation", what, "file", b.path, "slower_than", b.opts.SlowAfter)
	}, func() {
		b.opts.Fatal(fmt.Errorf("%s: %s: %w for %s", b.path, what, ErrHung, b.opts.HungAfter))
	})
	watchdog.begin()
	err := b.runRecovering(do)
	watchdog.end()
	if err == nil || errors.Is(err, ErrDamaged) { // nothing was written
		return err
	}
	err = fmt.Errorf("%s: %w", what, err)
	if isDiskFullWrite(err) {
		b.opts.Log.Error("disk is full", "operation", what, "file", b.path, "err", err)
		return err
	}
	b.opts.Fatal(fmt.Errorf("%s: %w", b.path, err))
	return err
}

// FileBytes returns the size of the file, which never shrinks.
func (b *Bolt) FileBytes() int64 {
	info, err := os.Stat(b.path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// Stats returns the log's counters. It hides BoltStore.Stats.
func (b *Bolt) Stats() Stats {
	return Stats{
		Stores: b.stores.Load(), StoredEntries: b.storedEntries.Load(), StoredBytes: b.storedBytes.Load(),
		StoreNanos: b.storeNanos.Load(), SlowWrites: b.slowWrites.Load(),
		CacheHits: b.cacheHits.Load(), CacheMisses: b.cacheMisses.Load(), CachedBytes: b.tail.size(),
	}
}
