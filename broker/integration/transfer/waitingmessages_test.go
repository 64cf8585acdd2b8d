package transfer

import (
	"errors"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

func (h *handoverCluster) wantWaitingIn(vhost string, want uint64) {
	h.T.Helper()
	all, problems, err := h.Nodes[2].ListWaiting(h.T.Context(), vhost)
	var got uint64
	for _, w := range all {
		got += w.Messages
	}
	if got != want || problems != nil || err != nil {
		h.T.Fatalf("%d messages wait (%v, %v), want %d", got, problems, err, want)
	}
}

func (h *handoverCluster) dropWaiting(denial error, names ...string) (uint64, []string, error) {
	var queues []*meta.Queue
	for _, name := range names {
		queues = append(queues, h.Nodes[2].View().Queue("/", name))
	}
	return h.Nodes[2].DropWaiting(h.T.Context(), queues, func() error { return denial })
}

func (h *handoverCluster) wantDropOf(want uint64, names ...string) {
	h.T.Helper()
	got, problems, err := h.dropWaiting(nil, names...)
	if got != want || problems != nil || err != nil {
		h.T.Fatalf("dropped %d for %v (%v, %v), want %d", got, names, problems, err, want)
	}
}

func TestDropWaitingNeedsAllDestinations(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		const n = 1100 // more than a slice
		h.addFullDestination()
		h.addDestination("zero", "x-max-length", int32(0), "x-overflow", "reject-publish")
		for range n {
			h.s.PublishTo(t, "", "q", "m", -1)
		}
		h.reject(n)
		h.wantWaitingIn("/", n)
		h.wantWaitingIn("other", 0)
		h.wantDropOf(0, "full")
		h.wantDropOf(n, "full", "zero")
		h.wantWaitingIn("/", 0)
		purged := h.Nodes[0].Shard(1).Stats().Removed[mq.Purged]
		if purged != n || h.s.ReadyCount(t, "full") != 1 {
			t.Errorf("%d purged, want %d and an unchanged destination", purged, n)
		}
	})
}

func TestDropWaitingKeepsUnroutableMessages(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.s.PublishTo(t, "", "q", "m", -1)
		h.reject(1)
		h.wantDropOf(0, "q")
		h.wantWaitingIn("/", 1)
	})
}

func TestDropWaitingEndsCommit(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		done := h.blockOnFullQueue()
		denial := errors.New("denied")
		_, _, err := h.dropWaiting(denial, "full")
		if !errors.Is(err, denial) {
			t.Errorf("without permission: %v", err)
		}
		h.Nodes[0].Shard(1).HoldHandovers(time.Minute, func(uint64, error) {})
		dropped, problems, _ := h.dropWaiting(nil, "full")
		if dropped != 0 || len(problems) != 1 {
			t.Errorf("during a backup: dropped %d, problems %q", dropped, problems)
		}
		brokertest.AdvanceTime(time.Minute)
		h.wantDropOf(1, "full")
		h.wantCommitted(<-done)
		h.wantNothingStaged()
		h.wantQueue("full", "own")
		h.wantQueue("out", "passes")
	})
}

// The leader keeps no request for long, so those of clients that have left do not accumulate.
func TestWaitingCommitRepeatsItsArrivalRequest(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.blockOnFullQueue()
		repeated := h.DelayCall(peer.KindArrival, func(*fields.Reader) bool { return true })
		brokertest.AdvanceTime(21 * time.Second)
		if len(repeated) == 0 {
			t.Error("the leader has kept the request")
		}
	})
}
