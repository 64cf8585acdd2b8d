package transport

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"
)

// Raft treats two entries with the same index and term as identical. They can differ after a node that was
// restored from an old copy has voted twice in a term. To detect that, the leader also sends the time at
// which a request's previous entry was appended, until the follower has accepted a request. This timestamp,
// the stamp, follows the request on the wire. In memory it is held in the request's Leader field, which Raft
// ignores in favour of the header.

// stampBytes is the size of a stamp: a zero byte, which no address starts with, and the time in nanoseconds.
const stampBytes = 9

// stampOf returns the field of a request that holds its stamp.
func stampOf(a *raft.AppendEntriesRequest) *[]byte {
	//lint:ignore SA1019 Raft reads the header's address instead, which leaves this field free
	return &a.Leader
}

// setPrevStamp stores in a request the time at which its previous entry was appended.
func setPrevStamp(a *raft.AppendEntriesRequest, at time.Time) {
	if *stampOf(a) = nil; !at.IsZero() {
		*stampOf(a) = binary.BigEndian.AppendUint64(make([]byte, 1, stampBytes), uint64(at.UnixNano()))
	}
}

// prevStamp returns the time stored by setPrevStamp, or the zero time.
func prevStamp(a *raft.AppendEntriesRequest) time.Time {
	if !isStamp(*stampOf(a)) {
		return time.Time{}
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64((*stampOf(a))[1:])))
}

func isStamp(b []byte) bool { return len(b) == stampBytes && b[0] == 0 }

// addStamp stamps a request to a follower that has not yet shown that its log matches.
func (t *Transport) addStamp(to string, a *raft.AppendEntriesRequest) {
	*stampOf(a) = nil
	p := t.pacer.Load()
	if p == nil || p.Stamp == nil {
		return
	}
	if _, accepts := t.Progress(to, a.Term); !accepts {
		setPrevStamp(a, p.Stamp(a.PrevLogEntry))
	}
}
