package queues

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/stream/streamclient"
	"warren/internal/costtest"
	"warren/mq"
)

func TestStreamSettlementsReturnCredit(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 9, 1)
		s, id, in := h.Consume(1, 2, mq.Field{Key: mq.StreamOffsetHeader, Value: int32(1)})
		got := brokertest.WantDeliveredOffsets(t, in, 1, 2)
		s.MustSettle(t, mq.Requeue, got[1])
		s.MustSettle(t, mq.Requeue, got[1])
		got = brokertest.WantDeliveredOffsets(t, in, 1, 2, 3)
		s.MustSettle(t, mq.Unsent, got[0])
		got = brokertest.WantDeliveredOffsets(t, in, 1, 2, 3, 1)
		if got[3].Redelivered {
			t.Error("a message that the client never had is marked as redelivered")
		}
		s.Resize(t.Context(), id, 3, 0)
		got = brokertest.WantDeliveredOffsets(t, in, 1, 2, 3, 1, 4)
		if c := h.Nodes[1].Consumer(t, id); c == nil || c.Unacked != 3 {
			t.Errorf("consumer = %+v, want 3 unacked", c)
		}
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.MustSettle(t, mq.Ack, got[2:]...)
		brokertest.WantDeliveredOffsets(t, in, 1, 2, 3, 1, 4)
	})
}

func TestUnreadOutputNarrowsTheCreditForSmallStreamMessages(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 200, 1)
		h.LimitDeliveries()
		h.Nodes[1].Parts().Peers.Flow.Account.Add(brokertest.SmallWindowBytes / 5 * 4)
		_, _, in := h.Consume(1, 1000, brokertest.OffsetFirst)
		time.Sleep(time.Second)
		if len(in.All()) != 62 {
			t.Errorf("%d deliveries are unread, want 62", len(in.All()))
		}
	})
}

func TestStreamLinkCredit(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 4, dispatch.LinkBytes/2)
		s, id, in := h.Consume(1, 100, brokertest.OffsetFirst)
		got := brokertest.WantDeliveredOffsets(t, in, 0, 1)
		s.Drained(id, 1, len(got[0].Content))
		brokertest.WantDeliveredOffsets(t, in, 0, 1, 2)
	})
}

func TestStalledStreamConsumersFreeBuffers(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 3, 1)
		h.AppendMessages(3, 1, 200<<10)
		s, _, in := h.Consume(0, 1, brokertest.OffsetFirst)
		got, before := brokertest.WantDeliveredOffsets(t, in, 0), costtest.LiveHeapBytes()
		for range 64 {
			h.Consume(0, 1, brokertest.OffsetFirst)
		}
		time.Sleep(10 * time.Second)
		if heapGrowth := costtest.LiveHeapBytes() - before; heapGrowth > 6<<20 {
			t.Errorf("stalled consumers retain %d KiB, want at most 6 MiB", heapGrowth>>10)
		}
		s.MustSettle(t, mq.Ack, got[0])
		brokertest.WantDeliveredOffsets(t, in, 0, 1)
	})
}

func TestTrackedOffsetSkipsNoMessage(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 2, 1)
		s, _, _ := h.Consume(1, 3, brokertest.OffsetTracking)
		s.Close() // no delivery was made, so the start offset must have been stored
		h.AppendMessages(2, 5, 1)

		s, _, in := h.Consume(2, 3, brokertest.OffsetTracking, brokertest.OffsetFirst)
		got := brokertest.WantDeliveredOffsets(t, in, 2, 3, 4)
		s.MustSettle(t, mq.Discard, got[0])
		s.MustSettle(t, mq.Ack, got[2])
		brokertest.WantDeliveredOffsets(t, in, 2, 3, 4, 5, 6)
		s.MustSettle(t, mq.Fail, got[1])
		got = brokertest.WantDeliveredOffsets(t, in, 2, 3, 4, 5, 6, 3)
		if !got[5].Redelivered {
			t.Error("the redelivery is not flagged")
		}
		h.Crash(h.Nodes[2])

		s, id, in := h.Consume(1, 9, brokertest.OffsetTracking)
		got = brokertest.WantDeliveredOffsets(t, in, 3, 4, 5, 6)
		h.SetCommitDelay(mq.FirstStreamGroup, 100*time.Millisecond)
		s.MustSettle(t, mq.Ack, got[0])
		s.MustSettle(t, mq.Ack, got[1])
		s.MustSettle(t, mq.Requeue, got[2])
		s.MustSettle(t, mq.Ack, got[3])
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		_, _, in = h.Consume(0, 9, brokertest.OffsetTracking)
		brokertest.WantDeliveredOffsets(t, in, 5, 6)
	})
}

