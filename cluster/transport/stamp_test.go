package transport

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestStampRoundTrip(t *testing.T) {
	appendedAt := time.Unix(1700000000, 123456789)
	for _, entries := range [][]*raft.Log{nil, {{Index: 42, Term: 7, Type: raft.LogNoop}}, sampleAppend().Entries} {
		a := sampleAppend()
		a.Entries = entries
		plain := wireBytes(a)
		if *stampOf(a) = a.Addr; !bytes.Equal(wireBytes(a), plain) {
			t.Error("Raft's leader address was encoded as a stamp")
		}
		setPrevStamp(a, appendedAt)
		got, err := decodeAppend(wireBytes(a))
		if err != nil || !prevStamp(got).Equal(appendedAt) || len(got.Entries) != len(entries) {
			t.Errorf("%d entries: got %+v, %v", len(entries), got, err)
		}
	}
}

func TestStampOnlyUnmatchedFollower(t *testing.T) {
	tr := &Transport{}
	tr.SetPacer(&Pacer{Stamp: func(index uint64) time.Time { return time.Unix(int64(index), 0) }})
	a := sampleAppend()
	isStamped := func() bool {
		tr.addStamp("follower", a)
		return prevStamp(a).Equal(time.Unix(int64(a.PrevLogEntry), 0))
	}
	if !isStamped() {
		t.Error("the first request has no stamp")
	}
	tr.recordProgress("follower", a, &raft.AppendEntriesResponse{Success: true}, nil)
	if isStamped() {
		t.Error("stamped although the follower's log is known to match")
	}
}
