package raftgroup

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/storage/raftlog"
)

// A node receives each group's entries separately, so a copy of its disk could have an effect without its cause: the
// arrival of a dead letter without its departure, or its removal without its arrival. Each replica therefore holds an
// entry back until the node's other logs have the entry's causes.
//
// Then every disk has the causes of all its entries, at every instant. After a restore, each group continues from its
// most recent log. If that log has an entry, its disk has the cause, which was committed, so the most recent log of
// the cause's group has it too. That holds however far apart the snapshots are, and however slow one node is.
//
// The majority still sets the pace. A cause is committed before its effect is proposed, so a majority has it already,
// and only the other replicas wait. They cannot deadlock: a cause is older than its effect, and the entries before
// a waiting one are released first.
//
// To Raft, a wait is a slow write. It is limited, because the replica may be needed while the log of the cause is far
// behind. The entry is then stored without its cause, and a restore of that disk reports a mismatch.

// causePatience limits the waits of a replica. Once it has given up on a log, it stores its entries without waiting,
// until it finds a cause there in time.
type causePatience struct {
	standstill time.Duration // of the cause's log
	write      time.Duration // in all
}

var (
	followerPatience = causePatience{standstill: time.Second, write: 3 * time.Second}
	leaderPatience   = causePatience{standstill: 250 * time.Millisecond, write: 250 * time.Millisecond} // its clients wait too
)

// Cause is a committed entry of another group.
type Cause struct{ Group, Term, Index uint64 }

// LogEnds has the last entry of each of a node's logs. That entry is durable, or precedes all later writes in the WAL.
// The zero value is ready for concurrent use.
type LogEnds struct {
	changed await.Broadcast

	mu      sync.Mutex
	byGroup map[uint64]Cause
}

func (e *LogEnds) set(end Cause) {
	if e == nil {
		return
	}

	e.mu.Lock()
	if e.byGroup == nil {
		e.byGroup = map[uint64]Cause{}
	}
	e.byGroup[end.Group] = end
	e.mu.Unlock()
	e.changed.Notify()
}

func (e *LogEnds) remove(gid uint64) {
	if e == nil {
		return
	}

	e.mu.Lock()
	delete(e.byGroup, gid)
	e.mu.Unlock()
	e.changed.Notify()
}

// lacks reports whether the node has a replica of a cause's group that has not reached it, and where that log ends. A
// log that ends in a later term has the cause, because the leader of that term had it.
func (e *LogEnds) lacks(c Cause) (end Cause, lacks bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	end, hasReplica := e.byGroup[c.Group]
	return end, hasReplica && cmp.Or(cmp.Compare(end.Term, c.Term), cmp.Compare(end.Index, c.Index)) < 0
}

// await reports whether a cause arrives before the deadline, before its log stands still for too long, and before stop
// is closed.
func (e *LogEnds) await(c Cause, standstill time.Duration, deadline time.Time, stop <-chan struct{}) bool {
	timeout := time.NewTimer(min(standstill, time.Until(deadline)))
	defer timeout.Stop()
	previous, _ := e.lacks(c)
	for {
		changed := e.changed.Next()
		end, lacks := e.lacks(c)
		if !lacks {
			return true
		}
		if end != previous {
			previous = end
			timeout.Reset(min(standstill, time.Until(deadline)))
		}

		select {
		case <-changed:
		case <-timeout.C:
			return false
		case <-stop:
			return false
		}
	}
}

// resetLogEnd reads the end of the log from the stores.
func (g *Group) resetLogEnd() {
	if index, term, err := g.stores.lastEntry(); err == nil {
		g.env.LogEnds.set(Cause{Group: g.gid, Term: term, Index: index})
	}
}

// storeAfterCauses stores entries, each after its causes. storedPart is set if it fails after it has stored some.
func (w guardedLog) storeAfterCauses(logs []*raft.Log, isLeader bool) (storedPart bool, err error) {
	g, ends := w.group, w.group.env.LogEnds
	if ends == nil || g.opts.Causes == nil || len(logs) == 0 {
		return false, w.groupLog.StoreLogs(logs)
	}

	patience := followerPatience
	if isLeader {
		patience = leaderPatience
	}
	var deadline time.Time
	parts := partWriter{group: g}
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		for _, c := range g.opts.Causes(l.Data) {
			if !w.mustAwait(c) {
				continue
			}
			if deadline.IsZero() {
				deadline = time.Now().Add(patience.write)
			}

			parts.queue(logs[parts.queued:i]) // the log of the cause may be waiting for these
			if !ends.await(c, patience.standstill, deadline, w.run.ended) {
				w.run.laggingLogs[c.Group] = true
			}
		}
	}

	parts.queue(logs[parts.queued:])
	storedPart, err = parts.wait()
	if err != nil {
		g.resetLogEnd()
	}
	return storedPart, err
}

func (w guardedLog) mustAwait(c Cause) bool {
	if _, lacks := w.group.env.LogEnds.lacks(c); !lacks {
		delete(w.run.laggingLogs, c.Group)
		return false
	}
	return !w.run.laggingLogs[c.Group]
}

// partWriter stores the entries of one write in consecutive parts. In a WAL, they can share one sync. Otherwise a slow
// disk would need a sync for each step between two groups, and could not keep up.
type partWriter struct {
	group  *Group
	queued int // the number of entries in the parts so far

	parts     []*raftlog.QueuedStore // in a WAL
	hasStored bool
	err       error
}

// queue makes a part precede all later writes of the node.
func (p *partWriter) queue(logs []*raft.Log) {
	if len(logs) == 0 || p.err != nil {
		return
	}
	g, last := p.group, logs[len(logs)-1]
	p.queued += len(logs)

	if wal, inWAL := g.stores.log.(*raftlog.GroupLog); inWAL {
		var previous *raftlog.QueuedStore
		if len(p.parts) > 0 {
			previous = p.parts[len(p.parts)-1]
		}
		p.parts = append(p.parts, wal.QueueLogs(logs, previous))
	} else {
		p.record(g.stores.log.StoreLogs(logs))
	}

	if p.err == nil {
		g.env.LogEnds.set(Cause{Group: g.gid, Term: last.Term, Index: last.Index})
	}
}

func (p *partWriter) record(err error) {
	p.hasStored, p.err = p.hasStored || err == nil, cmp.Or(p.err, err)
}

// wait returns when all parts are durable, or have failed.
func (p *partWriter) wait() (storedPart bool, err error) {
	for _, part := range p.parts {
		p.record(part.Wait())
	}
	return p.hasStored && p.err != nil, p.err
}
