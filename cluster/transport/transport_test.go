package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/port"
	"warren/cluster/rpc"
)

// newTransportWithDownPeer returns a transport whose peer refuses connections. It needs a fake clock.
func newTransportWithDownPeer(t *testing.T) (tr *Transport, up *atomic.Bool) {
	up = new(atomic.Bool)
	refuse := func(context.Context, string, port.Role) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	tr = New(Options{
		Votes: noPromise(),
		Group: 1, Node: "self", Client: rpc.NewClient(refuse), OnClose: func(*Transport) {}, CallTimeout: time.Second,
		Reachable: func(string) bool { return up.Load() },
	})
	t.Cleanup(func() { tr.Close(); tr.Client.Close() })
	return tr, up
}

// timeToFail returns how long a request takes to fail.
func timeToFail(t *testing.T, tr *Transport, a *raft.AppendEntriesRequest) time.Duration {
	t.Helper()
	begin := time.Now()
	if err := tr.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v", err)
	}
	return time.Since(begin)
}

func TestAppendWaitsForAbsentPeer(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		tr, up := newTransportWithDownPeer(t)
		const downtime = 4 * time.Second
		timer := time.AfterFunc(downtime, func() { up.Store(true) })
		defer timer.Stop()
		for _, a := range []*raft.AppendEntriesRequest{
			{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 6},
			{Term: 3, Entries: []*raft.Log{{Index: 1, Term: 3, Data: []byte("first")}}},
		} {
			up.Store(false)
			timer.Reset(downtime)
			if took := timeToFail(t, tr, a); took < downtime || took > downtime+absentPollInterval {
				t.Errorf("the request failed after %s, want the peer's downtime of %s", took, downtime)
			}
		}
	})
}

func TestAbsentPeerWaitIsBounded(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		tr, _ := newTransportWithDownPeer(t)
		a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2}
		if took := timeToFail(t, tr, a); took != absentPeerTimeout {
			t.Errorf("the request failed after %s, want absentPeerTimeout", took)
		}
		time.AfterFunc(time.Second, func() { tr.Close() })
		if took := timeToFail(t, tr, a); took != time.Second {
			t.Errorf("the request failed after %s, want 1s, when the group was closed", took)
		}
	})
}

// An append waits until the peer reports that its group is open, or accepts a heartbeat. Until then it is
// resent only once per absentRetryInterval.
func TestAppendResumesWhenPeerOpensGroup(t *testing.T) {
	for _, c := range []struct {
		name   string
		signal func(tr *Transport)
	}{
		{"notification", func(tr *Transport) { tr.peerOpenNotifier.notify("peer") }},
		{"a heartbeat", func(tr *Transport) {
			if err := tr.AppendEntries("", "peer", &raft.AppendEntriesRequest{Term: 3}, new(raft.AppendEntriesResponse)); err != nil {
				t.Error(err)
			}
		}},
	} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			var open atomic.Bool
			var requests atomic.Int32
			tr := newTransportWithPeer(t, func(q rpc.Request) {
				requests.Add(1)
				if !open.Load() {
					q.Respond(nil, fmt.Errorf("%w: %d", ErrNoGroup, q.Head.Group))
					return
				}
				q.Respond(encodeAppendResponse(&raft.AppendEntriesResponse{Term: 3, Success: true}), nil)
			})
			const openDelay = 75 * time.Second
			time.AfterFunc(openDelay, func() { open.Store(true); c.signal(tr) })
			begin := time.Now()
			a := &raft.AppendEntriesRequest{Term: 3, Entries: entriesOf(5)}
			err := tr.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse))
			if took := time.Since(begin); took != openDelay || err == nil {
				t.Errorf("%s: got %v after %s, and the group opened after %s", c.name, err, took, openDelay)
			}
			if n := requests.Load(); n > 1+int32(openDelay/absentRetryInterval)+1 {
				t.Errorf("%s: %d requests were sent while the group was not open", c.name, n)
			}
			if err := tr.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse)); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		})
	}
}

