package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"

	"warren/internal/budget"
)

// tailCache is the newest entries of a log, a contiguous run, bounded in bytes.
// Replication reads each entry once per follower right after it was stored,
// and a follower once more to apply it: from the file that is a decode and a
// copy each time.
type tailCache struct {
	bytesMax int64
	total    *budget.Meter // bytes of the tails of a WAL; nil of a Bolt

	mu    sync.RWMutex
	logs  []raft.Log // logs[i] has index logs[0].Index+i
	bytes int64
}

// entryOverhead is what a cached entry costs besides its data.
const entryOverhead = 128

func entryBytes(l *raft.Log) int64 { return int64(len(l.Data)+len(l.Extensions)) + entryOverhead }

// add appends entries that are on disk now.
func (t *tailCache) add(logs []*raft.Log) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range logs {
		if n := len(t.logs); n > 0 && l.Index != t.logs[n-1].Index+1 {
			t.clear() // a gap after an installed snapshot, or a suffix written anew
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
	at := index - t.logs[0].Index
	if at >= uint64(len(t.logs)) {
		return false
	}
	*l = t.logs[at]
	return true
}

// deleteRange forgets first..last.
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

// evict forgets the entries up to index, to make room.
func (t *tailCache) evict(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.logs) > 0 && t.logs[0].Index <= index {
		t.dropFirst()
	}
}

// evictOldest forgets one entry, if there is any.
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
