package metadata

import (
	"fmt"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
)

// propose queues the operations of one request. They are committed in one entry with those of other requests,
// and acknowledged when every live node has applied them.
//
// Duplicates are not detected here: see ProposeOnce. A node repeats a request only after "not leader", "try
// again" or the loss of the connection. The earlier request then precedes the later one in the log, or is in
// an entry of an earlier term that can no longer be committed. Each entry records the term in which it was
// built, and has no effect if it is appended in a later term.
func (m *Replica) propose(req peer.Request, ops []byte) {
	if _, v := m.leaderState(); v == nil {
		req.NotLeader()
		return
	}
	if m.View().IsForgotten(req.From) { // the node will soon learn that it was removed
		req.TryAgain()
		return
	}
	parsed, err := meta.ParseOps(ops)
	if err != nil {
		req.Fail(fmt.Errorf("operations of node %s: %w", req.From, err))
		return
	}
	select {
	case m.proposals <- proposal{req, parsed, len(ops)}:
	default:
		req.TryAgain() // the queue is full
	}
}

// proposal is a request whose operations wait to be proposed.
type proposal struct {
	request peer.Request
	ops     []meta.Op
	bytes   int
}

const (
	// maxPendingProposals limits the requests that wait for the proposer.
	maxPendingProposals = 4096
	// gatherMax limits how long an entry waits for the requests that it expects.
	gatherMax = 5 * time.Millisecond
	// maxEntryBytes limits the size of a batch. An entry too large for a frame would never be replicated, and
	// would block all later entries.
	maxEntryBytes = 1 << 20
)

// run batches and proposes queued requests until Stop is called. It keeps frame handling from blocking on the
// log, which can take a second to reject a proposal.
//
// One entry is in flight at a time. It costs each node a log transaction and two syncs, regardless of its size,
// and a follower that is storing it cannot apply the previous entry, whose requests wait for that.
func (m *Replica) run() {
	var first *proposal
	var expected expectation
	for {
		if first == nil {
			select {
			case w := <-m.proposals:
				first = &w
			case <-m.done:
				return
			}
		}
		var batch []proposal
		batch, first = m.collectBatch(*first, expected)
		began := time.Now()
		select {
		case <-m.proposeEntry(batch):
		case <-m.done:
			return
		}
		expected = expectation{len(batch) + len(m.proposals), time.Now().Add(min(2*time.Since(began), gatherMax))}
	}
}

// expectation describes the next entry. A client that has declared a queue usually binds it next, so the clients
// of the last entry are expected to join those that are waiting. Without this, they would split into groups that
// each take an entry, and each request would wait for three commits. A single client never waits.
type expectation struct {
	requests int
	until    time.Time
}

// collectBatch dequeues as many requests as fit in one entry, and waits briefly for the expected ones. If next is
// not nil, it was dequeued but did not fit.
func (m *Replica) collectBatch(first proposal, expected expectation) (batch []proposal, next *proposal) {
	batch = append(batch, first)
	timeout := time.NewTimer(time.Until(expected.until))
	defer timeout.Stop()
	for ops, bytes := len(first.ops), first.bytes; len(m.proposals) > 0 || len(batch) < expected.requests; {
		var w proposal
		if len(m.proposals) > 0 {
			w = <-m.proposals
		} else {
			select {
			case w = <-m.proposals:
			case <-timeout.C:
				return batch, nil
			}
		}
		if ops, bytes = ops+len(w.ops), bytes+w.bytes; ops > meta.OpsMax || bytes > maxEntryBytes {
			return batch, &w
		}
		batch = append(batch, w)
	}
	return batch, nil
}

// proposeEntry proposes the requests as one entry. It returns a channel that is closed when the entry is applied
// or has failed.
func (m *Replica) proposeEntry(batch []proposal) <-chan struct{} {
	ended := make(chan struct{})
	term, v := m.leaderState()
	if v == nil {
		close(ended)
		for _, w := range batch {
			w.request.NotLeader()
		}
		return ended
	}
	batch, ops := m.rejectRemovedNodes(batch)
	if len(batch) == 0 {
		close(ended)
		return ended
	}
	entry := meta.AppendEntry(nil, term, m.dateOf(ops), ops...)
	m.log.Propose(entry, func(result any, err error) {
		close(ended)
		c, ok := result.(applyResult)
		for _, w := range batch {
			if err != nil || !ok {
				w.request.TryAgain()
				continue
			}
			m.respondWhenVisible(v, w.request, c.index, c.results[:len(w.ops)])
			c.results = c.results[len(w.ops):]
		}
	})
	return ended
}

// rejectRemovedNodes refuses the requests that would make a removed node a member again, and returns the others
// with their operations. The state machine accepts a NodePut of any node, and the check in propose misses a
// removal that is not applied yet. Here every earlier entry is applied, since only one is in flight.
func (m *Replica) rejectRemovedNodes(batch []proposal) (accepted []proposal, ops []meta.Op) {
	v := m.View()
	registersRemoved := func(op meta.Op) bool {
		put, ok := op.(meta.NodePut)
		return ok && (v.IsForgotten(put.ID) || slices.Contains(ops, meta.Op(meta.NodeRemove{ID: put.ID})))
	}
	for _, w := range batch {
		if slices.ContainsFunc(w.ops, registersRemoved) {
			w.request.TryAgain()
			continue
		}
		accepted, ops = append(accepted, w), append(ops, w.ops...)
	}
	return accepted, ops
}

// respondWhenVisible sends the results of a request once every live node has applied them.
func (m *Replica) respondWhenVisible(v *visibility, req peer.Request, index uint64, results []meta.Result) {
	for i := range results {
		if results[i].Stale {
			req.TryAgain()
			return
		}
	}
	reply := proposeCall.AppendResponse(nil, committed{index: index, results: results})
	v.whenVisible(index, func(visible bool) {
		if visible {
			req.OKJoined(reply, nil)
		} else {
			req.TryAgain() // the change is committed; the retry finds it applied, and the next leader confirms its visibility
		}
	})
}

// dateOf returns the time for an entry. The state keeps the highest time, so a later bound that proves wrong would date
// all that follows. Only an entry that starts a retention takes that risk.
func (m *Replica) dateOf(ops []meta.Op) (nowMs int64) {
	if slices.ContainsFunc(ops, m.View().MayTrash) {
		return m.clock.LatestMs()
	}
	return m.clock.EarliestMs()
}
