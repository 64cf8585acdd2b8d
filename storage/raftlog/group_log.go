package raftlog

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// GroupLog is one group's part of a WAL. It implements raft.LogStore and is safe for concurrent use.
//
// It deliberately does not implement raft.MonotonicLogStore, although it has no gaps. With such a store, Raft
// v1.8.0 deletes a follower's whole log when it installs a snapshot. If the snapshot arrives late, that
// includes acknowledged entries after it, although Raft still uses the last of them when it votes. Without
// the interface, Raft keeps those entries and skips the ones that a newer snapshot covers. Storing an entry
// beyond the end of the log therefore discards all earlier entries.
type GroupLog struct {
	wal *WAL
	gid uint64

	mu    sync.RWMutex
	first uint64     // index of refs[0]
	refs  []entryRef // one per entry, in order
	tail  tailCache  // the newest entries

	writeState // owned by the writer

	pinnedCh   chan struct{}         // cap 1; see Pinned
	agedCh     chan struct{}         // cap 1; see Aged
	corruption atomic.Pointer[error] // see CorruptionErr

	liveBytes                                      atomic.Int64 // size of the entries on disk
	stores, storedEntries, storedBytes, storeNanos atomic.Uint64
	cacheHits, cacheMisses                         atomic.Uint64
}

// writeState is the extent of a log after the records encoded so far. nextIndex is 0 if the log is empty.
type writeState struct {
	firstIndex, nextIndex uint64
	suffixDeleted         bool // a suffix was deleted, and nothing has been stored since
}

// entryRef locates an entry on disk. Every entry of every log has one in memory, so it is kept to 24 bytes.
type entryRef struct {
	term uint64
	file *walFile
	off  uint32
	size uint32 // of the payload
}

func (r *entryRef) diskSize() int64 { return recordHeaderBytes + int64(paddedSize(int(r.size))) }

// FirstIndex implements raft.LogStore. It returns 0 if the log is empty.
func (g *GroupLog) FirstIndex() (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if len(g.refs) == 0 {
		return 0, nil
	}
	return g.first, nil
}

// LastIndex implements raft.LogStore. It returns 0 if the log is empty.
func (g *GroupLog) LastIndex() (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if len(g.refs) == 0 {
		return 0, nil
	}
	return g.first + uint64(len(g.refs)) - 1, nil
}

// ContiguousFrom returns the first index, because the log never has gaps.
func (g *GroupLog) ContiguousFrom() (uint64, error) { return g.FirstIndex() }

// GetLog reads one entry, from the cache if possible. Its Data is shared and must not be modified.
func (g *GroupLog) GetLog(index uint64, l *raft.Log) error {
	if g.tail.get(index, l) {
		g.cacheHits.Add(1)
		return nil
	}
	g.cacheMisses.Add(1)
	return g.readWith((*entryRef).read, index, l)
}

// Uncache evicts the entries up to index from the cache.
func (g *GroupLog) Uncache(index uint64) { g.tail.evict(index) }

// GetHead is like GetLog, but omits the Data of entries that cannot change the membership. OpenWAL has
// already verified that Data.
func (g *GroupLog) GetHead(index uint64, l *raft.Log) error {
	return g.readWith((*entryRef).readHead, index, l)
}

func (g *GroupLog) readWith(read func(r *entryRef, gid, index uint64, l *raft.Log) error, index uint64, l *raft.Log) error {
	ref, ok := g.findRef(index)
	for ok {
		err := read(&ref, g.gid, index, l)
		if err == nil {
			return nil
		}
		// Since findRef, the entry may have been deleted or rewritten, and its old file recycled.
		current, exists := g.findRef(index)
		if exists && current == ref {
			return fmt.Errorf("read entry %d of group %d: %w", index, g.gid, err)
		}
		ref, ok = current, exists
	}
	return raft.ErrLogNotFound
}

func (g *GroupLog) findRef(index uint64) (entryRef, bool) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if index < g.first || index-g.first >= uint64(len(g.refs)) {
		return entryRef{}, false
	}
	return g.refs[index-g.first], true
}

// LastIndexWithin returns the highest index i <= to such that the entries strictly between after and i hold
// less than bytes of data. Missing entries count as empty.
func (g *GroupLog) LastIndexWithin(after, to uint64, bytes int64) uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	end := min(to, g.first+uint64(len(g.refs)))
	for i := max(after+1, g.first); i < end; i++ {
		if bytes -= int64(g.refs[i-g.first].size); bytes <= 0 {
			return i
		}
	}
	return to
}

// CountNewestWithin returns how many of the newest entries, at most limit, fit in bytes of disk space.
func (g *GroupLog) CountNewestWithin(bytes int64, limit int) (count uint64) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	for i := len(g.refs) - 1; i >= max(0, len(g.refs)-limit); i-- {
		if bytes -= g.refs[i].diskSize(); bytes < 0 {
			break
		}
		count++
	}
	return count
}

// read reads and verifies an entry. Writes bypass the page cache, and a stale cached page must not be
// mistaken for corruption, so on a mismatch it drops the cache and reads again.
func (r *entryRef) read(gid, index uint64, l *raft.Log) error {
	err := r.readOnce(gid, index, l)
	if errors.Is(err, ErrDamaged) && r.file.f.DropCache() == nil {
		return r.readOnce(gid, index, l)
	}
	return err
}

