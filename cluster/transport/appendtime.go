package transport

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"
)

// Raft treats two entries with the same index and term as identical. They can differ after a node that was
// restored from an old copy has voted twice in a term. To detect that, the leader also sends the time at
// which a request's previous entry was appended, until the follower has accepted a request. This timestamp,
// the append time, follows the request on the wire. In memory it is held in the request's Leader field, which Raft
// ignores in favour of the header.

// appendTimeBytes is the size of an append time: a zero byte, which no address starts with, and the time in nanoseconds.
const appendTimeBytes = 9

// appendTimeField returns the field of a request that holds its append time.
func appendTimeField(a *raft.AppendEntriesRequest) *[]byte {
	//lint:ignore SA1019 Raft reads the header's address instead, which leaves this field free
	return &a.Leader
}

// setPrevAppendTime stores in a request the time at which its previous entry was appended.
func setPrevAppendTime(a *raft.AppendEntriesRequest, at time.Time) {
	if *appendTimeField(a) = nil; !at.IsZero() {
		*appendTimeField(a) = binary.BigEndian.AppendUint64(make([]byte, 1, appendTimeBytes), uint64(at.UnixNano()))
	}
}

// prevAppendTime returns the time stored by setPrevAppendTime, or the zero time.
func prevAppendTime(a *raft.AppendEntriesRequest) time.Time {
	if !isAppendTime(*appendTimeField(a)) {
		return time.Time{}
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64((*appendTimeField(a))[1:])))
}

func isAppendTime(b []byte) bool { return len(b) == appendTimeBytes && b[0] == 0 }

// addAppendTime adds the append time to a request to a follower that has not yet shown that its log matches.
func (t *Transport) addAppendTime(to string, a *raft.AppendEntriesRequest) {
	*appendTimeField(a) = nil
	p := t.pacer.Load()
	if p == nil || p.AppendTime == nil {
		return
	}
	if _, accepts := t.Progress(to, a.Term); !accepts {
		setPrevAppendTime(a, p.AppendTime(a.PrevLogEntry))
	}
}
