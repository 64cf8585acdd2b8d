package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"

	"warren/internal/budget"
)

// tailCache holds a contiguous run of a log's newest entries, bounded in bytes. Each new entry is read once
// per follower for replication, and again to apply it. Every read from the file would cost a decode and a
// copy.
type tailCache struct {
	bytesMax int64
	total    *budget.Meter // size of all caches of a WAL; nil for a Bolt

	mu    sync.RWMutex
	logs  []raft.Log // logs[i] has index logs[0].Index+i
	bytes int64
}

// entryOverhead is what a cached entry costs besides its data.
const entryOverhead = 128

func entryBytes(l *raft.Log) int64 { return int64(len(l.Data)+len(l.Extensions)) + entryOverhead }

// add appends entries that are durable.
func (t *tailCache) add(logs []*raft.Log) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range logs {
		if n := len(t.logs); n > 0 && l.Index != t.logs[n-1].Index+1 {
			t.clear() // a gap after an installed snapshot, or a replaced suffix
		}
		t.logs = append(t.logs, *l)
		t.addBytes(entryBytes(l))
	}
	for len(t.logs) > 0 && t.bytes > t.bytesMax {
		t.dropFirst()
	}
}

// get copies entry index, sharing its Data.
func (t *tailCache) get(index uint64, l *raft.Log) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(t.logs) == 0 || index < t.logs[0].Index {
		return false
	}
	i := index - t.logs[0].Index
	if i >= uint64(len(t.logs)) {
		return false
	}
	*l = t.logs[i]
	return true
}

func (t *tailCache) deleteRange(first, last uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.logs) == 0 {
		return
	}
	oldest, newest := t.logs[0].Index, t.logs[len(t.logs)-1].Index
	switch {
	case last < oldest || first > newest:
	case last >= newest: // a conflicting suffix
		for n := len(t.logs); n > 0 && t.logs[n-1].Index >= first; n = len(t.logs) {
			t.addBytes(-entryBytes(&t.logs[n-1]))
			t.logs[n-1] = raft.Log{}
			t.logs = t.logs[:n-1]
		}
	case first <= oldest: // a compacted prefix
		for len(t.logs) > 0 && t.logs[0].Index <= last {
			t.dropFirst()
		}
	default:
		t.clear()
	}
}

func (t *tailCache) evict(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.logs) > 0 && t.logs[0].Index <= index {
		t.dropFirst()
	}
}

func (t *tailCache) evictOldest() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.logs) > 0 {
		t.dropFirst()
	}
}

func (t *tailCache) addBytes(bytes int64) {
	switch t.bytes += bytes; {
	case t.total == nil:
	case bytes > 0:
		t.total.Add(bytes)
	default:
		t.total.Release(-bytes)
	}
}

func (t *tailCache) dropFirst() {
	t.addBytes(-entryBytes(&t.logs[0]))
	t.logs[0] = raft.Log{} // the slice's front stays reachable until append moves it
	t.logs = t.logs[1:]
}

func (t *tailCache) clear() {
	clear(t.logs)
	t.logs = t.logs[:0]
	t.addBytes(-t.bytes)
}

func (t *tailCache) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clear()
}

func (t *tailCache) size() int64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.bytes
}
