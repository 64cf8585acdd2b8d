package transport

import (
	"bytes"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A follower's Raft syncs the log once for each request. Requests that queue up meanwhile, such as the parts of a large
// one, are therefore merged, so that a follower with slow syncs is not limited to one part for each sync.
//
// This is safe because the leader could have sent the merged request itself: the entries are from one leader and
// one term, and each request names the last entry of the one before it. Each of them gets the response to the merged
// request. A success means that all their entries are synced, and any other response makes the leader send them again.

// partWaitMax limits the wait for announced parts. After a stalled sync, a follower must not hold entries until an election.
const partWaitMax = 100 * time.Millisecond

// handleQueued handles a request, and those that are queued behind it.
func (t *Transport) handleQueued(in inbound) {
	for found := true; found; {
		var merged inbound
		merged, in, found = t.mergeQueued(in)
		merged.done(t.handleAndRecord(merged.rpc))
	}
}

// mergeQueued merges into a request those that continue it. It also returns the first one that does not, if there is any.
//
// If the leader has announced more parts, it waits for as long as a separate sync would take. On a link that is slower
// than that, the follower stores what it has while it receives the rest.
func (t *Transport) mergeQueued(first inbound) (merged, next inbound, found bool) {
	merged = first
	deadline := time.Now().Add(min(t.storeDuration, partWaitMax))
	for {
		next, found = t.takeQueued()
		if !found && merged.isContinued {
			next, found = t.awaitQueued(deadline)
		}
		if !found || !canMerge(merged.rpc.Command, next.rpc.Command) {
			return merged, next, found
		}
		merged = mergeRequests(merged, next)
	}
}

func (t *Transport) takeQueued() (in inbound, found bool) {
	select {
	case in = <-t.inbox:
		return in, true
	default:
		return in, false
	}
}

func (t *Transport) awaitQueued(deadline time.Time) (in inbound, found bool) {
	select {
	case in = <-t.inbox:
		return in, true
	case <-time.After(time.Until(deadline)):
	case <-t.closed:
	}
	return in, false
}

// canMerge reports whether the second request continues the first, and both fit into one window.
func canMerge(first, second any) bool {
	a, firstHasEntries := asAppendWithEntries(first)
	b, secondHasEntries := asAppendWithEntries(second)
	if !firstHasEntries || !secondHasEntries {
		return false
	}

	last := a.Entries[len(a.Entries)-1]
	switch {
	case b.Term != a.Term || !bytes.Equal(b.ID, a.ID):
		return false
	case b.PrevLogEntry != last.Index || b.PrevLogTerm != last.Term:
		return false
	case isAppendTime(*appendTimeField(b)): // it must be compared with the log
		return false
	}
	return sumBytes(a.Entries)+sumBytes(b.Entries) <= windowBytesMax
}

func asAppendWithEntries(cmd any) (*raft.AppendEntriesRequest, bool) {
	a, isAppend := cmd.(*raft.AppendEntriesRequest)
	return a, isAppend && len(a.Entries) > 0
}

// mergeRequests returns one request in place of two that canMerge has accepted.
func mergeRequests(first, second inbound) inbound {
	merged := *first.rpc.Command.(*raft.AppendEntriesRequest)
	b := second.rpc.Command.(*raft.AppendEntriesRequest)
	merged.Entries = slices.Concat(merged.Entries, b.Entries)
	merged.LeaderCommitIndex = max(merged.LeaderCommitIndex, b.LeaderCommitIndex)

	return inbound{rpc: raft.RPC{Command: &merged}, isContinued: second.isContinued, done: func(r raft.RPCResponse) {
		first.done(r)
		second.done(r)
	}}
}
