package brokertest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/shard"
	"warren/fsm/queue"
	"warren/mq"
)

// Log is one group's log on all nodes.
type Log struct {
	Cluster *Cluster
	Group   mq.GroupID

	Mu              sync.Mutex
	Entries         []peer.LogEntry
	Term            uint64
	Leader          mq.NodeID
	Applied         map[mq.NodeID]int
	LaggingNodes    map[mq.NodeID]bool // nodes that currently apply no entries
	ShouldFail      func() bool        // if set, reports whether the next proposal fails without a leader change
	FailAfterCommit func() bool        // if set, reports whether the next proposal commits but returns an error

	commitDelay    time.Duration
	delayedCommits []func() // in order
}

// Replica is one node's handle on a Log.
type Replica struct {
	Log  *Log
	Node *Node
}

func (s Replica) Lease() bool { return !s.Node.NoLease.Load() }

func (s Replica) VerifyLeader(context.Context) error { return nil }

// CommitIndex implements metadata.Log.
func (s Replica) CommitIndex() uint64 {
	s.Log.Mu.Lock()
	defer s.Log.Mu.Unlock()
	return uint64(len(s.Log.Entries))
}

// WaitApplied implements metadata.Log.
func (s Replica) WaitApplied(ctx context.Context, index uint64) error {
	return s.Node.Metadata().Await(ctx, index)
}

// TransferTo implements peer.GroupLog.
func (s Replica) TransferTo(_ context.Context, node string) error {
	to := s.Log.Cluster.Node(mq.NodeID(node))
	if to.IsCrashed() {
		return errors.New("not reached")
	}
	s.Log.Cluster.SetLeader(s.Log.Group, to)
	return nil
}

// Propose implements peer.GroupLog.
func (s Replica) Propose(entry []byte, done func(any, error)) {
	l := s.Log
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if l.commitDelay == 0 {
		s.commit(entry, done)
		return
	}
	l.delayedCommits = append(l.delayedCommits, func() { s.commit(entry, done) })
	time.AfterFunc(l.commitDelay, func() {
		l.Mu.Lock()
		defer l.Mu.Unlock()
		next := l.delayedCommits[0]
		l.delayedCommits = l.delayedCommits[1:]
		next()
	})
}

// SetCommitDelay delays each later commit of a group, so that several entries are in flight.
func (h *Cluster) SetCommitDelay(g mq.GroupID, d time.Duration) {
	l := h.Groups[g]
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.commitDelay = d
}

// commit runs with the log's lock held.
func (s Replica) commit(entry []byte, done func(any, error)) {
	l := s.Log
	if l.Leader != s.Node.ID || s.Node.IsCrashed() || l.ShouldFail != nil && l.ShouldFail() {
		done(nil, errors.New("not the leader"))
		return
	}
	l.Entries = append(l.Entries, peer.LogEntry{Index: uint64(len(l.Entries) + 1), Term: l.Term, Data: entry})
	var proposerResult any
	for _, n := range l.Cluster.Nodes {
		if n.IsCrashed() || l.LaggingNodes[n.ID] {
			continue
		}
		r := l.CatchUp(n)
		if n == s.Node {
			proposerResult = r
		}
	}
	if l.FailAfterCommit != nil && l.FailAfterCommit() {
		done(nil, errors.New("commit unknown"))
		return
	}
	done(proposerResult, nil)
}

// CatchUp applies a node's missing entries and returns the last result.
func (l *Log) CatchUp(n *Node) (result any) {
	for at := l.Applied[n.ID]; at < len(l.Entries); at++ {
		l.Applied[n.ID] = at + 1
		if l.Group == mq.MetadataGroup {
			result = n.Metadata().Apply(l.Entries[at : at+1])[0]
		} else {
			e := l.Entries[at]
			e.Data = n.copyToPool(e.Data)
			e.Memory = n.buffers.Share(e.Data)
			n.Shard(l.Group).Apply([]peer.LogEntry{e})
			e.Memory.Release()
		}
	}
	return result
}

// Lag stops a node from applying a group's entries until catchUp is called.
func (h *Cluster) Lag(g mq.GroupID, n *Node) (catchUp func()) {
	l := h.Groups[g]
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.LaggingNodes[n.ID] = true
	return sync.OnceFunc(func() {
		l.Mu.Lock()
		defer l.Mu.Unlock()
		delete(l.LaggingNodes, n.ID)
		l.CatchUp(n)
	})
}

// RestoreFromPeer installs a snapshot of another node's replica on a follower. Like Raft, it runs between two
// entries: an entry applied between the snapshot and the restore would be lost.
func (h *Cluster) RestoreFromPeer(g mq.GroupID, n, from *Node) {
	h.T.Helper()
	l := h.Groups[g]
	l.Mu.Lock()
	defer l.Mu.Unlock()
	snap, err := from.Shard(g).Snapshot()
	if err != nil {
		h.T.Fatal(err)
	}
	defer snap.Release()
	var b bytes.Buffer
	if _, err := snap.WriteTo(&b); err != nil {
		h.T.Fatal(err)
	}
	if err := n.Shard(g).Restore(&b); err != nil {
		h.T.Fatal(err)
	}
	l.Applied[n.ID] = l.Applied[from.ID]
}

// RestoreFromOwnSnapshot simulates a restart of a follower's replica.
func (h *Cluster) RestoreFromOwnSnapshot(g mq.GroupID, n *Node) {
	h.T.Helper()
	h.RestoreFromPeer(g, n, n)
}

// SetLeader makes a node the leader of a group, in a new term.
func (h *Cluster) SetLeader(g mq.GroupID, to *Node) {
	l := h.Groups[g]
	l.Mu.Lock()
	old := l.Leader
	l.Term++
	l.Leader = to.ID
	term := l.Term
	l.CatchUp(to)
	l.Mu.Unlock()
	if old != "" && !h.Node(old).IsCrashed() {
		if g == mq.MetadataGroup {
			h.Node(old).Metadata().Follow()
		} else {
			h.Node(old).Shard(g).Follow()
		}
	}
	if g == mq.MetadataGroup {
		to.Metadata().Lead(term)
	} else {
		to.Shard(g).Lead(term)
	}
}

// SaveShard returns a snapshot of a replica.
func SaveShard(t *testing.T, s *shard.Replica) []byte {
	t.Helper()
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	var b bytes.Buffer
	if _, err := snap.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// RawState returns the encoded state of a node's replica of a group.
func (n *Node) RawState(t *testing.T, g mq.GroupID) []byte {
	t.Helper()
	b := SaveShard(t, n.Shard(g))
	return b[9:][:binary.BigEndian.Uint64(b[1:])]
}

// State returns a copy of the state of a node's replica of a group.
func (n *Node) State(t *testing.T, g mq.GroupID) *queue.State {
	t.Helper()
	s := queue.New()
	if err := s.Restore(n.RawState(t, g)); err != nil {
		t.Fatal(err)
	}
	return s
}

// LogLength returns the number of entries in a group's log.
func (h *Cluster) LogLength(g mq.GroupID) int {
	l := h.Groups[g]
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return len(l.Entries)
}
