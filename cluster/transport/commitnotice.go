package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// noticeRetriesMax and noticeRetryDelay limit the retries of a notice. All retries together take less
	// time than a metadata change waits for a lagging node.
	noticeRetriesMax = 8
	noticeRetryDelay = 50 * time.Millisecond
)

// Raft sends the commit index with the next entry, or after CommitTimeout. That is enough for queue groups,
// but a metadata change completes only when every node has applied it. An empty entry after each change would
// work, at the cost of another write on every node, so the leader's transport sends a notice instead.

// CommitNotifier sends the commit index to each follower as soon as the follower has the entry, unless a
// request from Raft has already carried that index.
//
// A notice is an AppendEntries without entries whose previous entry is the committed entry. Raft's rules make
// it safe whenever it arrives: a follower rejects it if the follower is in a newer term, or does not have
// that entry. If a notice is lost, Raft's next request carries the commit index.
type CommitNotifier struct {
	// Send sends a request and reports whether the follower accepted it. It runs on its own goroutine.
	Send func(to string, a *raft.AppendEntriesRequest) (bool, error)
	work sync.WaitGroup

	mu     sync.Mutex
	latest CommitNotice
	peers  map[string]*followerProgress
	closed bool
}

// CommitNotice identifies a committed entry, and the term of the leader that announces it.
type CommitNotice struct{ Term, Index, EntryTerm uint64 }

// followerProgress is the notifier's state for one follower.
type followerProgress struct {
	term       uint64 // the term of the other fields
	match      uint64 // its log matches the leader's up to here
	commit     uint64 // the commit index that it knows
	sending    bool   // a notice is in flight or waits for a retry
	sendErrors int    // consecutive failures
}

// needsNotice reports whether n should be sent to the follower now.
func (p *followerProgress) needsNotice(n CommitNotice) bool {
	return !p.sending && p.term == n.Term && p.match >= n.Index && p.commit < n.Index
}

// Announce announces a committed entry. The caller must be the leader of n.Term.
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

// RecordSuccess is called when a follower has accepted a request from Raft. Heartbeats are ignored.
func (c *CommitNotifier) RecordSuccess(to string, a *raft.AppendEntriesRequest) {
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
	p.sendErrors = 0
	c.maybeSend(to, p)
}

// maybeSend sends the latest notice to a follower if it needs it. c.mu must be held.
func (c *CommitNotifier) maybeSend(id string, p *followerProgress) {
	if c.closed || !p.needsNotice(c.latest) {
		return
	}
	n := c.latest
	p.sending = true
	c.work.Go(func() {
		ok, err := c.Send(id, &raft.AppendEntriesRequest{
			Term: n.Term, PrevLogEntry: n.Index, PrevLogTerm: n.EntryTerm, LeaderCommitIndex: n.Index,
		})
		c.mu.Lock()
		defer c.mu.Unlock()
		if err != nil && p.sendErrors < noticeRetriesMax {
			p.sendErrors++
			time.AfterFunc(noticeRetryDelay, func() { c.retry(id, p) })
			return
		}
		p.sending = false
		if ok && p.term == n.Term {
			p.commit, p.sendErrors = max(p.commit, n.Index), 0
			c.maybeSend(id, p) // more may have been committed meanwhile
		}
	})
}

// retry sends the latest notice after a failure.
func (c *CommitNotifier) retry(id string, p *followerProgress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.sending = false
	c.maybeSend(id, p)
}

// close waits for the notices in flight, which the transport has canceled.
func (c *CommitNotifier) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.work.Wait()
}
