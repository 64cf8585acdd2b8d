package transport

import (
	"slices"

	"github.com/hashicorp/raft"
)

// Raft v1.8.0 rejects a candidate that is not a voter in the receiver's configuration. A replica that was
// down during a membership change would reject the new member forever: the replica needs a leader to learn of
// the change, and the new member needs the replica's vote to lead.
//
// The transport therefore applies the membership check only to candidates whose log is not newer than the
// receiver's. A newer log may hold a configuration that the receiver lacks. This is safe:
//
//   - Raft's safety does not depend on the check. A replica still votes once in a term, and only for a log
//     that is at least as new as its own; the candidate counts a majority of its own configuration.
//   - Leases do not depend on the check. VotePromise.Enforce first withholds the vote while a leader's
//     lease may depend on it, for members and non-members alike. A removed member thus cannot depose a leader.
//   - A removed member still cannot raise the term of a replica that knows of the removal, because the
//     removed member's log is not newer than that replica's.
//   - A damaged replica sends no vote requests, and one that is being rebuilt receives none (Health).

// mayBeNewMember reports whether a candidate is not a voter here, and has a newer log than this replica.
func (p *VotePromise) mayBeNewMember(id []byte, lastIndex, lastTerm uint64) bool {
	r := p.Raft.Load()
	if r == nil || p.LastEntry == nil || slices.Contains(VotersOf(r), string(id)) {
		return false
	}
	index, term, err := p.LastEntry()
	return err == nil && (lastTerm > term || lastTerm == term && lastIndex > index)
}

// preVoteForNewMember returns the response that Raft would give to a voter with a newer log. Raft cannot skip
// the membership check for a pre-vote, and a pre-vote changes no state.
func (p *VotePromise) preVoteForNewMember(v *raft.RequestPreVoteRequest, header raft.RPCHeader) raft.RPCResponse {
	term := p.Raft.Load().CurrentTerm()
	return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{RPCHeader: header, Term: max(term, v.Term), Granted: v.Term >= term}}
}
