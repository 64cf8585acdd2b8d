package queues

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/internal/testwait"
	"warren/mq"
)

// wantOffsets reads exactly the messages from first to end, whose IDs must be their offsets.
func wantOffsets(t *testing.T, c mq.StreamCursor, first, end uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for first < end {
		next, err := c.Next(ctx)
		if err != nil {
			t.Fatalf("offset %d: %v", first, err)
		}
		for offset, e := range next.Entries() {
			if offset != first || !bytes.HasPrefix(e.Data(), fmt.Appendf(nil, "%d;", first)) {
				t.Fatalf("got offset %d with %.20q, want %d", offset, e.Data(), first)
			}
			first++
		}
	}
}

var fromFirst = mq.StreamStart{Kind: mq.StartFirst}

func TestCursorReadsLargeChunksFromAnyReplica(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.ApplyCommand(stream.Configure(stream.Config{SegmentBytes: 600_000, FilterBytes: 16}))
		catchUp := h.Lag(mq.FirstStreamGroup, h.Nodes[2])
		localCursor, remoteCursor := h.OpenCursor(1, fromFirst), h.OpenCursor(2, fromFirst)
		h.AppendMessages(0, 1000, 1000)
		h.AppendMessages(1000, 1, 1<<20)
		h.AppendMessages(1001, 3, 10)
		wantOffsets(t, localCursor, 0, 1004)
		wantOffsets(t, remoteCursor, 0, 1004)
		h.AppendMessages(1004, 1, 10)
		wantOffsets(t, remoteCursor, 1004, 1005)

		catchUp()
		h.AppendMessages(1005, 1, 10)
		h.Mu.Lock()
		h.DropFrame = func(_, _ mq.NodeID, frame []byte) bool { return brokertest.IsCall(frame, peer.KindStreamRead) }
		h.Mu.Unlock()
		began := time.Now()
		wantOffsets(t, remoteCursor, 1005, 1006)
		if time.Since(began) > 0 {
			t.Error("the cursor did not return to its own node's replica")
		}
	})
}

func TestCursorLeavesDamagedReplica(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		for i := range uint64(3) {
			h.AppendMessages(i, 1, 1000)
		}
		folders, _ := h.Disks[1].List("/streams")
		files, _ := h.Disks[1].List(path.Join("/streams", folders[0]))
		f, err := h.Disks[1].Edit(path.Join("/streams", folders[0], files[0]))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte("!"), 1700); err != nil {
			t.Fatal(err)
		}
		wantOffsets(t, h.OpenCursor(1, fromFirst), 0, 3)
		testwait.For(t, "the replica to be marked as damaged", func() bool { return h.Nodes[1].Shard(mq.FirstStreamGroup).Damaged() != nil })
	})
}

func TestResolveStartOnLaggingReplica(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 2, 1)
		defer h.Lag(mq.FirstStreamGroup, h.Nodes[1])()
		time.Sleep(time.Second)
		betweenChunksMs := time.Now().UnixMilli()
		h.AppendMessages(2, 2, 1)
		_, st := h.OpenStream(1)
		for start, want := range map[mq.StreamStart]uint64{
			{Kind: mq.StartNext}: 4, {Kind: mq.StartFirst}: 0, {Kind: mq.StartLast}: 2,
			{Kind: mq.StartOffset, Offset: 1}: 1, {Kind: mq.StartOffset, Offset: 3}: 3, {Kind: mq.StartOffset, Offset: 9}: 4,
			{Kind: mq.StartTime}: 0, {Kind: mq.StartTime, TimeMs: betweenChunksMs}: 2, {Kind: mq.StartTime, TimeMs: 2 * betweenChunksMs}: 4,
		} {
			if got, err := st.Resolve(t.Context(), start); got != want || err != nil {
				t.Errorf("%+v: got %d, %v; want %d", start, got, err, want)
			}
		}
	})
}

func TestCursorSkipsTrimmedData(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		for _, n := range h.Nodes {
			n.Parts().StopRetention(mq.FirstStreamGroup) // retention would restore the declared segment size
		}
		h.ApplyCommand(stream.Configure(stream.Config{SegmentBytes: 100, FilterBytes: 16}))
		for i := range uint64(4) {
			h.AppendMessages(i, 1, 200)
		}
		c := h.OpenCursor(1, fromFirst)
		wantOffsets(t, c, 0, 1)
		h.ApplyCommand(stream.Trim(3))
		replica, id := h.Nodes[1].Shard(mq.FirstStreamGroup).Streams(), h.Nodes[1].View().Queue("/", "s").ID
		testwait.For(t, "the trim on the cursor's replica", func() bool { return replica.Extent(id).First == 3 })
		wantOffsets(t, c, 3, 4)
	})
}

