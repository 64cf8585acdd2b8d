package raftlog

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// QueuedStore is a write of entries that has its position in the WAL, but may not be durable yet. Recovery finds a
// prefix of the writes, so a disk that has one of them also has those that were queued before it, unless they failed.
type QueuedStore struct {
	request  request
	isQueued bool
}

// QueueLogs is the first half of StoreLogs, and does not block. It starts no write: the entries share the sync of
// the next store that is awaited. If previous is not nil, the entries continue it, and fail with it.
func (g *GroupLog) QueueLogs(logs []*raft.Log, previous *QueuedStore) *QueuedStore {
	s := &QueuedStore{request: request{group: g, op: opStore, logs: logs}}
	r := &s.request
	if previous != nil {
		r.previous = &previous.request
	}

	for _, l := range logs {
		r.bytes += entryDiskSize(l)
		if l.Index == 0 {
			r.err = errors.New("one has the index 0")
		}
	}
	if r.bytes > entryBytesMax {
		r.err = fmt.Errorf("%d bytes at once, the limit is %d", r.bytes, entryBytesMax)
	}
	if r.err != nil || len(logs) == 0 {
		return s
	}

	if err := g.wal.enqueue(r, false); err != nil {
		r.err = err
		return s
	}
	s.isQueued = true
	return s
}

// Wait returns when the entries are durable. It must be called exactly once, and their Data must not change.
func (s *QueuedStore) Wait() error {
	r, g := &s.request, s.request.group
	if s.isQueued {
		start := time.Now()
		_ = g.wal.complete(r) // it returns r.err
		g.stores.Add(1)
		g.storeNanos.Add(uint64(time.Since(start)))
	}
	if r.err != nil {
		return fmt.Errorf("store entries: %w", r.err)
	}

	g.storedEntries.Add(uint64(len(r.logs)))
	g.storedBytes.Add(uint64(r.bytes))
	return nil
}
