package transfer

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
	"warren/mq/queuearg"
)

// declareKeyed declares the atomic queue "keyed". The first letter of a body is its key.
func (h *atomicCluster) declareKeyed(bodies ...string) {
	h.declareIn(1, "keyed", queuearg.AtomicTransactions, true, queuearg.GroupHeader, "key")
	for _, body := range bodies {
		h.s.PublishWithHeaders(h.T, "", "keyed", body, brokertest.Args("key", body[:1]))
	}
}

func TestKeyedPipelineKeepsOrderAtFullQueue(t *testing.T) {
	for name, c := range map[string]struct {
		verdict mq.Verdict
		event   func(*atomicCluster)
	}{
		"acknowledged": {mq.Ack, func(*atomicCluster) {}},
		"rejected":     {mq.Discard, func(*atomicCluster) {}},
		"failover":     {mq.Ack, func(h *atomicCluster) { h.RestoreFromOwnSnapshot(1, h.Nodes[1]); h.SetLeader(1, h.Nodes[1]) }},
		"move": {mq.Ack, func(h *atomicCluster) {
			if h.RelocateQueue(h.T, h.Nodes[0], "keyed", 2) == nil {
				h.T.Error("the queue has left the group of its transactions")
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
				want := []string{"own", "a1", "a2", "a3", "a4", "a5", "a6"}
				h.addFullDestination()
				h.declareKeyed(want[1:]...)
				in, relayed := brokertest.NewInbox(), 0
				h.worker.MustConsume(t, mq.ConsumeSpec{Queue: "keyed"}, in)
				relayNext := func() { // each commit stands for another worker
					if brokertest.AdvanceTime(100 * time.Millisecond); relayed < len(in.All()) {
						d := in.All()[relayed]
						h.startCommit(h.worker, settling(c.verdict, d), nil, toQueue("full", string(d.Content.Body())))
						relayed++
					}
					brokertest.AdvanceTime(20 * time.Second)
				}
				relayNext()
				c.event(h)
				brokertest.AdvanceTime(20 * time.Second)
				var got []string
				for range want {
					got = append(got, string(h.s.MustGet(t, "full").Content.Body()))
					relayNext() // before the waiting message is sent again
					if relayed < len(got)+1 {
						relayNext()
					}
				}
				if !slices.Equal(got, want) {
					t.Errorf("full had %q, want %q", got, want)
				}
			})
		})
	}
}

func TestWaitingCommitHoldsOnlyItsKey(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.addFullDestination()
		h.declareKeyed("a1", "a2", "b1", "b2")
		done := h.startCommit(h.worker, settling(mq.Ack, h.worker.MustGet(t, "keyed")), nil, toQueue("full", "a1"))
		brokertest.AdvanceTime(time.Second)
		h.wantCommitted(h.commit(h.worker.MustGet(t, "keyed"), toQueue("out", "b1")))
		h.wantCommitted(h.commit(h.worker.MustGet(t, "keyed")))
		h.wantQueue("keyed")
		h.s.MustConsume(t, mq.ConsumeSpec{Queue: "keyed"}, brokertest.NewInbox())
		for range 2 {
			brokertest.AdvanceTime(time.Minute)
			if stalls := h.Nodes[0].Shard(1).Stalls(); len(stalls) != 1 || stalls[0].Key != "" {
				t.Errorf("stalls = %+v, want only the transaction", stalls)
			}
		}
		h.s.MustGet(t, "full")
		h.wantCommitted(<-done)
	})
}

// The new leader applies the commit before it has read the key of the acknowledged message.
func TestCommitHoldsKeyThatLeaderHasNotExamined(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.addFullDestination()
		h.declareKeyed("a1", "a2")
		d := h.worker.MustGet(t, "keyed")
		h.SetLeader(1, h.Nodes[1])
		brokertest.AdvanceTime(time.Second)
		done := h.startCommit(h.worker, settling(mq.Ack, d), nil, toQueue("full", "a1"))
		brokertest.AdvanceTime(time.Second)
		h.wantQueue("keyed")
		h.s.MustGet(t, "full")
		h.wantCommitted(<-done)
		h.wantQueue("keyed", "a2")
	})
}
