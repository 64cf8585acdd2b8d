package transport

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestAppendTimeRoundTrip(t *testing.T) {
	appendedAt := time.Unix(1700000000, 123456789)
	for _, entries := range [][]*raft.Log{nil, {{Index: 42, Term: 7, Type: raft.LogNoop}}, sampleAppend().Entries} {
		a := sampleAppend()
		a.Entries = entries
		plain := wireBytes(a)
		if *appendTimeField(a) = a.Addr; !bytes.Equal(wireBytes(a), plain) {
			t.Error("Raft's leader address was encoded as an append time")
		}
		setPrevAppendTime(a, appendedAt)
		got, err := decodeAppend(wireBytes(a))
		if err != nil || !prevAppendTime(got).Equal(appendedAt) || len(got.Entries) != len(entries) {
			t.Errorf("%d entries: got %+v, %v", len(entries), got, err)
		}
	}
}

func TestAppendTimeOnlyUnmatchedFollower(t *testing.T) {
	tr := &Transport{}
	tr.SetPacer(&Pacer{AppendTime: func(index uint64) time.Time { return time.Unix(int64(index), 0) }})
	a := sampleAppend()
	isAppendTimeed := func() bool {
		tr.addAppendTime("follower", a)
		return prevAppendTime(a).Equal(time.Unix(int64(a.PrevLogEntry), 0))
	}
	if !isAppendTimeed() {
		t.Error("the first request has no append time")
	}
	tr.recordProgress("follower", a, &raft.AppendEntriesResponse{Success: true}, nil)
	if isAppendTimeed() {
		t.Error("stamped although the follower's log is known to match")
	}
}