// The inbox of a replica whose disk hangs fills up with retries. If Raft saw each refusal, it would back off for up to ten
// seconds beyond the replica's recovery.
func TestAppendWaitsForHungReplica(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		tr := newTransportWithPeer(t, func(q rpc.Request) { q.Respond(nil, errGroupBusy) })
		const hangTime = 25 * time.Second
		time.AfterFunc(hangTime, func() { tr.peerOpenNotifier.notify("peer") }) // as an accepted heartbeat does

		begin := time.Now()
		err := tr.AppendEntries("", "peer", &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7}, new(raft.AppendEntriesResponse))
		if took := time.Since(begin); took != hangTime {
			t.Errorf("got %v after %s, and the replica recovered after %s", err, took, hangTime)
		}
	})
}

func TestAbsentPeerWaitEndsOnNewTerm(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		tr, _ := newTransportWithDownPeer(t)
		time.AfterFunc(3*time.Second, func() { tr.Votes.leader.Store(&leaderTerm{"peer", 4}) })
		if took := timeToFail(t, tr, &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2}); took > absentRetryInterval {
			t.Errorf("the request failed after %s, want at most absentRetryInterval", took)
		}
	})
}

// After a dial timeout, the client briefly returns the same error immediately, which must not cause a busy
// loop.
func TestRetryAfterDialTimeoutDoesNotSpin(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		tr, _ := newTransportWithDownPeer(t)
		hangingClient := rpc.NewClient(func(ctx context.Context, _ string, _ port.Role) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		tr.Client = hangingClient
		const duration, callsMax = time.Minute, 200
		time.AfterFunc(duration, func() { tr.Close() })
		calls := 0
		err := tr.retryWhileAbsent("peer", 3, func() error {
			if calls++; calls > callsMax {
				return errors.New("too often")
			}
			_, err := tr.call("peer", port.RoleData, rpc.TypeAppend, 10*time.Second, nil, nil)
			return err
		})
		if calls > callsMax {
			t.Errorf("sent %d times: %v", calls, err)
		}
	})
}

func TestHeartbeatFailsImmediately(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		tr, _ := newTransportWithDownPeer(t)
		if took := timeToFail(t, tr, &raft.AppendEntriesRequest{Term: 3}); took != 0 {
			t.Errorf("the heartbeat failed after %s, want no delay", took)
		}
	})
}

// newTransportWithPeer returns a transport whose peer serves every request with handle.
func newTransportWithPeer(t *testing.T, handle func(rpc.Request)) *Transport {
	dial := func(_ context.Context, _ string, r port.Role) (net.Conn, error) {
		local, remote := net.Pipe()
		go rpc.Serve(remote, port.Hello{Role: r, ID: clustertest.NodeA}, nil, handle) // ends when local is closed
		return local, nil
	}
	tr := New(Options{
		Votes: noPromise(),
		Group: 1, Node: "self", Client: rpc.NewClient(dial), OnClose: func(*Transport) {}, CallTimeout: time.Second,
		Reachable: func(string) bool { return true },
	})
	t.Cleanup(func() { tr.Close(); tr.Client.Close() })
	return tr
}

// entriesOf returns entries of the given sizes, from index 8 on, in term 3.
func entriesOf(bytes ...int) (entries []*raft.Log) {
	zeros := make([]byte, slices.Max(bytes))
	for i, n := range bytes {
		entries = append(entries, &raft.Log{Index: uint64(8 + i), Term: 3, Data: zeros[:n]})
	}
	return entries
}

// The sender must limit the commit index, because a peer on an older build adopts it up to the end of its own
// log.
func TestSentCommitIndexLimitedToMatch(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		commit := uint64(0)
		tr := newTransportWithPeer(t, func(q rpc.Request) {
			a, err := decodeAppend(q.Body)
			if err != nil {
				t.Error(err)
				return
			}
			commit = a.LeaderCommitIndex
			q.Respond(encodeAppendResponse(&raft.AppendEntriesResponse{Term: 3, Success: true}), nil)
		})
		a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 10, PrevLogTerm: 2, LeaderCommitIndex: 12}
		if err := tr.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		if commit != 10 {
			t.Errorf("commit index = %d, want 10", commit)
		}
	})
}
