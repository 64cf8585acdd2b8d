package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// noticeTries is how often something that could not be sent is sent again, and
	// noticeRetryDelay how long the wait for that is: in all less than a change waits for
	// a node that does not apply it.
	noticeTries      = 8
	noticeRetryDelay = 50 * time.Millisecond
)

// Raft tells a follower that an entry is committed with the next entry, or after
// CommitTimeout. Nobody waits for that with the entries of queue groups; a change
// of metadata is answered when every node has applied it. An entry without data
// behind each one would do, at the price of another write on every node; so the
// leader's transport says it instead.

// CommitNotifier tells followers of a group what is committed, each one as soon as it has
// it, unless a request of Raft's own has said so already.
//
// What it sends is an AppendEntries without entries that names the committed
// entry as the one that precedes them. So Raft's rules keep it safe, whenever it
// arrives: a follower in a newer term refuses it, and one whose log has another
// entry in that place, or none, does too. What is lost after all is said by
// Raft's next request.
type CommitNotifier struct {
	// Send sends a request and waits for the answer: whether it was a success
	// there. It is called on a goroutine of its own.
	Send func(to string, a *raft.AppendEntriesRequest) (bool, error)
	work sync.WaitGroup

	mu     sync.Mutex
	latest CommitNotice
	peers  map[string]*followerProgress
	closed bool
}

// CommitNotice is an entry that is committed, and the term in which that is said.
type CommitNotice struct{ Term, Index, EntryTerm uint64 }

// followerProgress is what is known of a follower.
type followerProgress struct {
	term   uint64 // in which the rest is known
	match  uint64 // its log is the leader's up to here
	commit uint64 // and this much of that it knows to be committed
	busy   bool   // something is on its way to it, or will be sent again
	// failed is how often in a row nothing came through.
	failed int
}

// needs reports whether a follower should hear the news now.
func (p *followerProgress) needs(n CommitNotice) bool {
	return !p.busy && p.term == n.Term && p.match >= n.Index && p.commit < n.Index
}

// Announce says that an entry is committed. The caller leads in the term.
func (c *CommitNotifier) Announce(n CommitNotice) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n.Term < c.latest.Term || n.Index <= c.latest.Index {
		return
	}
	c.latest = n
	for id, p := range c.peers {
		c.maybeSend(id, p)
	}
}

// Succeeded hears that a follower has taken a request of Raft's. A heartbeat says nothing.
func (c *CommitNotifier) Succeeded(to string, a *raft.AppendEntriesRequest) {
	if isHeartbeat(a) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[to]
	if p == nil {
		if c.peers == nil {
			c.peers = map[string]*followerProgress{}
		}
		p = new(followerProgress)
		c.peers[to] = p
	}
	if a.Term > p.term {
		p.term, p.match, p.commit = a.Term, 0, 0
	}
	match := a.PrevLogEntry + uint64(len(a.Entries))
	p.match = max(p.match, match)
	p.commit = max(p.commit, min(a.LeaderCommitIndex, match))
	p.failed = 0
	c.maybeSend(to, p)
}

// maybeSend sends the news to a follower if it is due. Runs with mu held.
func (c *CommitNotifier) maybeSend(id string, p *followerProgress) {
	if c.closed || !p.needs(c.latest) {
		return
	}
	n := c.latest
	p.busy = true
	c.work.Go(func() {
		ok, err := c.Send(id, &raft.AppendEntriesRequest{
			Term: n.Term, PrevLogEntry: n.Index, PrevLogTerm: n.EntryTerm, LeaderCommitIndex: n.Index,
		})
		c.mu.Lock()
		defer c.mu.Unlock()
		if err != nil && p.failed < noticeTries {
			p.failed++
			time.AfterFunc(noticeRetryDelay, func() { c.retry(id, p) })
			return
		}
		p.busy = false
		if ok && p.term == n.Term {
			p.commit, p.failed = max(p.commit, n.Index), 0
			c.maybeSend(id, p) // of what was committed meanwhile
		}
	})
}

// retry sends what could not be sent, or what is news by now.
func (c *CommitNotifier) retry(id string, p *followerProgress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.busy = false
	c.maybeSend(id, p)
}

// close waits for what is on its way, which the transport has ended.
func (c *CommitNotifier) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.work.Wait()
}
