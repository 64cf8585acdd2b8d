package undo

import (
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/internal/testwait"
	"warren/mq"
)

func TestDeletedStreamReturnsWithItsOffsetsNamesAndBindings(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.ApplyCommand(stream.Trim(30))
		s, old := h.OpenStream(1) // it stays open
		h.ApplyCommand(stream.StoreOffset("reader", 42))
		s.MustChange(t, mq.QueueBind{Queue: "s", Exchange: "amq.fanout"}, deleteS)

		failOver(h)
		for _, n := range h.Nodes {
			n.Sweep()
			if sizes := n.Shard(streamGroup).AppendSizes(nil); len(sizes) > 0 {
				t.Errorf("%s counts the deleted stream: %v", n.ID, sizes)
			}
		}
		e := h.Nodes[1].OnlyEntry(t, trash.DeletedQueue, 70)
		if e.BodyBytes < 70_000 {
			t.Errorf("the entry has %d bytes", e.BodyBytes)
		}
		h.Nodes[2].MustUndo(t, e, trash.UndoOptions{})

		_, restored := h.OpenStream(1)
		if offset, _, err := restored.StoredOffset(t.Context(), "reader"); offset != 42 {
			t.Errorf("the stored offset is %d: %v", offset, err)
		}
		if _, err := old.Stats(t.Context()); err == nil {
			t.Error("a handle has outlived the deletion")
		}
		if !h.Nodes[0].View().HasBinding(meta.Binding{VHost: "/", Source: "amq.fanout", Destination: "s"}) {
			t.Error("the binding is missing")
		}

		h.AppendMessages(95, 10, 10) // half of them are duplicates
		wantStream(t, h, 30, numbers(30, 105))
		wantOnlyLiveSegments(t, h)
	})
}

func TestStreamCanBeDeletedAndRestoredRepeatedly(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		for range 3 {
			h.Nodes[0].Connect(t).MustChange(t, deleteS)
			h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 100), trash.UndoOptions{})
		}
		wantStream(t, h, 0, numbers(0, 100))
	})
}

func TestLeaderThatMissesTheUndoKeepsTheStream(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.Nodes[0].Connect(t).MustChange(t, deleteS)
		e := h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 100)
		plan, err := h.Nodes[0].Trash().PlanUndo(t.Context(), e, trash.UndoOptions{})
		if err != nil {
			t.Fatal(err)
		}

		h.SetLeader(streamGroup, h.Nodes[2])
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[2])
		if err := h.Nodes[0].Trash().Undo(t.Context(), plan); err != nil {
			t.Fatal(err)
		}
		h.AppendMessages(100, 10, 10)
		h.Nodes[2].Sweep()

		catchUp()
		wantStream(t, h, 0, numbers(0, 110))
	})
}

func TestErasedStreamLeavesNoFile(t *testing.T) {
	deleteAndThen := func(step func(*testing.T, *brokertest.StreamCluster) error) func(*testing.T, *brokertest.StreamCluster) error {
		return func(t *testing.T, h *brokertest.StreamCluster) error {
			h.Nodes[0].Connect(t).MustChange(t, deleteS)
			return step(t, h)
		}
	}

	for name, erase := range map[string]func(*testing.T, *brokertest.StreamCluster) error{
		"permanent": func(t *testing.T, h *brokertest.StreamCluster) error {
			_, err := h.Nodes[0].Connect(t).Change(mq.WithDisposal(t.Context(), mq.Disposal{Permanent: true}), deleteS)
			return err
		},
		"erased": deleteAndThen(func(t *testing.T, h *brokertest.StreamCluster) error {
			return h.Nodes[1].Trash().Erase(t.Context(), h.Nodes[1].ListTrash(t)[:1])
		}),
		"turned off": deleteAndThen(func(t *testing.T, h *brokertest.StreamCluster) error {
			return h.Nodes[1].Trash().SetRetention(t.Context(), 0)
		}),
		"expired": deleteAndThen(func(t *testing.T, h *brokertest.StreamCluster) error {
			return h.Nodes[1].Trash().SetRetention(t.Context(), 2*time.Second)
		}),
	} {
		t.Run(name, func(t *testing.T) {
			withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
				limitStream(h, "max-length-bytes", int64(35_000)) // its kept segments go too
				if err := erase(t, h); err != nil {
					t.Fatal(err)
				}
				wantOnlyLiveSegments(t, h)
			})
		})
	}
}

func TestDeletedVHostReturnsWithItsStreamAndItsQueue(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		_, want := fill(t, h.Cluster, 10)
		h.Administer(meta.VHostDelete{Name: "/"})

		h.Nodes[1].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedVHost, 110), trash.UndoOptions{})
		wantStream(t, h, 0, numbers(0, 100))
		wantQueue(t, h.Nodes[0].Connect(t), "q", want)
		wantOnlyLiveSegments(t, h)

		if v := h.Nodes[0].View(); v.VHostIsNewer("/", v.Queue("/", "s").ID) {
			t.Error("the stream does not belong to its restored vhost")
		}
	})
}

