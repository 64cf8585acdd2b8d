package transport

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// A heartbeat has no entries and no previous entry, so it may commit only the entries that an earlier request
// has shown to match the leader's log.
func TestPacerCommitsOnlyMatchedEntries(t *testing.T) {
	limit := uint64(10) // the Machine's commit limit
	p := &Pacer{CommitLimit: func(commit uint64) uint64 { return min(commit, limit) }}
	success := raft.RPCResponse{Response: &raft.AppendEntriesResponse{Success: true}}
	failure := raft.RPCResponse{Response: &raft.AppendEntriesResponse{}}
	entries := func(from, to uint64) (e []*raft.Log) {
		for i := from; i <= to; i++ {
			e = append(e, &raft.Log{Index: i})
		}
		return e
	}
	for _, step := range []struct {
		name  string
		limit uint64
		q     raft.AppendEntriesRequest
		resp  raft.RPCResponse
		want  uint64
	}{
		{"initial heartbeat", 10, raft.AppendEntriesRequest{}, success, 0},
		{"empty request before the end of the log", 60, raft.AppendEntriesRequest{PrevLogEntry: 4, LeaderCommitIndex: 6}, success, 4},
		{"log mismatch", 10, raft.AppendEntriesRequest{PrevLogEntry: 90, LeaderCommitIndex: 50}, failure, 10},
		{"a heartbeat after a failure", 60, raft.AppendEntriesRequest{}, success, 4},
		{"entries beyond the limit", 10, raft.AppendEntriesRequest{PrevLogEntry: 28, Entries: entries(29, 30), LeaderCommitIndex: 50}, success, 10},
		{"a heartbeat, limit advanced", 25, raft.AppendEntriesRequest{}, success, 25},
		{"a heartbeat, limit beyond the match", 60, raft.AppendEntriesRequest{}, success, 30}, // entries from 31 on are not known to match
		{"an error", 60, raft.AppendEntriesRequest{PrevLogEntry: 55, LeaderCommitIndex: 50}, raft.RPCResponse{Error: clustertest.Err}, 50},
		{"a heartbeat after an error", 60, raft.AppendEntriesRequest{}, success, 30},
		{"full commit index", 60, raft.AppendEntriesRequest{PrevLogEntry: 55, LeaderCommitIndex: 50}, success, 50},
		{"final heartbeat", 60, raft.AppendEntriesRequest{}, success, 50},
	} {
		limit = step.limit
		commit := p.Limit(&step.q)
		if step.q.LeaderCommitIndex != step.want {
			t.Errorf("%s: commit index = %d, want %d", step.name, step.q.LeaderCommitIndex, step.want)
		}
		p.RecordResponse(commit, step.resp)
	}
}

func TestTransportPacesOnlyAppends(t *testing.T) {
	tr := New(Options{OnClose: func(*Transport) {}, Votes: noPromise()})
	defer tr.Close()
	tr.SetPacer(&Pacer{CommitLimit: func(commit uint64) uint64 { return min(commit, 7) }})
	got := make(chan any, 2)
	for _, cmd := range []any{&raft.AppendEntriesRequest{PrevLogEntry: 9, LeaderCommitIndex: 9}, &raft.RequestVoteRequest{Term: 9}} {
		tr.deliver(inbound{rpc: raft.RPC{Command: cmd}, done: func(raft.RPCResponse) {}})
		rpc := <-tr.Consumer()
		got <- rpc.Command
		rpc.Respond(nil, clustertest.Err)
	}
	if a := (<-got).(*raft.AppendEntriesRequest); a.LeaderCommitIndex != 7 {
		t.Errorf("commit index = %d, want 7", a.LeaderCommitIndex)
	}
	if v := (<-got).(*raft.RequestVoteRequest); v.Term != 9 {
		t.Errorf("vote term = %d, want 9", v.Term)
	}
}

// A request's header is in the buffer of its entries, which is reused once they are applied.
func TestRepeatedHeartbeatOutlivesRequestBuffer(t *testing.T) {
	limit, leader := uint64(3), ""
	p := &Pacer{CommitLimit: func(commit uint64) uint64 { return min(commit, limit) }, RepeatFor: time.Hour}
	accept := func(rpc raft.RPC) raft.RPCResponse {
		a := rpc.Command.(*raft.AppendEntriesRequest)
		leader = string(a.ID) + " at " + string(a.Addr)
		return raft.RPCResponse{Response: &raft.AppendEntriesResponse{Success: true}}
	}

	body := []byte("node1")
	a := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ID: body, Addr: body}, Term: 5, PrevLogEntry: 9, LeaderCommitIndex: 9}
	p.Forward(raft.RPC{Command: a}, accept)
	copy(body, "other")

	limit, leader = 9, ""
	p.Repeat(accept)
	if want := "node1 at node1"; leader != want {
		t.Errorf("the repeated heartbeat is from %q, want %q", leader, want)
	}
}

func TestPacerRepeatsBetweenHeartbeats(t *testing.T) {
	for name, c := range map[string]struct {
		interleave func(tr *Transport)
		want       uint64
	}{
		"soon after a request": {func(*Transport) {}, 9},
		"after RepeatFor":      {func(*Transport) { clustertest.Pause(time.Second) }, 3},
		"after a vote":         {func(tr *Transport) { tr.Inject(&raft.RequestVoteRequest{Term: 9}) }, 3},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				tr := New(Options{OnClose: func(*Transport) {}, Votes: noPromise()})
				defer tr.Close()
				var limit, lastCommit atomic.Uint64
				limit.Store(3)
				tr.SetPacer(&Pacer{CommitLimit: func(commit uint64) uint64 { return min(commit, limit.Load()) }, RepeatFor: time.Second / 5})
				go func() {
					for {
						select {
						case rpc := <-tr.Consumer():
							if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && a.Term == 5 {
								lastCommit.Store(a.LeaderCommitIndex)
							}
							rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
						case <-tr.closed:
							return
						}
					}
				}()
				tr.Inject(&raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 9, LeaderCommitIndex: 20})
				c.interleave(tr)
				clustertest.Pause(10 * repeatEvery)
				limit.Store(100)
				clustertest.Pause(10 * repeatEvery)
				if lastCommit.Load() != c.want {
					t.Errorf("commit index = %d, want %d", lastCommit.Load(), c.want)
				}
			})
		})
	}
}
