package transport

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/rpc"
)

func TestAwaitStoredWaitsOnlyForResponsiveVoters(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		expectWait := func(index uint64, want time.Duration) {
			t.Helper()
			l.expectDelay("a", index, 0)
			began := time.Now()
			l.AwaitStored(3, index, l.Voters())
			if waited := time.Since(began); waited != want {
				t.Errorf("waited %s for entry %d, want %s", waited, index, want)
			}
		}
		expectWait(8, storedWaitMax)
		expectWait(9, 0)

		l.expectDelay("b", 8, 0) // a spare voter that lacks an awaited entry is not delayed
		l.expectDelay("b", 9, spareLagMax)
		time.AfterFunc(time.Millisecond, func() {
			l.recordProgress("b", &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 10}, &raft.AppendEntriesResponse{Success: true}, nil)
		})
		expectWait(10, time.Millisecond)

		l.recordProgress("b", &raft.AppendEntriesRequest{Term: 3}, &raft.AppendEntriesResponse{}, errors.New("down"))
		expectWait(11, 0)
	})
}

func TestAwaitStoredRarelyWaitsForVoterThatIsAlwaysLate(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "b")
		index := uint64(1)
		expectWait := func(storesAfter, want time.Duration) {
			t.Helper()
			index++
			request := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: index}
			time.AfterFunc(storesAfter, func() { l.recordProgress("b", request, &raft.AppendEntriesResponse{Success: true}, nil) })
			began := time.Now()
			l.AwaitStored(3, index, l.Voters())
			if waited := time.Since(began); waited != want {
				t.Errorf("waited %s for entry %d, want %s", waited, index, want)
			}
			clustertest.Pause(4 * storedWaitMax)
		}
		for range 2 { // a timely response resets the count
			for range 3 {
				expectWait(2*storedWaitMax, storedWaitMax)
			}
			expectWait(2*storedWaitMax, 0)
			clustertest.Pause(time.Minute)
			expectWait(time.Millisecond, 0)
			expectWait(time.Millisecond, time.Millisecond)
		}
	})
}

// Raft learns of such a failure only when the peer is back.
func TestAwaitStoredSkipsVoterWhoseReplicaIsAbsent(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newTransportWithPeer(t, func(q rpc.Request) { q.Respond(nil, ErrNoGroup) })
		done := make(chan error)
		go func() {
			done <- l.AppendEntries("", "b", &raft.AppendEntriesRequest{Term: 3, Entries: entryAt(1, 10)}, &raft.AppendEntriesResponse{})
		}()
		began := time.Now()
		l.AwaitStored(3, 1, []string{"b"})
		waited := time.Since(began)
		if waited != 0 {
			t.Errorf("waited %s for a stopped follower", waited)
		}
		<-done
	})
}
