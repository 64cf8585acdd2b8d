package transport

import (
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"warren/cluster/rpc"
	"warren/internal/buffer"
)

// arriving is a request with entries 8 and 9 of term 3 that a follower's Raft has got.
type arriving struct {
	*Transport
	rpc      raft.RPC
	memory   *buffer.Shared
	answered chan struct{}
}

func follower(t *testing.T) *Transport {
	tr := New(Options{Votes: noPromise(), Health: new(Health), Node: "self", Closed: func(*Transport) {}, Buffers: new(buffer.Pool)})
	t.Cleanup(func() { tr.Close() })
	return tr
}

func arrive(tr *Transport) *arriving {
	body, data := encodeAppend(&raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 3, Entries: entriesOf(10, 10)})
	a := &arriving{Transport: tr, answered: make(chan struct{})}
	tr.Receive(rpc.Request{
		Head: rpc.Head{Type: rpc.TypeAppend}, Body: append(body, slices.Concat(data...)...),
		Answer: func([]byte, error) { close(a.answered) },
	})
	a.rpc = <-tr.Consumer()
	a.memory = tr.MemoryOf(a.rpc.Command.(*raft.AppendEntriesRequest).Entries[1])
	return a
}

func (a *arriving) answer(success bool, err error) {
	a.rpc.Respond(&raft.AppendEntriesResponse{Success: success}, err)
	<-a.answered
}

// released finds that out by releasing once more, so it can be asked once.
func (a *arriving) released() (was bool) {
	defer func() { was = recover() != nil }()
	a.memory.Release()
	return false
}

func TestTheMemoryOfEntriesIsReleasedOnlyWhenNobodyCanReadIt(t *testing.T) {
	taken := func(a *arriving) { a.answer(true, nil) }
	for _, c := range []struct {
		what       string
		raft       func(*arriving)
		upTo, term uint64
		want       bool
	}{
		{"all is applied", taken, 9, 3, true},
		{"the last entry is not applied", taken, 8, 3, false},
		{"this node may have led since", taken, 9, 4, false},
		{"Raft still works on it", func(*arriving) {}, 9, 3, false},
		{"Raft has refused it", func(a *arriving) { a.answer(false, nil) }, 9, 3, false},
		{"nobody knows what Raft does", func(a *arriving) { a.answer(true, errors.New("closed")) }, 9, 3, false},
	} {
		a := arrive(follower(t))
		c.raft(a)
		a.Recycle(c.upTo, func(uint64) {}, func() uint64 { return c.term })
		if got := a.released(); got != c.want {
			t.Errorf("%s: released is %v", c.what, got)
		}
	}
}

func TestWhoIsElectedWhileEntriesLeaveTheCacheKeepsTheirMemory(t *testing.T) {
	a, term := arrive(follower(t)), uint64(3)
	a.answer(true, nil)
	a.Recycle(9, func(uint64) { term++ }, func() uint64 { return term })
	if a.released() {
		t.Error("it was released")
	}
}

func TestACopyOfAnEntryIsNotTakenForTheOneThatHasArrived(t *testing.T) {
	if a := arrive(follower(t)); a.memory == nil || a.MemoryOf(entriesOf(10, 10)[1]) != nil {
		t.Error("the memory of an entry is not told by where it is")
	}
}

func TestRequestsThatAreNeverAppliedDoNotPileUp(t *testing.T) {
	tr := follower(t)
	for range 2 * recycleCountMax {
		arrive(tr).answer(true, nil)
	}
	if n := len(tr.recycler.all); n > recycleCountMax {
		t.Errorf("%d are kept", n)
	}
}

// Its entries may be those of the next leader, in memory that is used again before they are written.
func TestAFormerLeaderSendsNoEntries(t *testing.T) {
	l := lead(t)
	l.Votes.leader.Store(&leaderTerm{"next", 4})
	a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 3, Entries: entriesOf(10)}
	if err := l.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse)); !errors.Is(err, errTermOver) || l.asked.Load() > 0 {
		t.Errorf("%d requests were sent: %v", l.asked.Load(), err)
	}
}
