package transport

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"warren/internal/buffer"
)

// A follower's entries stay in the buffer that their request was read into. These buffers would be most of a
// follower's garbage, so they are reused for later requests once they have no readers.
//
// This is safe because Recycle releases a buffer only when each possible reader has finished:
//
//   - Raft and the log have finished with the request, because its response has been sent. The Pacer keeps only a
//     copy of its header.
//   - The Machine has applied the entries, and holds a reference if it keeps any data.
//   - No later reader finds the entries in the log's cache, because they have been evicted.
//   - This node has not become the leader and taken the entries from the cache to send them, because it is
//     still in the request's term, which another node leads.
//   - If this node led an earlier term, one of its replication goroutines may read the log once more, because
//     Raft does not wait for them when it steps down. The data that it reads is not sent; see isStaleTerm.
//
// In any other case the buffer is left to the garbage collector.
const (
	// recycleCountMax and recycleBytesMax limit the requests that wait to be recycled.
	recycleCountMax = 64
	recycleBytesMax = 8 << 20
)

// recycleQueue holds the requests whose buffers may be reused, oldest first.
type recycleQueue struct {
	mu       sync.Mutex
	requests []*bufferedRequest
	bytes    int
}

// bufferedRequest is a request with entries, and the buffer that holds them.
type bufferedRequest struct {
	memory   *buffer.Shared
	term     uint64
	entries  []*raft.Log // not empty
	accepted bool        // Raft has responded with success
}

// add records a request that was read into body, and drops the oldest requests beyond recycleCountMax or
// keepBytes.
func (q *recycleQueue) add(pool *buffer.Pool, body []byte, a *raft.AppendEntriesRequest, keepBytes int) *bufferedRequest {
	x := &bufferedRequest{memory: pool.Share(body), term: a.Term, entries: a.Entries}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.requests, q.bytes = append(q.requests, x), q.bytes+x.memory.Bytes()
	for len(q.requests) > recycleCountMax || q.bytes > keepBytes {
		q.remove(0)
	}
	return x
}

// remove drops request i. q.mu must be held.
func (q *recycleQueue) remove(i int) {
	q.bytes -= q.requests[i].memory.Bytes()
	q.requests = slices.Delete(q.requests, i, i+1)
}

func (q *recycleQueue) recordResponse(x *bufferedRequest, r raft.RPCResponse) {
	a, _ := r.Response.(*raft.AppendEntriesResponse)
	q.mu.Lock()
	defer q.mu.Unlock()
	if x.accepted = r.Error == nil && a != nil && a.Success; x.accepted {
		return
	}
	if i := slices.Index(q.requests, x); i >= 0 {
		q.remove(i)
	}
}

// isStaleTerm reports whether this node has seen a term after term. It is called after Raft has read a
// request's entries, so if it returns false, none of them came from a later leader.
func (t *Transport) isStaleTerm(term uint64) bool {
	r := t.Votes.Raft.Load()
	return r != nil && r.CurrentTerm() > term || t.Votes.lastLeaderTerm() > term
}

// MemoryOf implements raftgroup.Transport.
func (t *Transport) MemoryOf(l *raft.Log) *buffer.Shared {
	q := &t.recycler
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, x := range q.requests {
		for _, e := range x.entries {
			if len(e.Data) > 0 && len(l.Data) > 0 && &e.Data[0] == &l.Data[0] {
				return x.memory
			}
		}
	}
	return nil
}

// Recycle implements raftgroup.Transport. It holds the lock throughout, so a request whose entries enter the
// cache after the call of uncache cannot be marked as accepted and released by this call. The term is read
// after uncache, so if this node becomes the leader later, it finds none of the released entries in the
// cache.
func (t *Transport) Recycle(upTo uint64, uncache func(upTo uint64), term func() uint64) {
	q := &t.recycler
	q.mu.Lock()
	defer q.mu.Unlock()
	uncache(upTo)
	currentTerm := term()
	for i := len(q.requests) - 1; i >= 0; i-- {
		x := q.requests[i]
		if !x.accepted || x.term == currentTerm && x.entries[len(x.entries)-1].Index > upTo {
			continue
		}
		if x.term == currentTerm {
			x.memory.Release()
		}
		q.remove(i)
	}
}
