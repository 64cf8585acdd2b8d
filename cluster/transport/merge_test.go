package transport

import (
	"fmt"
	"slices"
	"strings"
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
		"a stamp":                func(a *raft.AppendEntriesRequest) { setPrevStamp(a, time.Unix(1, 0)) },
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

// syncsOfWindow sends two windows of parts to a follower whose syncs take syncTime, over a link that needs partTime for
// each part. It returns the number of entries in each sync of the second window.
func syncsOfWindow(t *testing.T, syncTime, partTime time.Duration) (syncs []int) {
	follower := newTransportWithPeer(t, nil)
	go func() {
		for {
			select {
			case q := <-follower.Consumer():
				syncs = append(syncs, len(q.Command.(*raft.AppendEntriesRequest).Entries))
				clustertest.Pause(syncTime)
				q.Respond(&raft.AppendEntriesResponse{Term: 3, Success: true}, nil)
			case <-follower.closed:
				return
			}
		}
	}()

	follower.Health = new(Health)
	leader := newTransportWithPeer(t, func(q rpc.Request) {
		clustertest.Pause(partTime)
		follower.Receive(q)
	})
	for range 2 {
		syncs = nil
		a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, Entries: entriesOf(slices.Repeat([]int{partBytesMax}, 4)...)}
		if err := leader.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
	}
	return syncs
}

func TestSlowDiskSyncsWindowOnce(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		if got, want := syncsOfWindow(t, 20*time.Millisecond, 2*time.Millisecond), []int{4}; !slices.Equal(got, want) {
			t.Errorf("the syncs had %v entries, want %v", got, want)
		}
	})
}

func TestFastDiskSyncsWhileWindowArrives(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		if got, want := syncsOfWindow(t, 2*time.Millisecond, 20*time.Millisecond), []int{1, 1, 1, 1}; !slices.Equal(got, want) {
			t.Errorf("the syncs had %v entries, want %v", got, want)
		}
	})
}
