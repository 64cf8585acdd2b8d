package transport

import (
	"github.com/hashicorp/raft"

	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/internal/elapsed"
)

// Raft limits a request only by its number of entries, so the transport splits a large one into parts. Each part is
// an ordinary request, which continues the part before it. Several parts are in flight at once, so the follower stores
// one while it receives the next, and a distant follower does not cost a round trip for each.
//
// Raft gets a single response: that to the last part, or the first failure. After a failure it resends all the
// entries, and the follower does not rewrite those that it already has.
//
// This is safe:
//
//   - The follower's Raft accepts a part only if it has the part's previous entry. It therefore rejects a part that
//     overtakes another, or follows one that was lost or rejected.
//   - Raft sees a success only if the follower has accepted every part.
//   - A part with a stamp is sent alone. The follower may reject it although the index and the term of its previous entry
//     match (see stamp.go), and would then accept the next part, which has no stamp, on top of a log that differs.
const (
	// partBytesMax limits the entries of a part, unless it has only one. The follower reads such a part into a pooled
	// buffer, whereas it allocates and copies a larger one several times.
	partBytesMax = rpc.PooledBytesMax - partFieldBytes
	// partFieldBytes is the room for the fields of a part and of its entries.
	partFieldBytes = 16 << 10
	// windowBytesMax limits the entries that are in flight to a follower, or that it merges, unless a single one is larger.
	windowBytesMax = 8 << 20
)

// sentPart is a part whose response has not been read.
type sentPart struct {
	*rpc.PendingCall
	sentAt elapsed.Instant
}

// appendInParts sends a request from Raft as one or more smaller requests.
func (t *Transport) appendInParts(to string, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	parts := splitRequest(a)
	t.addStamp(to, &parts[0])

	return t.retryWhileAbsent(to, a.Term, func() error {
		if len(a.Entries) == 0 {
			return t.sendEmpty(to, &parts[0], r)
		}

		accepted, err := t.sendParts(to, parts, r)
		parts = parts[accepted:]
		if len(parts) > 0 {
			t.sendAhead.reset(to)
		}
		return err
	})
}

// splitRequest returns the parts of a request: at least one. They have no stamps.
func splitRequest(a *raft.AppendEntriesRequest) []raft.AppendEntriesRequest {
	var parts []raft.AppendEntriesRequest
	part := *a
	*stampOf(&part) = nil

	for rest := a.Entries; ; {
		n := countFitting(rest, partBytesMax)
		part.Entries, rest = rest[:n], rest[n:]
		part.LeaderCommitIndex = a.LeaderCommitIndex
		part.LeaderCommitIndex = safeCommit(&part) // older builds do not check this themselves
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
func measureWindow(parts []raft.AppendEntriesRequest) (count, bytes int) {
	count, bytes = 1, sumBytes(parts[0].Entries)
	if isStamp(*stampOf(&parts[0])) {
		return count, bytes
	}

	for _, part := range parts[1:] {
		partBytes := sumBytes(part.Entries)
		if bytes+partBytes > windowBytesMax {
			break
		}
		count, bytes = count+1, bytes+partBytes
	}
	return count, bytes
}

// sendParts sends the parts until one fails or is rejected, and returns how many were accepted before that. It sets r to
// the last response.
func (t *Transport) sendParts(to string, parts []raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (accepted int, err error) {
	var inFlight []sentPart
	defer func() {
		for _, s := range inFlight {
			s.Discard()
		}
	}()

	for ; accepted < len(parts); accepted++ {
		count, bytes := measureWindow(parts[accepted:])
		for len(inFlight) < count {
			isContinued := len(inFlight)+1 < count
			s, err := t.sendPart(to, &parts[accepted+len(inFlight)], isContinued)
			if err != nil {
				return accepted, err
			}
			inFlight = append(inFlight, s)
		}

		// The timeout is that of the whole window, because the follower may store it before it responds.
		oldest := inFlight[0]
		inFlight = inFlight[1:]
		ctx, cancel := t.context(dataTimeout(bytes))
		err := t.awaitResponse(ctx, to, oldest.PendingCall, &parts[accepted], oldest.sentAt, r)
		cancel()
		if err != nil || !r.Success {
			return accepted, err
		}
	}
	return accepted, nil
}

// sendPart sends a part, and does not wait for its response.
func (t *Transport) sendPart(to string, a *raft.AppendEntriesRequest, isContinued bool) (sentPart, error) {
	if err := t.awaitRelease(); err != nil {
		return sentPart{}, err
	}
	if t.Votes.hasResigned(a.Term) {
		return sentPart{}, errStaleTerm
	}

	head := t.head()
	if isContinued {
		head.Flags = rpc.FlagContinued
	}

	body, data := encodeAppend(a)
	sentAt := elapsed.Now()
	ctx, cancel := t.context(dataTimeoutMin)
	defer cancel()
	call, err := t.Client.Send(ctx, to, port.RoleData, head, body, data)
	if err != nil {
		return sentPart{}, err
	}

	t.sendAhead.recordSent(to, a)
	return sentPart{PendingCall: call, sentAt: sentAt}, nil
}
