package transport

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/internal/elapsed"
	"warren/internal/tuning"
)

// Raft limits a request only by its number of entries, so the transport splits a large one into parts. Each part is
// an ordinary request, which continues the part before it. A window of parts is sent at once, so that they share a
// round trip, and the follower can store one while it receives the next.
//
// Raft gets a single response: that to the last part, or the first failure. After a failure it resends all the
// entries, and the follower does not rewrite those that it already has.
//
// This is safe:
//
//   - The follower's Raft accepts a part only if it has the part's previous entry. It therefore rejects a part that
//     overtakes another, or follows one that was lost or rejected.
//   - Raft sees a success only if the follower has accepted every part.
//   - A part with an append time is sent alone. The follower may reject it although the index and the term of its previous entry
//     match (see appendtime.go), and would then accept the next part, which has no append time, on top of a log that differs.
const (
	// partBytesMax limits the entries of a part, unless it has only one. The follower reads such a part into a pooled
	// buffer, whereas it allocates and copies a larger one several times.
	partBytesMax = rpc.PooledBytesMax - partFieldBytes
	// partFieldBytes is the room for the fields of a part and of its entries.
	partFieldBytes = 16 << 10
	// windowBytesMax limits the entries that are in flight to a follower, or that it merges, unless a single one is larger.
	windowBytesMax = 8 << 20
	// windowParts is how many full parts fit into a window.
	windowParts = windowBytesMax / partBytesMax
)

// appendInParts sends a request from Raft as one or more smaller requests.
func (t *Transport) appendInParts(to string, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	parts := splitRequest(a, tuning.Lower(t.Limits.AppendPartBytes, partBytesMax))
	t.addAppendTime(to, &parts[0])

	return t.retryWhileAbsent(to, a.Term, func() error {
		if len(a.Entries) == 0 {
			return t.sendEmpty(to, &parts[0], r)
		}

		var err error
		parts, err = t.sendParts(to, parts, r)
		if len(parts) > 0 {
			t.sendAhead.reset(to)
		}
		return err
	})
}

// splitRequest returns the parts of a request: at least one. They have no append times.
func splitRequest(a *raft.AppendEntriesRequest, partBytes int) []raft.AppendEntriesRequest {
	var parts []raft.AppendEntriesRequest
	part := *a
	*appendTimeField(&part) = nil

	for rest := a.Entries; ; {
		n := countFitting(rest, partBytes)
		part.Entries, rest = rest[:n], rest[n:]
		part.LeaderCommitIndex = a.LeaderCommitIndex
		part.LeaderCommitIndex = safeCommit(&part)
		parts = append(parts, part)
		if len(rest) == 0 {
			return parts
		}

		part.PrevLogEntry, part.PrevLogTerm = part.Entries[n-1].Index, part.Entries[n-1].Term
	}
}

// countFitting returns how many of the entries fit into bytesMax: at least one.
func countFitting(entries []*raft.Log, bytesMax int) int {
	bytes := 0
	for i := range entries {
		bytes += sumBytes(entries[i : i+1])
		if bytes > bytesMax && i > 0 {
			return i
		}
	}
	return len(entries)
}

// sumBytes returns the size of the entries without their fields.
func sumBytes(entries []*raft.Log) int {
	bytes := 0
	for _, e := range entries {
		bytes += len(e.Data) + len(e.Extensions)
	}
	return bytes
}

// measureWindow returns how many of the parts may be in flight together, at least one, and the size of their entries.
func measureWindow(parts []raft.AppendEntriesRequest, windowBytes int) (count, bytes int) {
	count, bytes = 1, sumBytes(parts[0].Entries)
	if isAppendTime(*appendTimeField(&parts[0])) {
		return count, bytes
	}

	for _, part := range parts[1:] {
		partBytes := sumBytes(part.Entries)
		if bytes+partBytes > windowBytes {
			break
		}
		count, bytes = count+1, bytes+partBytes
	}
	return count, bytes
}

// sendParts sends the parts, one window at a time, until one fails or is rejected. It returns those that the follower has
// not accepted, and sets r to the last response.
func (t *Transport) sendParts(to string, parts []raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (rest []raft.AppendEntriesRequest, err error) {
	windowBytes := tuning.Lower(windowParts*t.Limits.AppendPartBytes, windowBytesMax)
	for len(parts) > 0 {
		count, bytes := measureWindow(parts, windowBytes)
		accepted, err := t.sendWindow(to, parts[:count], dataTimeout(bytes), r)
		parts = parts[accepted:]
		if accepted < count {
			return parts, err
		}
	}
	return nil, nil
}

// sendWindow sends all parts before it reads a response, and returns how many were accepted before the first that was not.
func (t *Transport) sendWindow(to string, parts []raft.AppendEntriesRequest, timeout time.Duration, r *raft.AppendEntriesResponse) (accepted int, err error) {
	if err := t.awaitRelease(); err != nil {
		return 0, err
	}
	if t.Votes.hasResigned(parts[0].Term) {
		return 0, errStaleTerm
	}

	ctx, cancel := t.context(timeout)
	defer cancel()
	sentAt := elapsed.Now()
	calls := make([]*rpc.PendingCall, 0, len(parts))
	defer func() {
		for _, call := range calls {
			call.Discard()
		}
	}()

	for i := range parts {
		isContinued := i+1 < len(parts)
		call, err := t.sendPart(ctx, to, &parts[i], isContinued)
		if err != nil {
			return 0, err
		}
		calls = append(calls, call)
	}

	for i := range parts {
		call := calls[0]
		calls = calls[1:]
		err := t.awaitResponse(ctx, to, call, &parts[i], sentAt, r)
		if err != nil || !r.Success {
			return i, err
		}
	}
	return len(parts), nil
}

// sendPart sends a part, and does not wait for its response.
func (t *Transport) sendPart(ctx context.Context, to string, a *raft.AppendEntriesRequest, isContinued bool) (*rpc.PendingCall, error) {
	head := t.head()
	if isContinued {
		head.Flags = rpc.FlagContinued
	}

	body, data := encodeAppend(a)
	call, err := t.Client.Send(ctx, to, port.RoleData, head, body, data)
	if err == nil {
		t.sendAhead.recordSent(to, a)
	}
	return call, err
}