func (r *entryRef) readOnce(gid, index uint64, l *raft.Log) error {
	b := make([]byte, recordHeaderBytes+int(r.size))
	if _, err := r.file.f.ReadAt(b, int64(r.off)); err != nil {
		return fmt.Errorf("%s at %d: %w", r.file.path, r.off, err)
	}
	rec, ok := parseRecordHeader(b, r.file.seed)
	payload := b[recordHeaderBytes:]
	if !ok || !r.matches(&rec, gid, index) || !rec.payloadOK(payload, r.file.seed) {
		return fmt.Errorf("%s at %d: %w", r.file.path, r.off, ErrDamaged)
	}
	rec.decodeEntry(payload, l)
	return nil
}

// matches reports whether rec is the record that r refers to.
func (r *entryRef) matches(rec *record, gid, index uint64) bool {
	return rec.gid == gid && rec.index == index && rec.term == r.term && rec.payloadLen == r.size
}

func (r *entryRef) readHead(gid, index uint64, l *raft.Log) error {
	var b [recordHeaderBytes]byte
	if _, err := r.file.f.ReadAt(b[:], int64(r.off)); err != nil {
		return fmt.Errorf("%s at %d: %w", r.file.path, r.off, err)
	}
	rec, ok := parseRecordHeader(b[:], r.file.seed)
	if !ok || !r.matches(&rec, gid, index) {
		return r.read(gid, index, l) // retries, and reports any corruption
	}
	switch rec.logType {
	case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
		*l = raft.Log{Index: rec.index, Term: rec.term, Type: rec.logType}
		return nil
	default:
		return r.read(gid, index, l)
	}
}

// StoreLog implements raft.LogStore.
func (g *GroupLog) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs makes entries durable. The caller must not modify their Data afterwards.
func (g *GroupLog) StoreLogs(logs []*raft.Log) error { return g.QueueLogs(logs, nil).Wait() }

// DeleteRange durably deletes the entries first..last, which must be a prefix, a suffix or the whole log.
func (g *GroupLog) DeleteRange(first, last uint64) error {
	if err := g.wal.submit(&request{group: g, op: opDelete, first: first, last: last, bytes: recordHeaderBytes}, false); err != nil {
		return fmt.Errorf("delete entries %d..%d: %w", first, last, err)
	}
	return nil
}

// Pinned returns a channel that requests a snapshot when the group's entries keep the oldest file in use.
func (g *GroupLog) Pinned() <-chan struct{} { return g.pinnedCh }

// IsPinning reports whether the WAL has too many files, and the group has entries in the oldest. A signal of Pinned
// can be older than that.
func (g *GroupLog) IsPinning() bool {
	w := g.wal
	w.mu.Lock()
	hasTooMany, oldest := len(w.files) > snapshotThreshold(len(w.groups)), w.files[0]
	w.mu.Unlock()

	return hasTooMany && g.hasEntriesIn(oldest)
}

// CorruptionErr returns an error if a corrupt entry of this group keeps an old file from being released.
// Check it when Pinned is signaled.
func (g *GroupLog) CorruptionErr() error {
	if err := g.corruption.Load(); err != nil {
		return *err
	}
	return nil
}

// FileBytes returns the disk space used by the group's entries.
func (g *GroupLog) FileBytes() int64 { return g.liveBytes.Load() }

// Stats returns the group's counters. SlowWrites covers the whole WAL.
func (g *GroupLog) Stats() Stats {
	return Stats{
		Stores: g.stores.Load(), StoredEntries: g.storedEntries.Load(), StoredBytes: g.storedBytes.Load(),
		StoreNanos: g.storeNanos.Load(), SlowWrites: g.wal.slowWrites.Load(),
		CacheHits: g.cacheHits.Load(), CacheMisses: g.cacheMisses.Load(), CachedBytes: g.tail.size(),
	}
}

// putLast makes the entry at index the last of the log. The caller holds g.mu.
func (g *GroupLog) putLast(index uint64, ref entryRef) {
	if end := g.first + uint64(len(g.refs)); len(g.refs) > 0 && index > end {
		g.dropTo(end - 1)
	}
	g.dropFrom(index)
	if len(g.refs) == 0 {
		g.first = index
	}
	g.refs = append(g.refs, ref)
	g.addLiveBytes(ref)
}

// dropTo removes the entries up to index. The caller holds g.mu.
func (g *GroupLog) dropTo(index uint64) {
	n := 0
	for ; n < len(g.refs) && g.first <= index; n++ {
		g.subLiveBytes(g.refs[n])
		g.first++
	}
	if n > 0 {
		g.refs = append([]entryRef(nil), g.refs[n:]...) // copy, to free the possibly large old array
	}
}

// dropFrom removes the entries from index on. The caller holds g.mu.
func (g *GroupLog) dropFrom(index uint64) {
	for n := len(g.refs); n > 0 && g.first+uint64(n)-1 >= index; n-- {
		g.subLiveBytes(g.refs[n-1])
		g.refs = g.refs[:n-1]
	}
}

func (g *GroupLog) addLiveBytes(r entryRef) {
	r.file.liveBytes.Add(r.diskSize())
	g.liveBytes.Add(r.diskSize())
}

func (g *GroupLog) subLiveBytes(r entryRef) {
	if r.file != nil { // recovery leaves holes that a later record fills
		r.file.liveBytes.Add(-r.diskSize())
		g.liveBytes.Add(-r.diskSize())
	}
}
