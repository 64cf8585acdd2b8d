package transport

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/rpc"
)

// leaderTransport is the transport of a leader whose followers accept everything immediately. It needs a fake
// clock.
type leaderTransport struct {
	*Transport
	t        *testing.T
	requests atomic.Int32 // received by followers
}

func newLeaderTransport(t *testing.T, voters ...string) *leaderTransport {
	l := &leaderTransport{t: t}
	l.Transport = newTransportWithPeer(t, func(q rpc.Request) {
		l.requests.Add(1)
		q.Respond(encodeAppendResponse(&raft.AppendEntriesResponse{Term: 3, Success: true}), nil)
	})
	if voters != nil {
		l.Voters = func() []string { return voters }
	}
	return l
}

// spareLagMax is the delay of a spare voter that responds at a tick.
const spareLagMax = spareLagTicks * spareInterval

func entryAt(index uint64, bytes int) []*raft.Log {
	return []*raft.Log{{Index: index, Term: 3, Data: make([]byte, bytes)}}
}

// expectDelay sends an entry as Raft would, and checks how long the response takes.
func (l *leaderTransport) expectDelay(to string, index uint64, wantDelay time.Duration) {
	l.t.Helper()
	a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: index - 1, PrevLogTerm: 3, Entries: entryAt(index, 10)}
	var r raft.AppendEntriesResponse
	begin := time.Now()
	if err := l.AppendEntries("", raft.ServerAddress(to), a, &r); err != nil || !r.Success || time.Since(begin) != wantDelay {
		l.t.Errorf("follower %s acknowledged entry %d after %s, want %s: %v", to, index, time.Since(begin), wantDelay, err)
	}
}

func TestOnlySpareVotersDelayed(t *testing.T) {
	for _, c := range []struct {
		name        string
		voters      []string
		wantDelayed string // 'r' for each of a, b, c and d that is delayed; they respond in that order
	}{
		{"three voters", []string{"self", "a", "b"}, "-r--"},
		{"two voters", []string{"self", "b"}, "----"},
		{"four voters", []string{"self", "a", "b", "c"}, "--r-"},
		{"five voters", []string{"self", "a", "b", "c", "d"}, "--rr"},
		{"first response from a non-voter", []string{"self", "b", "c"}, "--r-"},
		{"the leader has no vote", []string{"a", "b", "c"}, "--r-"},
		{"no voter list", nil, "----"},
	} {
		t.Run(c.name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				l := newLeaderTransport(t, c.voters...)
				for i, id := range []string{"a", "b", "c", "d"} {
					l.expectDelay(id, 8, map[byte]time.Duration{'r': spareLagMax}[c.wantDelayed[i]])
				}
			})
		})
	}
}

func TestSpareVoterNotDelayedWhenNeeded(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.expectDelay("a", 8, 0)
		l.expectDelay("b", 8, spareLagMax)
		l.expectDelay("b", 9, 0)
		l.expectDelay("a", 9, spareLagMax)
	})
}

func TestSpareDelayEndsEarly(t *testing.T) {
	for name, trigger := range map[string]func(l *leaderTransport){
		"many entries":        func(l *leaderTransport) { l.SendAhead(entryAt(8+spareEntries, 1), 8) },
		"many bytes":          func(l *leaderTransport) { l.SendAhead(entryAt(9, spareBytes), 8) },
		"leadership transfer": func(l *leaderTransport) { l.SkipDelay() },
		"close":               func(l *leaderTransport) { l.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				l := newLeaderTransport(t, "self", "a", "b")
				l.expectDelay("a", 8, 0)
				time.AfterFunc(time.Millisecond, func() { trigger(l) })
				l.expectDelay("b", 8, time.Millisecond)
			})
		})
	}
}

func TestSpareVoterGetsAnOverdueEntry(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.expectDelay("a", 8, 0)
		time.AfterFunc(time.Millisecond, func() { l.SendAhead(entryAt(9, 1), 8) })
		l.expectDelay("b", 8, time.Millisecond+spareDelay)
	})
}

func TestSpareVoterCompetesForTheFirstEntryAfterATick(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.expectDelay("a", 8, 0)
		for i, at := range []time.Duration{spareInterval / 2, spareInterval + time.Millisecond} {
			time.AfterFunc(at, func() {
				l.SendAhead(entryAt(uint64(9+i), 10), 8)
				l.expectDelay("a", uint64(9+i), 0)
			})
		}
		l.expectDelay("b", 8, spareInterval+time.Millisecond)
		synctest.Wait()
	})
}

func TestSpareVoterWithReadersLagsLittle(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.FollowerReads = true
		l.expectDelay("a", 8, 0)
		l.expectDelay("b", 8, spareDelay)
	})
}

func TestLaggingVoterNotDelayed(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.SendAhead(entryAt(100, 1), 99)
		l.expectDelay("a", 100, 0)
		l.expectDelay("b", 8, 0)
	})
}

// After a full request, Raft may have more entries waiting, and delaying each of those requests would slow
// the follower's catch-up.
func TestNoDelayAfterFullRequest(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.expectDelay("a", 30, 0)
		a, begin := &raft.AppendEntriesRequest{Term: 3, Entries: entriesOf(make([]int, 16)...)}, time.Now()
		if err := l.AppendEntries("", "b", a, new(raft.AppendEntriesResponse)); err != nil || time.Since(begin) > 0 {
			t.Errorf("response after %s: %v", time.Since(begin), err)
		}
	})
}

func TestNoDelayDuringLeadershipTransfer(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.SkipDelay()
		l.expectDelay("a", 8, 0)
		l.expectDelay("b", 8, 0)
	})
}

func TestSendAheadSkipsSpareVoter(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.expectDelay("a", 8, 0)
		l.expectDelay("b", 8, spareLagMax)
		l.SendAhead(entryAt(9, 10), 8)
		l.expectDelay("a", 9, 0)
		if got := l.requests.Load(); got != 3 || l.sendAhead.hasPending("b") {
			t.Errorf("%d requests, want two for the first entry and one for the second", got)
		}
	})
}

func TestReplicatedIsMinimumMatchInTerm(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.expectDelay("a", 9, 0)
		l.expectDelay("b", 7, spareLagMax)
		if got := l.Replicated(3); got != 7 {
			t.Errorf("Replicated(3) = %d, want 7", got)
		}
		if got := l.Replicated(4); got < 9 {
			t.Errorf("Replicated(4) = %d, want no limit from term 3", got)
		}
	})
}

func TestReplicatedIgnoresRemovedFollower(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.expectDelay("a", 7, 0)
		l.expectDelay("b", 7, spareLagMax)
		l.Voters = func() []string { return []string{"self", "a"} }
		for _, want := range []uint64{7, 9} { // at first, b may be a non-voter that is catching up
			l.expectDelay("a", 9, 0)
			if got := l.Replicated(3); got != want {
				t.Errorf("Replicated(3) = %d, want %d", got, want)
			}
			clustertest.Pause(2 * nonvoterSilenceMax)
		}
	})
}

func TestExpeditedVoterIsSpareOnlyIfFarBehind(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		l := newLeaderTransport(t, "self", "a", "b")
		l.Expedite(7)
		l.expectDelay("a", 8, 0)
		l.expectDelay("b", 8, 0)

		l.expectDelay("a", 10+keepsUpEntries, 0)
		l.expectDelay("b", 9, spareLagMax)
	})
}
