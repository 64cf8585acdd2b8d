package transport

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"warren/internal/buffer"
)

// A follower's entries stay in the memory that their request was read into. That memory is most of
// the garbage of a follower, so it is used for later requests when nobody reads it any more.
//
// That is safe. These may read it, and each has done so before Recycle releases it:
//
//   - Raft and the log, while they work on the request: it has been answered.
//   - The Machine: it has applied the entries, and holds the memory if it keeps any of it.
//   - Whoever finds the entries in the log's cache later: they have left that.
//   - This node as a later leader, which may have taken them from the cache before and still sends
//     them: its term is that of the request, in which another node leads.
//   - This node as an earlier leader. Raft does not wait for the goroutines that replicate when it steps
//     down, and one may read the log once more: what it has read is not sent. See outdated.
//
// In any other case the memory is left to the garbage collector.
const (
	// recycleCountMax and recycleBytesMax bound the requests that wait to be recycled.
	recycleCountMax = 64
	recycleBytesMax = 8 << 20
)

// recycleQueue are the requests with entries whose memory may be used again, oldest first.
type recycleQueue struct {
	mu    sync.Mutex
	all   []*bufferedRequest
	bytes int
}

// bufferedRequest is one of them.
type bufferedRequest struct {
	memory   *buffer.Shared
	term     uint64
	entries  []*raft.Log // one at least
	accepted bool        // with success
}

// add notes a request that was read into body, and forgets the oldest ones beyond keepBytes.
func (q *recycleQueue) add(pool *buffer.Pool, body []byte, a *raft.AppendEntriesRequest, keepBytes int) *bufferedRequest {
	x := &bufferedRequest{memory: pool.Share(body), term: a.Term, entries: a.Entries}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.all, q.bytes = append(q.all, x), q.bytes+x.memory.Bytes()
	for len(q.all) > recycleCountMax || q.bytes > keepBytes {
		q.remove(0)
	}
	return x
}

// remove runs with mu held.
func (q *recycleQueue) remove(i int) {
	q.bytes -= q.all[i].memory.Bytes()
	q.all = slices.Delete(q.all, i, i+1)
}

// recordResponse hears what Raft has made of a request.
func (q *recycleQueue) recordResponse(x *bufferedRequest, r raft.RPCResponse) {
	a, _ := r.Response.(*raft.AppendEntriesResponse)
	q.mu.Lock()
	defer q.mu.Unlock()
	if x.accepted = r.Error == nil && a != nil && a.Success; x.accepted {
		return
	}
	if i := slices.Index(q.all, x); i >= 0 {
		q.remove(i)
	}
}

// isStaleTerm reports whether a later term than that of a request has begun here. Raft has read the
// request's entries by now. If the answer is no, none of them came from a later leader.
func (t *Transport) isStaleTerm(term uint64) bool {
	r := t.Votes.Raft.Load()
	return r != nil && r.CurrentTerm() > term || t.Votes.lastLeaderTerm() > term
}

// MemoryOf is raftgroup.Transport's.
func (t *Transport) MemoryOf(l *raft.Log) *buffer.Shared {
	q := &t.recycler
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, x := range q.all {
		for _, e := range x.entries {
			if len(e.Data) > 0 && len(l.Data) > 0 && &e.Data[0] == &l.Data[0] {
				return x.memory
			}
		}
	}
	return nil
}

// Recycle is raftgroup.Transport's. No request is answered meanwhile, whose entries could get into the
// cache behind uncache. The term is asked for last: a node that leads after that finds nothing there.
func (t *Transport) Recycle(upTo uint64, uncache func(upTo uint64), term func() uint64) {
	q := &t.recycler
	q.mu.Lock()
	defer q.mu.Unlock()
	uncache(upTo)
	now := term()
	for i := len(q.all) - 1; i >= 0; i-- {
		x := q.all[i]
		if !x.accepted || x.term == now && x.entries[len(x.entries)-1].Index > upTo {
			continue
		}
		if x.term == now {
			x.memory.Release()
		}
		q.remove(i)
	}
}
