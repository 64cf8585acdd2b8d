package metadata

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/simtime"
	"warren/internal/wallclock"
	"warren/mq"
)

// manualLog is a log whose entries the test commits.
type manualLog struct {
	pending     chan pendingEntry
	commitIndex uint64
	replica     *Replica
}

type pendingEntry struct {
	entry []byte
	done  func(any, error)
}

func (l *manualLog) Propose(entry []byte, done func(any, error)) {
	l.pending <- pendingEntry{entry, done}
}
func (l *manualLog) Lease() bool { return true }

func (l *manualLog) CommitIndex() uint64 { return l.commitIndex }
func (l *manualLog) WaitApplied(ctx context.Context, index uint64) error {
	return l.replica.Await(ctx, index)
}

func (l *manualLog) VerifyLeader(context.Context) error { return nil }
func (l *manualLog) TransferTo(context.Context, string) error {
	return errors.New("no other replica")
}

type recordingLane struct {
	peertest.Isolated
	mu    sync.Mutex
	kinds []byte
}

func (l *recordingLane) Self() mq.NodeID                           { return "a" }
func (l *recordingLane) SendOwned(to mq.NodeID, frame []byte) bool { return l.Send(to, frame) }
func (l *recordingLane) countResponses() (ok, tryAgain int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.kinds {
		switch k {
		case peer.ResponseOK:
			ok++
		case peer.ResponseTryAgain:
			tryAgain++
		}
	}
	return ok, tryAgain
}

func (l *recordingLane) Send(_ mq.NodeID, frame []byte) bool {
	if frame[0] == peer.FrameReply {
		l.mu.Lock()
		defer l.mu.Unlock()
		p := fields.Read(frame[1:])
		p.Uint()
		l.kinds = append(l.kinds, p.Rest()[0])
	}
	return true
}

func newTestLeader(t *testing.T) (*Replica, *manualLog, *recordingLane) {
	lane, log := &recordingLane{}, &manualLog{pending: make(chan pendingEntry, 100)}
	m := New(peer.New(lane, nil), Options{Clock: wallclock.Func(func() int64 { return 1 }), Log: slog.New(slog.DiscardHandler)})
	m.onChange = func([]meta.Change) {}
	m.reportApplied = func(index uint64) {
		if _, v := m.leaderState(); v != nil {
			v.recordApplied("a", index, levelReport{})
		}
	}
	log.replica = m
	m.Start(log)
	m.Lead(1)
	t.Cleanup(m.Stop)
	return m, log, lane
}

func (m *Replica) submitProposals(lane peer.Lane, count, opsPerRequest int) {
	for i := range count {
		var ops []meta.Op
		for j := range opsPerRequest {
			ops = append(ops, meta.SettingPut{Name: fmt.Sprint(i, j), Value: "x"})
		}
		m.propose(peer.Request{Lane: lane, From: "a", ID: uint64(i)}, meta.AppendOps(nil, ops...))
	}
	synctest.Wait()
}

// commitNext applies the entry in flight, and returns its number of operations.
func (m *Replica) commitNext(t *testing.T, log *manualLog, index uint64) int {
	t.Helper()
	e := <-log.pending
	result := m.Apply([]peer.LogEntry{{Index: index, Term: 1, Data: e.entry}})[0]
	e.done(result, nil)
	synctest.Wait()
	return len(result.(applyResult).results)
}

func TestProposalsBatchedWhileEntryInFlight(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m, log, lane := newTestLeader(t)
		m.submitProposals(lane, 1, 1)
		m.submitProposals(lane, 7, 1)
		if n := len(log.pending); n != 1 {
			t.Fatalf("%d entries are in flight, want 1", n)
		}
		for index, want := range []int{1, 7} {
			if got := m.commitNext(t, log, uint64(index+1)); got != want {
				t.Errorf("entry %d has %d changes, want %d", index+1, got, want)
			}
		}
		if ok, _ := lane.countResponses(); ok != 8 {
			t.Errorf("%d OK responses, want 8", ok)
		}
	})
}

