package broker

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/stream/streamclient"
	"warren/internal/costtest"
	"warren/mq"
	"warren/mq/format"
)

var (
	offsetFirst    = mq.Field{Key: mq.StreamOffsetHeader, Value: "first"}
	offsetTracking = mq.Field{Key: "x-stream-automatic-offset-tracking", Value: true}
)

func (h *streamCluster) consume(node int, prefetch uint32, args ...mq.Field) (*client, mq.ConsumerID, *inbox) {
	h.t.Helper()
	s, in := h.nodes[node].open(h.t), newInbox()
	return s, s.mustConsume(h.t, mq.ConsumeSpec{Queue: "s", Tag: "t", Prefetch: prefetch, Args: args}, in), in
}

// wantDeliveredOffsets waits until the consumer is idle, and checks the offsets of all its deliveries.
func wantDeliveredOffsets(t *testing.T, in *inbox, want ...int64) []mq.Delivery {
	t.Helper()
	time.Sleep(5 * time.Second)
	synctest.Wait() // an idle reader is evicted at the same instant
	var got []int64
	for _, d := range in.all() {
		offset, _ := format.Headers(d.Content).Int(mq.StreamOffsetHeader)
		got = append(got, offset)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got the offsets %v, want %v", got, want)
	}
	return in.all()
}

func TestStreamSettlementsReturnCredit(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 9, 1)
		s, id, in := h.consume(1, 2, mq.Field{Key: mq.StreamOffsetHeader, Value: int32(1)})
		got := wantDeliveredOffsets(t, in, 1, 2)
		s.settle(t, mq.Requeue, got[1])
		s.settle(t, mq.Requeue, got[1])
		got = wantDeliveredOffsets(t, in, 1, 2, 3)
		s.settle(t, mq.Unsent, got[0])
		got = wantDeliveredOffsets(t, in, 1, 2, 3, 1)
		if got[3].Redelivered {
			t.Error("a message that the client never had is marked as redelivered")
		}
		s.Resize(t.Context(), id, 3, 0)
		got = wantDeliveredOffsets(t, in, 1, 2, 3, 1, 4)
		if c := h.nodes[1].consumer(t, id); c == nil || c.Unacked != 3 {
			t.Errorf("consumer = %+v, want 3 unacked", c)
		}
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.settle(t, mq.Ack, got[2:]...)
		wantDeliveredOffsets(t, in, 1, 2, 3, 1, 4)
	})
}

func TestUnreadOutputNarrowsTheCreditForSmallStreamMessages(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 200, 1)
		h.limitDeliveries()
		h.nodes[1].peers.Flow.Account.Add(smallWindowBytes / 5 * 4)
		_, _, in := h.consume(1, 1000, offsetFirst)
		time.Sleep(time.Second)
		if len(in.all()) != 62 {
			t.Errorf("%d deliveries are unread, want 62", len(in.all()))
		}
	})
}

func TestStreamLinkCredit(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 4, dispatch.LinkBytes/2)
		s, id, in := h.consume(1, 100, offsetFirst)
		got := wantDeliveredOffsets(t, in, 0, 1)
		s.Drained(id, 1, len(got[0].Content))
		wantDeliveredOffsets(t, in, 0, 1, 2)
	})
}

func TestStalledStreamConsumersFreeBuffers(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 3, 1)
		h.appendMessages(3, 1, 200<<10)
		s, _, in := h.consume(0, 1, offsetFirst)
		got, before := wantDeliveredOffsets(t, in, 0), costtest.LiveHeapBytes()
		for range 64 {
			h.consume(0, 1, offsetFirst)
		}
		time.Sleep(10 * time.Second)
		if heapGrowth := costtest.LiveHeapBytes() - before; heapGrowth > 6<<20 {
			t.Errorf("stalled consumers retain %d KiB, want at most 6 MiB", heapGrowth>>10)
		}
		s.settle(t, mq.Ack, got[0])
		wantDeliveredOffsets(t, in, 0, 1)
	})
}

func TestTrackedOffsetSkipsNoMessage(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 2, 1)
		s, _, _ := h.consume(1, 3, offsetTracking)
		s.Close() // no delivery was made, so the start offset must have been stored
		h.appendMessages(2, 5, 1)

		s, _, in := h.consume(2, 3, offsetTracking, offsetFirst)
		got := wantDeliveredOffsets(t, in, 2, 3, 4)
		s.settle(t, mq.Discard, got[0])
		s.settle(t, mq.Ack, got[2])
		wantDeliveredOffsets(t, in, 2, 3, 4, 5, 6)
		s.settle(t, mq.Fail, got[1])
		got = wantDeliveredOffsets(t, in, 2, 3, 4, 5, 6, 3)
		if !got[5].Redelivered {
			t.Error("the redelivery is not flagged")
		}
		h.crash(h.nodes[2])

		s, id, in := h.consume(1, 9, offsetTracking)
		got = wantDeliveredOffsets(t, in, 3, 4, 5, 6)
		h.setCommitDelay(mq.FirstStreamGroup, 100*time.Millisecond)
		s.settle(t, mq.Ack, got[0])
		s.settle(t, mq.Ack, got[1])
		s.settle(t, mq.Requeue, got[2])
		s.settle(t, mq.Ack, got[3])
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		_, _, in = h.consume(0, 9, offsetTracking)
		wantDeliveredOffsets(t, in, 5, 6)
	})
}

