package transport

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// recordingNotifier is a CommitNotifier that records the notices that it sends.
type recordingNotifier struct {
	CommitNotifier
	rejectNotices atomic.Bool
	connLost      atomic.Bool
	sendGate      chan struct{} // if set, Send blocks on it

	gotMu sync.Mutex
	got   []string
}

func newRecordingNotifier() *recordingNotifier {
	h := &recordingNotifier{}
	h.Send = func(to string, a *raft.AppendEntriesRequest) (bool, error) {
		if a.PrevLogEntry != a.LeaderCommitIndex || len(a.Entries) != 0 {
			panic("a notice must have no entries, and name the committed entry as the previous one")
		}
		h.gotMu.Lock()
		h.got = append(h.got, fmt.Sprintf("%s: %d of term %d in term %d", to, a.PrevLogEntry, a.PrevLogTerm, a.Term))
		h.gotMu.Unlock()
		if h.sendGate != nil {
			<-h.sendGate
		}
		if h.connLost.Load() {
			return false, clustertest.Err
		}
		return !h.rejectNotices.Load(), nil
	}
	return h
}

// replicate simulates a successful request from Raft that extends the follower's log to last.
func (h *recordingNotifier) replicate(term, last, commit uint64) {
	h.RecordSuccess("b", &raft.AppendEntriesRequest{Term: term, PrevLogEntry: last - 1, Entries: []*raft.Log{{Index: last}}, LeaderCommitIndex: commit})
	synctest.Wait()
}

func (h *recordingNotifier) announce(term, index, entryTerm uint64) {
	h.Announce(CommitNotice{term, index, entryTerm})
	synctest.Wait()
}

// takeSent returns the notices sent since the last call.
func (h *recordingNotifier) takeSent() (got []string) {
	synctest.Wait()
	h.gotMu.Lock()
	defer h.gotMu.Unlock()
	got, h.got = h.got, nil
	return got
}

func (h *recordingNotifier) expectSent(t *testing.T, want ...string) {
	t.Helper()
	if got := h.takeSent(); !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

func TestCommitNoticeSentOnceFollowerHasEntry(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		h := newRecordingNotifier()
		h.announce(4, 9, 3)
		h.expectSent(t)
		h.replicate(4, 8, 7)
		h.expectSent(t)
		h.replicate(4, 9, 8)
		h.expectSent(t, "b: 9 of term 3 in term 4")
		h.replicate(4, 10, 9)
		h.announce(4, 9, 3)
		h.expectSent(t)
		h.announce(4, 10, 4)
		h.expectSent(t, "b: 10 of term 4 in term 4")
	})
}

func TestCommitNoticeSkippedIfRaftSentCommit(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		h := newRecordingNotifier()
		h.replicate(4, 10, 9)
		h.announce(4, 9, 4)
		h.expectSent(t)
	})
}

func TestCommitNoticesCoalesce(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		h := newRecordingNotifier()
		h.sendGate = make(chan struct{})
		h.replicate(4, 20, 0)
		for i := range uint64(3) {
			h.announce(4, 18+i, 4)
		}
		h.expectSent(t, "b: 18 of term 4 in term 4")
		close(h.sendGate)
		synctest.Wait()
		h.expectSent(t, "b: 20 of term 4 in term 4")
	})
}

func TestRejectedCommitNoticeWaitsForReplication(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		h := newRecordingNotifier()
		h.replicate(4, 9, 0)
		h.rejectNotices.Store(true)
		h.announce(4, 9, 4)
		clustertest.Pause(time.Minute)
		h.expectSent(t, "b: 9 of term 4 in term 4")
		h.rejectNotices.Store(false)
		h.replicate(4, 9, 0)
		h.expectSent(t, "b: 9 of term 4 in term 4")
	})
}

func TestCommitNoticeRetryLimit(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		h := newRecordingNotifier()
		h.replicate(4, 9, 0)
		h.connLost.Store(true)
		h.announce(4, 8, 4)
		h.announce(4, 9, 4)
		h.expectSent(t, "b: 8 of term 4 in term 4")
		clustertest.Pause(noticeRetryDelay + time.Millisecond)
		h.expectSent(t, "b: 9 of term 4 in term 4")
		h.connLost.Store(false)
		clustertest.Pause(noticeRetryDelay)
		h.expectSent(t, "b: 9 of term 4 in term 4")
		h.replicate(4, 10, 9)
		h.connLost.Store(true)
		h.announce(4, 10, 4)
		clustertest.Pause(time.Minute)
		if tries := len(h.takeSent()); tries != 1+noticeRetriesMax {
			t.Errorf("the notice was sent %d times", tries)
		}
	})
}

func TestCommitNoticeIgnoresProgressOfEarlierTerm(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		h := newRecordingNotifier()
		h.replicate(4, 9, 0)
		h.announce(6, 9, 4)
		h.expectSent(t)
		h.replicate(6, 8, 0)
		h.expectSent(t)
		h.replicate(6, 9, 0)
		h.expectSent(t, "b: 9 of term 4 in term 6")
	})
}

func TestClosedNotifierSendsNothing(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		h := newRecordingNotifier()
		h.replicate(4, 9, 0)
		h.close()
		h.announce(4, 9, 4)
		h.expectSent(t)
	})
}