func TestEntryWaitsForClientsOfPreviousEntry(t *testing.T) {
	const commitTime = time.Millisecond
	for _, c := range []struct {
		name               string
		waiting, returning int // requests that arrive during the first commit, and after it
		wantDelay          time.Duration
	}{
		{"a single client", 0, 1, 0},
		{"the client returns", 3, 1, 0},
		{"the client does not return", 3, 0, 2 * commitTime},
	} {
		simtime.Test(t, func(t *testing.T) {
			m, log, lane := newTestLeader(t)
			m.submitProposals(lane, 1, 1)
			m.submitProposals(lane, c.waiting, 1)
			<-time.After(commitTime)
			m.commitNext(t, log, 1)
			committedAt := time.Now()
			m.submitProposals(lane, c.returning, 1)
			if got, delay := m.commitNext(t, log, 2), time.Since(committedAt); got != c.waiting+c.returning || delay != c.wantDelay {
				t.Errorf("%s: the entry has %d changes after %v, want %d after %v", c.name, got, delay, c.waiting+c.returning, c.wantDelay)
			}
		})
	}
}

func TestProposalsContinueAfterFailedEntry(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m, log, lane := newTestLeader(t)
		m.submitProposals(lane, 1, 1)
		m.submitProposals(lane, 2, 1)
		(<-log.pending).done(nil, errors.New("injected failure"))
		synctest.Wait()
		if got := m.commitNext(t, log, 1); got != 2 {
			t.Errorf("the next entry has %d changes, want 2", got)
		}
		if ok, tryAgain := lane.countResponses(); ok != 2 || tryAgain != 1 {
			t.Errorf("ok = %d, retries = %d, want 2 and 1", ok, tryAgain)
		}
	})
}

func TestQueuedProposalsFailOnLeadershipLoss(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m, log, lane := newTestLeader(t)
		m.submitProposals(lane, 1, 1)
		m.submitProposals(lane, 2, 1)
		m.Follow()
		(<-log.pending).done(nil, errors.New("injected failure"))
		synctest.Wait()
		lane.mu.Lock()
		responses := len(lane.kinds)
		lane.mu.Unlock()
		if responses != 3 || len(log.pending) > 0 {
			t.Errorf("responses = %d, entries in flight = %d; want 3 and 0", responses, len(log.pending))
		}
		m.Lead(2)
		m.submitProposals(lane, 1, 1)
		if len(log.pending) != 1 {
			t.Error("no entry was proposed in the next term")
		}
	})
}

func TestBatchSplitAtOpsMax(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m, log, lane := newTestLeader(t)
		m.submitProposals(lane, 1, 1)
		m.submitProposals(lane, 5, meta.OpsMax/2)
		for index, want := range []int{1, meta.OpsMax, meta.OpsMax, meta.OpsMax / 2} {
			if got := m.commitNext(t, log, uint64(index+1)); got != want {
				t.Errorf("entry %d has %d changes, want %d", index+1, got, want)
			}
		}
	})
}

// Concurrent declarations with long arguments must not produce an entry that is too large for a frame.
func TestBatchSplitAtSizeLimit(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m, log, lane := newTestLeader(t)
		const count, valueBytes = 100, 100 << 10
		for i := range count {
			op := meta.SettingPut{Name: fmt.Sprint(i), Value: strings.Repeat("x", valueBytes)}
			m.propose(peer.Request{Lane: lane, From: "a", ID: uint64(i)}, meta.AppendOps(nil, op))
		}
		synctest.Wait()
		index := uint64(0)
		for committed := 0; committed < count; {
			e := <-log.pending
			if len(e.entry) > 2<<20 {
				t.Errorf("entry has %d bytes, want at most 2 MiB", len(e.entry))
			}
			log.pending <- e
			index++
			committed += m.commitNext(t, log, index)
		}
		if ok, _ := lane.countResponses(); ok != count {
			t.Errorf("%d OK responses, want %d", ok, count)
		}
	})
}

func TestCommittedReadWaitsForLeaderToApply(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m, log, lane := newTestLeader(t)
		log.commitIndex = 1
		var handlers peer.Handlers
		m.Register(&handlers)
		handlers.Serve(peer.Request{Lane: lane, From: "a"}, committedCall.Number(), committedCall.AppendRequest(nil, struct{}{}))
		synctest.Wait()
		before, _ := lane.countResponses()
		m.Apply([]peer.LogEntry{{Index: 1, Term: 1, Data: meta.AppendEntry(nil, 1, 0)}})
		synctest.Wait()
		after, _ := lane.countResponses()
		if before != 0 || after != 1 {
			t.Errorf("%d responses before the entry was applied and %d after, want 0 and 1", before, after)
		}
	})
}