func TestStreamConsumersWithoutLeader(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 1, 1)
		s, id, earlyInbox := h.Consume(1, 9, brokertest.OffsetFirst)
		wantConsumers := func(want uint32) {
			t.Helper()
			synctest.Wait()
			if r, err := s.Change(t.Context(), mq.QueueDeclare{Name: "s", Passive: true}); r.Consumers != want || err != nil {
				t.Fatalf("got %d consumers, %v; want %d", r.Consumers, err, want)
			}
		}
		wantConsumers(1)
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		h.SetLeader(1, h.Nodes[1])
		h.Crash(h.Nodes[0])
		_, _, outageInbox := h.Consume(2, 9, brokertest.OffsetFirst)
		brokertest.WantDeliveredOffsets(t, outageInbox, 0)

		h.SetLeader(mq.FirstStreamGroup, h.Nodes[2])
		s.MustPublish(t, "s", "m", nil, 0)
		brokertest.WantDeliveredOffsets(t, earlyInbox, 0, 1)
		wantConsumers(2)
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		wantConsumers(1)
		s.MustChange(t, mq.QueueDelete{Name: "s"})
		synctest.Wait()
		brokertest.WantCode(t, outageInbox.CancelErr, mq.NotFound, "no queue 's'")
		if readers := h.Nodes[2].Streams.Readers(); len(readers) > 0 {
			t.Errorf("cursors are left: %v", readers)
		}
	})
}

func TestRefusedStreamConsumers(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		s := h.Nodes[1].Connect(t)
		specWithArg := func(key string, value any) mq.ConsumeSpec {
			return mq.ConsumeSpec{Prefetch: 1, Tag: "amq.ctag-x", Args: mq.Table{{Key: key, Value: value}}}
		}
		for text, spec := range map[string]mq.ConsumeSpec{
			"prefetch count is not set":     {NoAck: true},
			"automatic acknowledgement":     {NoAck: true, Prefetch: 1},
			"invalid_stream_offset_arg":     specWithArg(mq.StreamOffsetHeader, "0s"),
			"invalid arg 'x-stream-offset'": specWithArg(mq.StreamOffsetHeader, true),
			"invalid arg 'x-stream-filter'": specWithArg("x-stream-filter", []any{}),
			"invalid arg 'x-priority'":      specWithArg("x-priority", int32(1)),
			"the client must choose one":    specWithArg(brokertest.OffsetTracking.Key, true),
			"expected true or false":        specWithArg(brokertest.OffsetTracking.Key, "yes"),
		} {
			spec.Queue = "s"
			_, err := s.Consume(t.Context(), spec, brokertest.NewInbox())
			if strings.HasPrefix(text, "automatic") {
				brokertest.WantCode(t, err, mq.NotImplemented, text)
			} else {
				brokertest.WantCode(t, err, mq.PreconditionFailed, text)
			}
		}
	})
}