func TestStreamConsumersWithoutLeader(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 1, 1)
		s, id, earlyInbox := h.consume(1, 9, offsetFirst)
		wantConsumers := func(want uint32) {
			t.Helper()
			synctest.Wait()
			if r, err := s.Change(t.Context(), mq.QueueDeclare{Name: "s", Passive: true}); r.Consumers != want || err != nil {
				t.Fatalf("got %d consumers, %v; want %d", r.Consumers, err, want)
			}
		}
		wantConsumers(1)
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		h.setLeader(1, h.nodes[1])
		h.crash(h.nodes[0])
		_, _, outageInbox := h.consume(2, 9, offsetFirst)
		wantDeliveredOffsets(t, outageInbox, 0)

		h.setLeader(mq.FirstStreamGroup, h.nodes[2])
		s.mustPublish(t, "s", "m", nil, 0)
		wantDeliveredOffsets(t, earlyInbox, 0, 1)
		wantConsumers(2)
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		wantConsumers(1)
		s.mustChange(t, mq.QueueDelete{Name: "s"})
		synctest.Wait()
		wantCode(t, outageInbox.cancelErr, mq.NotFound, "no queue 's'")
		if readers := h.nodes[2].Streams.Readers(); len(readers) > 0 {
			t.Errorf("cursors are left: %v", readers)
		}
	})
}

func TestRefusedStreamConsumers(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		s := h.nodes[1].open(t)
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
			"the client must choose one":    specWithArg(offsetTracking.Key, true),
			"expected true or false":        specWithArg(offsetTracking.Key, "yes"),
		} {
			spec.Queue = "s"
			_, err := s.Consume(t.Context(), spec, newInbox())
			if strings.HasPrefix(text, "automatic") {
				wantCode(t, err, mq.NotImplemented, text)
			} else {
				wantCode(t, err, mq.PreconditionFailed, text)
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
			withStreamCluster(t, func(t *testing.T, h *streamCluster) {
				h.appendMessages(0, 3, 1)
				batchesLeft := batchesAllowed
				h.mu.Lock()
				h.dropFrame = func(from, _ mq.NodeID, frame []byte) bool {
					if from != h.nodes[1].id || frame[0] != peer.FrameBatch {
						return false
					}
					batchesLeft--
					return batchesLeft < 0
				}
				h.mu.Unlock()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				failingClient := h.nodes[1].open(t)
				if _, err := failingClient.Consume(ctx, mq.ConsumeSpec{Queue: "s", Tag: "t", Prefetch: 9, Args: mq.Table{offsetTracking}}, newInbox()); err == nil {
					t.Fatal("the consumer started without storing its offset")
				}
				s, _, in := h.consume(2, 9, offsetTracking, offsetFirst)
				wantDeliveredOffsets(t, in, 0, 1, 2)
				h.deliverLateCommands()
				s.Close()
				_, _, in = h.consume(2, 9, offsetTracking, offsetFirst)
				wantDeliveredOffsets(t, in, 0, 1, 2)
			})
		})
	}
}

// A node that cannot reach the leader keeps the last offset update of a stopped consumer. When that update
// arrives late, it must not undo an operator's reset.
func TestLateStoreDoesNotUndoReset(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 3, 1)
		s, _, in := h.consume(1, 9, offsetTracking, offsetFirst)
		got := wantDeliveredOffsets(t, in, 0, 1, 2)
		h.mu.Lock()
		h.dropFrame = func(from, _ mq.NodeID, frame []byte) bool {
			return from == h.nodes[1].id && frame[0] == peer.FrameBatch
		}
		h.mu.Unlock()
		s.settle(t, mq.Ack, got...)
		s.Close()
		h.resetOffset()

		h.deliverLateCommands()
		_, _, in = h.consume(1, 9, offsetTracking)
		wantDeliveredOffsets(t, in, 0, 1, 2)
	})
}

func TestRunningConsumerStoresAfterResetAndSuccessor(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 3, 1)
		s, _, in := h.consume(1, 9, offsetTracking, offsetFirst)
		got := wantDeliveredOffsets(t, in, 0, 1, 2)
		h.resetOffset()
		for i, remaining := range [][]int64{{1, 2}, {2}} {
			s.settle(t, mq.Ack, got[i])
			time.Sleep(time.Second) // the first offset update is refused, and the leader may delay the retry
			successor, _, in := h.consume(2, 9, offsetTracking)
			wantDeliveredOffsets(t, in, remaining...)
			successor.Close()
		}
	})
}

func (h *streamCluster) resetOffset() {
	h.t.Helper()
	st := h.nodes[0].Streams.OpenFor(h.nodes[0].View().Queue("/", "s"), streamclient.User{})
	defer st.Close()
	if err := st.ResetOffset(h.t.Context(), "t"); err != nil {
		h.t.Fatal(err)
	}
	if offset, _, err := st.StoredOffset(h.t.Context(), "t"); offset != 0 || err != nil {
		h.t.Fatalf("StoredOffset = %d, %v, want 0, nil", offset, err)
	}
}

// deliverLateCommands stops dropping frames, and waits until a new leader has the second node's commands.
func (h *streamCluster) deliverLateCommands() {
	h.t.Helper()
	h.mu.Lock()
	h.dropFrame = nil
	h.mu.Unlock()
	h.setLeader(mq.FirstStreamGroup, h.nodes[2])
	if err := h.nodes[1].Outboxes.AwaitResults(h.t.Context(), mq.FirstStreamGroup); err != nil {
		h.t.Fatal(err)
	}
}
