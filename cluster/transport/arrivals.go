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
	// arrivalsMax and arrivalsBytesMax bound the requests that wait to be recycled.
	arrivalsMax      = 64
	arrivalsBytesMax = 8 << 20
)

// arrivals are the requests with entries whose memory may be used again, oldest first.
type arrivals struct {
	mu    sync.Mutex
	all   []*arrival
	bytes int
}

// arrival is one of them.
type arrival struct {
	memory   *buffer.Shared
	term     uint64
	entries  []*raft.Log // one at least
	answered bool        // with success
}

// add notes a request that was read into body, and forgets the oldest ones beyond keepBytes.
func (as *arrivals) add(pool *buffer.Pool, body []byte, a *raft.AppendEntriesRequest, keepBytes int) *arrival {
	x := &arrival{memory: pool.Share(body), term: a.Term, entries: a.Entries}
	as.mu.Lock()
	defer as.mu.Unlock()
	as.all, as.bytes = append(as.all, x), as.bytes+x.memory.Bytes()
	for len(as.all) > arrivalsMax || as.bytes > keepBytes {
		as.remove(0)
	}
	return x
}

// remove runs with mu held.
func (as *arrivals) remove(i int) {
	as.bytes -= as.all[i].memory.Bytes()
	as.all = slices.Delete(as.all, i, i+1)
}

// answer hears what Raft has made of a request.
func (as *arrivals) answer(x *arrival, r raft.RPCResponse) {
	a, _ := r.Response.(*raft.AppendEntriesResponse)
	as.mu.Lock()
	defer as.mu.Unlock()
	if x.answered = r.Error == nil && a != nil && a.Success; x.answered {
		return
	}
	if i := slices.Index(as.all, x); i >= 0 {
		as.remove(i)
	}
}

// outdated reports whether a later term than that of a request has begun here. Raft has read the
// request's entries by now. If the answer is no, none of them came from a later leader.
func (t *Transport) outdated(term uint64) bool {
	r := t.Votes.Raft.Load()
	return r != nil && r.CurrentTerm() > term || t.Votes.newest() > term
}

// MemoryOf is raftgroup.Transport's.
func (t *Transport) MemoryOf(l *raft.Log) *buffer.Shared {
	as := &t.arrivals
	as.mu.Lock()
	defer as.mu.Unlock()
	for _, x := range as.all {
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
	as := &t.arrivals
	as.mu.Lock()
	defer as.mu.Unlock()
	uncache(upTo)
	now := term()
	for i := len(as.all) - 1; i >= 0; i-- {
		x := as.all[i]
		if !x.answered || x.term == now && x.entries[len(x.entries)-1].Index > upTo {
			continue
		}
		if x.term == now {
			x.memory.Release()
		}
		as.remove(i)
	}
}