func TestDeletionEndsHandlesAndCursors(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		s, st := h.OpenStream(1)
		c, readErr := h.OpenCursor(1, fromFirst), make(chan error)
		go func() { _, err := c.Next(t.Context()); readErr <- err }()
		synctest.Wait()
		s.MustChange(t, mq.QueueDelete{Name: "s"})
		brokertest.WantCode(t, <-readErr, mq.NotFound, "no stream 's'")
		<-st.Done()
		brokertest.WantCode(t, st.Append(t.Context(), "", brokertest.NumberedEntries(0, 1, 1), nil, 0), mq.NotFound, "no stream 's'")
		c.Close()
		if len(h.Nodes[1].Streams.Readers()) > 0 {
			t.Error("a closed cursor is listed")
		}
	})
}

func TestAppendChecksCurrentPermission(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		_, st := h.OpenStream(1)
		if _, err := h.Nodes[0].Propose(t.Context(), meta.PermissionSet{User: "guest", VHost: "/", Read: ".*"}); err != nil {
			t.Fatal(err)
		}
		brokertest.WantCode(t, st.Append(t.Context(), "", brokertest.NumberedEntries(0, 1, 1), nil, 0), mq.AccessRefused, "write access to queue 's'")
	})
}

func TestAppendBlocksOnAlarmAndFailsPermanently(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		_, st := h.OpenStream(1)
		h.Nodes[0].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if st.Append(ctx, "p", brokertest.NumberedEntries(0, 1, 1), nil, 0) == nil {
			t.Fatal("the leader's alarm did not block the publish")
		}
		h.Nodes[0].SetAlarm(mq.Alarm{})
		brokertest.WantCode(t, st.Append(t.Context(), "p", brokertest.NumberedEntries(1, 1, 1), nil, 0), mq.InternalError, "an earlier publish")
	})
}

// If a later publishing ID were stored after a publish was lost, the publisher's retry of the lost one would
// be confirmed but dropped as a duplicate.
func TestNoPublishStoredAfterLostPublish(t *testing.T) {
	for name, size := range map[string]int{"whole": 1, "in parts": 600 << 10} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
				s, st := h.OpenStream(1)
				acks := brokertest.NewConfirms()
				h.CorruptBatches("." + strings.Repeat(".", min(size-1, 10)))
				if size == 1 {
					defer time.AfterFunc(time.Second, h.Nodes[0].Pause()).Stop()
				}
				_ = st.Append(t.Context(), "p", brokertest.NumberedEntries(0, 1, size), acks, 1)
				s.Flush()
				_ = st.Append(t.Context(), "p", brokertest.NumberedEntries(1, 1, 0), acks, 2)
				if id, known, err := st.Sequence(t.Context(), "p"); known || err != nil || acks.Outcome(1) != mq.Rejected {
					t.Errorf("Sequence = %d, %v, %v with outcome %v; want no sequence and Rejected", id, known, err, acks.Outcome(1))
				}
			})
		})
	}
}

func TestStoredOffsetIncludesUpdateBehindLargeMessage(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 3, 1)
		_, st := h.OpenStream(0)
		o, _ := h.Nodes[0].Outboxes.Open(mq.FirstStreamGroup)
		large := stream.Publish(nil, "", brokertest.NumberedEntries(3, 1, 16*outbox.PartBytes))
		for _, command := range []mq.Content{large, stream.RaiseOffset("reader", 2)} {
			m := outbox.Message{Queues: []mq.QueueID{h.Nodes[0].View().Queue("/", "s").ID}, Flags: queue.StreamCommand, Content: command}
			err := o.Forward(&m, outbox.Waiter{})
			if err != nil {
				t.Fatal(err)
			}
		}
		offset, _, err := st.StoredOffset(t.Context(), "reader")
		if offset != 2 || err != nil {
			t.Errorf("StoredOffset = %d, %v; want 2", offset, err)
		}
	})
}
