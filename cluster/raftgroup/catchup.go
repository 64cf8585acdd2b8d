package raftgroup

import "github.com/hashicorp/raft"

// Raft sends a follower batchEntries at a time, and waits for the response. One with a slow disk or a long round trip
// would get only a few hundred entries a second, and fall ever further behind a busy group.
const (
	catchUpEntries = 256
	catchUpBytes   = 1 << 20
)

// catchUpTransport adds the next committed entries to a full request. Raft continues after the last entry that the
// request has when it returns.
//
// This is safe even if the leader has been deposed meanwhile. Raft reads the commit index before the request's entries,
// so all entries of an extended request were committed when they were read, and every later leader has the same.
type catchUpTransport struct {
	Transport
	log raft.LogStore
}

func (t catchUpTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if len(a.Entries) == batchEntries {
		t.extend(a)
	}
	return t.Transport.AppendEntries(id, to, a, r)
}

func (t catchUpTransport) extend(a *raft.AppendEntriesRequest) {
	bytes := 0
	for _, l := range a.Entries {
		bytes += len(l.Data)
	}

	next := a.Entries[len(a.Entries)-1].Index + 1
	for ; next <= a.LeaderCommitIndex && len(a.Entries) < catchUpEntries && bytes < catchUpBytes; next++ {
		l := new(raft.Log)
		if err := t.log.GetLog(next, l); err != nil || l.Term > a.Term { // Raft's next request meets the error
			return
		}
		a.Entries, bytes = append(a.Entries, l), bytes+len(l.Data)
	}
}
