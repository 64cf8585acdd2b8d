package transport

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/rpc"
)

// requestAfter returns a request of term 3 with one entry, in which everything before that entry is committed.
func requestAfter(prev uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ID: []byte("leader")}, Term: 3, PrevLogEntry: prev, PrevLogTerm: 3, LeaderCommitIndex: prev,
		Entries: []*raft.Log{{Index: prev + 1, Term: 3, Data: []byte("entry")}},
	}
}

// queueDuringSync delivers requests to a follower whose Raft is busy with an earlier one. It returns what Raft then gets,
// and the responses so far. Raft's first response has 1 in LastLog, its second 2, and so on.
func queueDuringSync(t *testing.T, requests ...*raft.AppendEntriesRequest) (handled string, responses []uint64) {
	tr := newTransportWithPeer(t, nil)
	rpcs := tr.Consumer()
	tr.Inject(requestAfter(6))
	busy := <-rpcs

	for _, a := range requests {
		tr.deliver(inbound{rpc: raft.RPC{Command: a}, done: func(r raft.RPCResponse) {
			responses = append(responses, r.Response.(*raft.AppendEntriesResponse).LastLog)
		}})
	}
	busy.Respond(&raft.AppendEntriesResponse{Term: 3, Success: true}, nil)

	var texts []string
	for synctest.Wait(); len(responses) < len(requests); synctest.Wait() {
		q := <-rpcs
		a := q.Command.(*raft.AppendEntriesRequest)
		texts = append(texts, fmt.Sprintf("%d after %d, commit %d", len(a.Entries), a.PrevLogEntry, a.LeaderCommitIndex))
		q.Respond(&raft.AppendEntriesResponse{Term: 3, Success: true, LastLog: uint64(len(texts))}, nil)
	}
	return strings.Join(texts, "; "), responses
}

func TestQueuedRequestsShareOneSync(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		handled, responses := queueDuringSync(t, requestAfter(7), requestAfter(8), requestAfter(9), requestAfter(20), requestAfter(21))
		if want := "3 after 7, commit 9; 2 after 20, commit 21"; handled != want {
			t.Errorf("Raft got %s, want %s", handled, want)
		}
		if want := []uint64{1, 1, 1, 2, 2}; !slices.Equal(responses, want) {
			t.Errorf("the requests got the responses %v, want %v", responses, want)
		}
	})
}

func TestOnlyContinuingRequestIsMerged(t *testing.T) {
	for name, change := range map[string]func(*raft.AppendEntriesRequest){
		"another term":           func(a *raft.AppendEntriesRequest) { a.Term = 4 },
		"another leader":         func(a *raft.AppendEntriesRequest) { a.ID = []byte("other") },
		"a gap":                  func(a *raft.AppendEntriesRequest) { *a = *requestAfter(9) },
		"a repetition":           func(a *raft.AppendEntriesRequest) { *a = *requestAfter(7) },
		"another previous entry": func(a *raft.AppendEntriesRequest) { a.PrevLogTerm = 2 },
		"an append time":         func(a *raft.AppendEntriesRequest) { setPrevAppendTime(a, time.Unix(1, 0)) },
		"no entries":             func(a *raft.AppendEntriesRequest) { a.Entries = nil },
		"too many bytes":         func(a *raft.AppendEntriesRequest) { a.Entries[0].Data = make([]byte, windowBytesMax) },
	} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			second := requestAfter(8)
			change(second)
			if handled, responses := queueDuringSync(t, requestAfter(7), second); !slices.Equal(responses, []uint64{1, 2}) {
				t.Errorf("%s: Raft got %s, want two requests", name, handled)
			}
		})
	}
}

// slowFollower is a follower whose disk and link take simulated time.
type slowFollower struct {
	leader             *Transport
	syncTime, partTime atomic.Int64 // the durations of a sync, and of a part's transfer
	syncs              []int        // the number of entries in each sync
}

// newSlowFollower returns a follower that has synced once.
func newSlowFollower(t *testing.T, syncTime, partTime time.Duration) *slowFollower {
	f := new(slowFollower)
	f.syncTime.Store(int64(syncTime))
	f.partTime.Store(int64(partTime))

	follower := newTransportWithPeer(t, nil)
	follower.Health = new(Health)
	go f.runRaft(follower)
	f.leader = newTransportWithPeer(t, func(q rpc.Request) {
		clustertest.Pause(time.Duration(f.partTime.Load()))
		follower.Receive(q)
	})

	f.store(t, 1)
	return f
}

func (f *slowFollower) runRaft(tr *Transport) {
	for {
		select {
		case q := <-tr.Consumer():
			f.syncs = append(f.syncs, len(q.Command.(*raft.AppendEntriesRequest).Entries))
			clustertest.Pause(time.Duration(f.syncTime.Load()))
			q.Respond(&raft.AppendEntriesResponse{Term: 3, Success: true}, nil)
		case <-tr.closed:
			return
		}
	}
}

// store sends one request with a number of parts, and returns the syncs that it took.
func (f *slowFollower) store(t *testing.T, parts int) []int {
	f.syncs = nil
	a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, Entries: entriesOf(slices.Repeat([]int{partBytesMax}, parts)...)}
	if err := f.leader.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse)); err != nil {
		t.Fatal(err)
	}
	return f.syncs
}

func TestFollowerWaitsForPartsAsLongAsSyncTakes(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name               string
		syncTime, partTime time.Duration
		parts              int
		want               []int
	}{
		{"a slow disk", 20 * ms, 2 * ms, 10, []int{4, 4, 2}},
		{"a slow link", 2 * ms, 20 * ms, 4, []int{1, 1, 1, 1}},
		{"a window takes longer than a sync", 20 * ms, 12 * ms, 4, []int{2, 2}},
	} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			f := newSlowFollower(t, c.syncTime, c.partTime)
			if got := f.store(t, c.parts); !slices.Equal(got, c.want) {
				t.Errorf("%s: the syncs had %v entries, want %v", c.name, got, c.want)
			}
		})
	}
}

func TestStalledSyncCausesNoLongWait(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		f := newSlowFollower(t, 5*time.Second, 0)
		f.syncTime.Store(int64(time.Millisecond))
		f.partTime.Store(int64(2 * partWaitMax))
		if got, want := f.store(t, 2), []int{1, 1}; !slices.Equal(got, want) {
			t.Errorf("the syncs had %v entries, want %v", got, want)
		}
	})
}