// A consumer fails to start because its node cannot reach the leader, but the node keeps the command that
// stores its start offset. When that command arrives, it must not raise the stored offset of a later
// consumer, which may have started at a lower offset.
func TestLateStartDoesNotRaiseTrackedOffset(t *testing.T) {
	for name, batchesAllowed := range map[string]int{"first batch": 0, "second batch": 1} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
				h.AppendMessages(0, 3, 1)
				batchesLeft := batchesAllowed
				h.Mu.Lock()
				h.DropFrame = func(from, _ mq.NodeID, frame []byte) bool {
					if from != h.Nodes[1].ID || frame[0] != peer.FrameBatch {
						return false
					}
					batchesLeft--
					return batchesLeft < 0
				}
				h.Mu.Unlock()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				failingClient := h.Nodes[1].Connect(t)
				if _, err := failingClient.Consume(ctx, mq.ConsumeSpec{Queue: "s", Tag: "t", Prefetch: 9, Args: mq.Table{brokertest.OffsetTracking}}, brokertest.NewInbox()); err == nil {
					t.Fatal("the consumer started without storing its offset")
				}
				s, _, in := h.Consume(2, 9, brokertest.OffsetTracking, brokertest.OffsetFirst)
				brokertest.WantDeliveredOffsets(t, in, 0, 1, 2)
				deliverLateCommands(h)
				s.Close()
				_, _, in = h.Consume(2, 9, brokertest.OffsetTracking, brokertest.OffsetFirst)
				brokertest.WantDeliveredOffsets(t, in, 0, 1, 2)
			})
		})
	}
}

// A node that cannot reach the leader keeps the last offset update of a stopped consumer. When that update
// arrives late, it must not undo an operator's reset.
func TestLateStoreDoesNotUndoReset(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 3, 1)
		s, _, in := h.Consume(1, 9, brokertest.OffsetTracking, brokertest.OffsetFirst)
		got := brokertest.WantDeliveredOffsets(t, in, 0, 1, 2)
		h.Mu.Lock()
		h.DropFrame = func(from, _ mq.NodeID, frame []byte) bool {
			return from == h.Nodes[1].ID && frame[0] == peer.FrameBatch
		}
		h.Mu.Unlock()
		s.MustSettle(t, mq.Ack, got...)
		s.Close()
		resetOffset(h)

		deliverLateCommands(h)
		_, _, in = h.Consume(1, 9, brokertest.OffsetTracking)
		brokertest.WantDeliveredOffsets(t, in, 0, 1, 2)
	})
}

func TestRunningConsumerStoresAfterResetAndSuccessor(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 3, 1)
		s, _, in := h.Consume(1, 9, brokertest.OffsetTracking, brokertest.OffsetFirst)
		got := brokertest.WantDeliveredOffsets(t, in, 0, 1, 2)
		resetOffset(h)
		for i, remaining := range [][]int64{{1, 2}, {2}} {
			s.MustSettle(t, mq.Ack, got[i])
			time.Sleep(time.Second) // the first offset update is refused, and the leader may delay the retry
			successor, _, in := h.Consume(2, 9, brokertest.OffsetTracking)
			brokertest.WantDeliveredOffsets(t, in, remaining...)
			successor.Close()
		}
	})
}

func resetOffset(h *brokertest.StreamCluster) {
	h.T.Helper()
	st := h.Nodes[0].Streams.OpenFor(h.Nodes[0].View().Queue("/", "s"), streamclient.User{})
	defer st.Close()
	if err := st.ResetOffset(h.T.Context(), "t"); err != nil {
		h.T.Fatal(err)
	}
	if offset, _, err := st.StoredOffset(h.T.Context(), "t"); offset != 0 || err != nil {
		h.T.Fatalf("StoredOffset = %d, %v, want 0, nil", offset, err)
	}
}

// deliverLateCommands stops dropping frames, and waits until a new leader has the second node's commands.
func deliverLateCommands(h *brokertest.StreamCluster) {
	h.T.Helper()
	h.Mu.Lock()
	h.DropFrame = nil
	h.Mu.Unlock()
	h.SetLeader(mq.FirstStreamGroup, h.Nodes[2])
	if err := h.Nodes[1].Outboxes.AwaitResults(h.T.Context(), mq.FirstStreamGroup); err != nil {
		h.T.Fatal(err)
	}
}