func TestSuperStreamIsOneEntry(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.SuperStreamDeclare{Name: "x", Partitions: []string{"x-0", "x-1"}, BindingKeys: []string{"0", "1"}, Args: declareStream("").Args})
		s.PublishAll(t, "x", "0", "a", "b")
		s.PublishAll(t, "x", "1", "c")
		s.MustChange(t, mq.SuperStreamDelete{Name: "x"})

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedExchange, 3), trash.UndoOptions{})
		s.PublishAll(t, "x", "1", "d")
		for _, name := range []string{"x-0", "x-1"} {
			if stats := h.Nodes[0].Shard(streamGroup).Streams().Stats(h.Nodes[0].View().Queue("/", name).ID); stats.Next != 2 {
				t.Errorf("%s has %d messages, want 2", name, stats.Next)
			}
		}
		wantOnlyLiveSegments(t, h)
	})
}

func TestRetentionThatWouldDropARestoredStreamRefusesTheUndo(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.Nodes[0].Connect(t).MustChange(t, deleteS)
		limitStream(h, "max-length-bytes", int64(35_000))

		e := h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 100)
		wantStreamRefusal(t, h.Nodes[0].StartUndo(t, e, trash.UndoOptions{}), "would drop 70 messages")
		if !h.IsQueueDeleted("s") {
			t.Fatal("the refused undo has restored the stream")
		}

		h.Nodes[0].MustUndo(t, e, trash.UndoOptions{Force: true})
		brokertest.AdvanceTime(time.Second)
		wantStream(t, h, 70, numbers(70, 100))
	})
}

// redeclare deletes s, which has 100 messages of 50 kB, and declares it again with the message 1000.
func redeclare(t *testing.T, h *brokertest.StreamCluster, args ...any) *trash.Entry {
	for i := range uint64(10) {
		h.AppendMessages(10*i, 10, 50_000)
	}

	h.Nodes[0].Connect(t).MustChange(t, deleteS, declareStream("s", args...))
	h.AppendMessages(1000, 1, 10)
	return h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 100)
}

// startSlowJoin starts an undo, and returns when some of its messages have arrived.
func startSlowJoin(t *testing.T, h *brokertest.StreamCluster, e *trash.Entry) {
	h.SetCommitDelay(streamGroup, 100*time.Millisecond)
	if err := h.Nodes[0].StartUndo(t, e, trash.UndoOptions{}); err != nil {
		t.Fatal(err)
	}

	id := h.Nodes[0].View().Queue("/", "s").ID
	arrived := func() uint64 { return h.Nodes[0].Shard(streamGroup).Streams().Stats(id).Next - 1 }
	testwait.For(t, "the first messages", func() bool { return arrived() > 25 })
	if arrived() == 100 {
		t.Fatal("the undo has already ended")
	}
}

func TestMessagesJoinAStreamOnceThroughFailovers(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		e := redeclare(t, h)
		startSlowJoin(t, h, e)
		failOver(h)

		if _, err := h.Nodes[2].AwaitUndo(t, e); err != nil {
			t.Fatal(err)
		}
		wantStream(t, h, 0, numbers(1000, 1001, 0, 100))
		wantOnlyLiveSegments(t, h)
	})
}

func TestStreamStaysWholeIfItsDestinationIsDeleted(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		e := redeclare(t, h)
		startSlowJoin(t, h, e)
		h.MustPropose(t, meta.QueueDelete{VHost: "/", Name: "s"}, meta.Unrecoverable{Count: 1})

		_, err := h.Nodes[0].AwaitUndo(t, e)
		wantStreamRefusal(t, err, "100 messages are still in entry")
		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 100), trash.UndoOptions{})
		wantStream(t, h, 0, numbers(0, 100))
		wantOnlyLiveSegments(t, h)
	})
}

func TestLimitOfARedeclaredStreamRefusesTheUndo(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		e := redeclare(t, h, "x-max-length-bytes", int64(1_000_000))
		wantStreamRefusal(t, h.Nodes[0].StartUndo(t, e, trash.UndoOptions{}), "max-length-bytes 1000000")
		wantStream(t, h, 0, []uint64{1000})

		h.Nodes[0].Connect(t).MustDeclare(t, declareStream("other"))
		h.Nodes[0].MustUndo(t, e, trash.UndoOptions{To: "other"})
		if stats := h.Nodes[0].Shard(streamGroup).Streams().Stats(h.Nodes[0].View().Queue("/", "other").ID); stats.Next != 100 {
			t.Errorf("the other stream has %d messages", stats.Next)
		}
	})
}

func TestQueueDoesNotTakeTheMessagesOfAStream(t *testing.T) {
	withSegments(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.Nodes[0].Connect(t).MustChange(t, deleteS, mq.QueueDeclare{Name: "s", Durable: true})
		e := h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 100)
		wantStreamRefusal(t, h.Nodes[0].StartUndo(t, e, trash.UndoOptions{}), "is not a stream")
	})
}
