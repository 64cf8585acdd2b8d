package transport

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

func sampleAppend() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte(clustertest.NodeA), Addr: []byte(clustertest.NodeA)},
		Term:      7, PrevLogEntry: 41, PrevLogTerm: 6, LeaderCommitIndex: 40,
		Entries: []*raft.Log{
			{Index: 42, Term: 7, Type: raft.LogCommand, Data: []byte("one"), AppendedAt: time.Unix(12, 34)},
			{Index: 43, Term: 7, Type: raft.LogNoop},
			{Index: 44, Term: 7, Type: raft.LogConfiguration, Data: bytes.Repeat([]byte("c"), 3000), Extensions: []byte("x")},
		},
	}
}

// wireBytes returns the wire form of an AppendEntries.
func wireBytes(a *raft.AppendEntriesRequest) []byte {
	body, data := encodeAppend(a)
	return append(body, bytes.Join(data, nil)...)
}

func TestRaftMessagesRoundTrip(t *testing.T) {
	h := raft.RPCHeader{ProtocolVersion: 3, ID: []byte(clustertest.NodeA), Addr: []byte(clustertest.NodeA)}
	check := func(got, want any, err error) {
		t.Helper()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
	a := sampleAppend()
	gotA, err := decodeAppend(wireBytes(a))
	check(gotA, a, err)
	a.Entries = nil
	gotA, err = decodeAppend(wireBytes(a))
	check(gotA, a, err)
	v := &raft.RequestVoteRequest{RPCHeader: h, Term: 4, LastLogIndex: 9, LastLogTerm: 3, LeadershipTransfer: true}
	gotV, err := decodeVote(encodeVote(v))
	check(gotV, v, err)
	p := &raft.RequestPreVoteRequest{RPCHeader: h, Term: 4, LastLogIndex: 9, LastLogTerm: 3}
	gotP, err := decodePreVote(encodePreVote(p))
	check(gotP, p, err)
	i := &raft.InstallSnapshotRequest{RPCHeader: h, SnapshotVersion: 1, Term: 4, Leader: []byte(clustertest.NodeA), LastLogIndex: 9,
		LastLogTerm: 3, Configuration: []byte("conf"), ConfigurationIndex: 2, Size: 1 << 40}
	gotI, _, err := decodeInstall(encodeInstall(i))
	check(gotI, i, err)
	ar := &raft.AppendEntriesResponse{RPCHeader: h, Term: 4, LastLog: 9, Success: true, NoRetryBackoff: true}
	var gotAR raft.AppendEntriesResponse
	check(&gotAR, ar, decodeAppendResponse(encodeAppendResponse(ar), &gotAR))
}

func TestDecodeAppendAllocations(t *testing.T) {
	a := sampleAppend()
	a.Entries = nil
	for i := range 64 {
		a.Entries = append(a.Entries, &raft.Log{Index: uint64(i), Term: 7, Data: make([]byte, 1000)})
	}
	b := wireBytes(a)
	if n := testing.AllocsPerRun(100, func() { decodeAppend(b) }); n > 16 { // it takes 3, and over 64 if each entry is allocated
		t.Errorf("%v allocations for 64 entries", n)
	}
}

func FuzzDecodeRaft(f *testing.F) {
	f.Add(wireBytes(sampleAppend()))
	f.Add([]byte{6, 0, 0, 1, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, err := decodeAppend(b); err == nil {
			again, err := decodeAppend(wireBytes(a))
			if err != nil || !reflect.DeepEqual(a, again) {
				t.Errorf("%+v round-tripped to %+v, %v", a, again, err)
			}
		}
		decodeVote(b)
		decodePreVote(b)
		decodeInstall(b)
		if i, files, err := decodeInstall(b); err == nil {
			hasValidConfiguration(i)
			decodeFetch(b, files)
		}
		decodeAppendResponse(b, new(raft.AppendEntriesResponse))
		decodeVoteResponse(b, new(raft.RequestVoteResponse))
		decodePreVoteResponse(b, new(raft.RequestPreVoteResponse))
		decodeInstallResponse(b, new(raft.InstallSnapshotResponse))
	})
}
