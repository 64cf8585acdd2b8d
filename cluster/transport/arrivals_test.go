package transport

import (
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"warren/cluster/rpc"
	"warren/internal/buffer"
)

// receivedAppend is a request with entries 8 and 9 of term 3 that a follower's Raft has received.
type receivedAppend struct {
	*Transport
	rpc       raft.RPC
	memory    *buffer.Shared
	responded chan struct{}
}

func newFollowerTransport(t *testing.T) *Transport {
	tr := New(Options{Votes: noPromise(), Health: new(Health), Node: "self", OnClose: func(*Transport) {}, Buffers: new(buffer.Pool)})
	t.Cleanup(func() { tr.Close() })
	return tr
}

func receiveAppend(tr *Transport) *receivedAppend {
	body, data := encodeAppend(&raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 3, Entries: entriesOf(10, 10)})
	a := &receivedAppend{Transport: tr, responded: make(chan struct{})}
	tr.Receive(rpc.Request{
		Head: rpc.Head{Type: rpc.TypeAppend}, Body: append(body, slices.Concat(data...)...),
		Respond: func([]byte, error) { close(a.responded) },
	})
	a.rpc = <-tr.Consumer()
	a.memory = tr.MemoryOf(a.rpc.Command.(*raft.AppendEntriesRequest).Entries[1])
	return a
}

func (a *receivedAppend) respond(success bool, err error) {
	a.rpc.Respond(&raft.AppendEntriesResponse{Success: success}, err)
	<-a.responded
}

// wasReleased reports whether the buffer was released. It releases it again to find out, so call it only once.
func (a *receivedAppend) wasReleased() (released bool) {
	defer func() { released = recover() != nil }()
	a.memory.Release()
	return false
}

func TestRecycleReleasesOnlyUnreferencedBuffers(t *testing.T) {
	accept := func(a *receivedAppend) { a.respond(true, nil) }
	for _, c := range []struct {
		name       string
		raftAction func(*receivedAppend)
		upTo, term uint64
		want       bool
	}{
		{"all entries are applied", accept, 9, 3, true},
		{"the last entry is not applied", accept, 8, 3, false},
		{"the term has changed", accept, 9, 4, false},
		{"Raft has not responded", func(*receivedAppend) {}, 9, 3, false},
		{"Raft has rejected the request", func(a *receivedAppend) { a.respond(false, nil) }, 9, 3, false},
		{"the outcome is unknown", func(a *receivedAppend) { a.respond(true, errors.New("closed")) }, 9, 3, false},
	} {
		a := receiveAppend(newFollowerTransport(t))
		c.raftAction(a)
		a.Recycle(c.upTo, func(uint64) {}, func() uint64 { return c.term })
		if got := a.wasReleased(); got != c.want {
			t.Errorf("%s: released = %v", c.name, got)
		}
	}
}

func TestRecycleKeepsBuffersOnConcurrentElection(t *testing.T) {
	a, term := receiveAppend(newFollowerTransport(t)), uint64(3)
	a.respond(true, nil)
	a.Recycle(9, func(uint64) { term++ }, func() uint64 { return term })
	if a.wasReleased() {
		t.Error("the buffer was released")
	}
}

func TestMemoryOfMatchesByAddress(t *testing.T) {
	if a := receiveAppend(newFollowerTransport(t)); a.memory == nil || a.MemoryOf(entriesOf(10, 10)[1]) != nil {
		t.Error("MemoryOf must match the received entry, and not a copy")
	}
}

func TestRecycleQueueIsBounded(t *testing.T) {
	tr := newFollowerTransport(t)
	for range 2 * recycleCountMax {
		receiveAppend(tr).respond(true, nil)
	}
	if n := len(tr.recycler.requests); n > recycleCountMax {
		t.Errorf("%d requests are queued", n)
	}
}

// A former leader must not send entries. They may have come from the next leader, in a buffer that is reused
// before they are written to the connection.
func TestFormerLeaderSendsNoEntries(t *testing.T) {
	l := newLeaderTransport(t)
	l.Votes.leader.Store(&leaderTerm{"next", 4})
	a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 3, Entries: entriesOf(10)}
	if err := l.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse)); !errors.Is(err, errStaleTerm) || l.requests.Load() > 0 {
		t.Errorf("%d requests were sent: %v", l.requests.Load(), err)
	}
}
