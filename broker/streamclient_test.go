package broker

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"path"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/chunk"
	"warren/storage/streamfile"
	"warren/storage/vfs"
)

// streamCluster is a cluster of three nodes with the stream "s", which the first node leads.
type streamCluster struct {
	*testCluster
	disks []*vfs.Mem
}

func withStreamCluster(t *testing.T, test func(*testing.T, *streamCluster)) {
	withTunedStreamCluster(t, func(int, *Options) {}, test)
}

func withTunedStreamCluster(t *testing.T, tune func(int, *Options), test func(*testing.T, *streamCluster)) {
	runSimulated(t, func(t *testing.T) {
		h, g := &streamCluster{testCluster: buildCluster(t, 3, 1, 0, tune)}, mq.FirstStreamGroup
		h.awaitLevels(t)
		h.raiseLevel(t)
		h.groups[g] = &testLog{cluster: h.testCluster, group: g, applied: map[mq.NodeID]int{}, laggingNodes: map[mq.NodeID]bool{}}
		add := meta.StreamGroupAdd{ID: g}
		for _, n := range h.nodes {
			disk := vfs.NewMem()
			streams, err := streamlog.Open(streamfile.NewCache(disk, 4), "/streams", slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			n.AddStreamShard(g, streams).Start(testReplica{h.groups[g], n})
			h.disks, add.Replicas = append(h.disks, disk), append(add.Replicas, n.id)
		}
		if _, err := h.nodes[0].Propose(t.Context(), add); err != nil {
			t.Fatal(err)
		}
		h.setLeader(g, h.nodes[0])
		h.nodes[0].open(t).mustDeclare(t, mq.QueueDeclare{Name: "s", Durable: true, Args: mq.Table{{Key: "x-queue-type", Value: "stream"}}})
		test(t, h)
	})
}

func (h *streamCluster) openStream(node int) (*client, mq.Stream) {
	s := h.nodes[node].open(h.t)
	st, err := s.OpenStream(h.t.Context(), "s", mq.StreamWrite)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(st.Close)
	return s, st
}

// numberedEntries returns entries of at least size bytes, whose data start with their IDs.
func numberedEntries(first uint64, count, size int) (all []mq.StreamEntry) {
	for id := first; id < first+uint64(count); id++ {
		data := strconv.FormatUint(id, 10) + ";"
		all = append(all, mq.StreamEntry{ID: id, Entry: chunk.AppendEntry(nil, []byte(data+strings.Repeat(".", size)))})
	}
	return all
}

// appendMessages appends one chunk, or several if it is large, and waits for the confirm.
func (h *streamCluster) appendMessages(first uint64, count, size int) {
	h.t.Helper()
	s, st := h.openStream(0)
	acks := newConfirms()
	if err := st.Append(h.t.Context(), "p", numberedEntries(first, count, size), acks, 1); err != nil {
		h.t.Fatal(err)
	}
	s.Flush()
	testwait.For(h.t, "the confirm", func() bool { return acks.outcome(1) == mq.Confirmed })
}

// applyCommand applies a command that a leader would send.
func (h *streamCluster) applyCommand(c mq.Content) {
	o, _ := h.nodes[0].Outboxes.Open(mq.FirstStreamGroup)
	m := outbox.Message{Queues: []mq.QueueID{h.nodes[0].View().Queue("/", "s").ID}, Flags: queue.StreamCommand, Content: c}
	if err := o.Forward(&m, outbox.Waiter{}); err != nil || o.AwaitResults(h.t.Context()) != nil {
		h.t.Fatal("the command was not applied", err)
	}
}

func (h *streamCluster) openCursor(node int, start mq.StreamStart) mq.StreamCursor {
	h.t.Helper()
	_, st := h.openStream(node)
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()
	c, err := st.Read(ctx, mq.StreamReadSpec{Start: start})
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(c.Close)
	return c
}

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
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.applyCommand(stream.Configure(stream.Config{SegmentBytes: 600_000, FilterBytes: 16}))
		catchUp := h.lag(mq.FirstStreamGroup, h.nodes[2])
		localCursor, remoteCursor := h.openCursor(1, fromFirst), h.openCursor(2, fromFirst)
		h.appendMessages(0, 1000, 1000)
		h.appendMessages(1000, 1, 1<<20)
		h.appendMessages(1001, 3, 10)
		wantOffsets(t, localCursor, 0, 1004)
		wantOffsets(t, remoteCursor, 0, 1004)
		h.appendMessages(1004, 1, 10)
		wantOffsets(t, remoteCursor, 1004, 1005)

		catchUp()
		h.appendMessages(1005, 1, 10)
		h.mu.Lock()
		h.dropFrame = func(_, _ mq.NodeID, frame []byte) bool { return isCall(frame, peer.CallStreamRead) }
		h.mu.Unlock()
		began := time.Now()
		wantOffsets(t, remoteCursor, 1005, 1006)
		if time.Since(began) > 0 {
			t.Error("the cursor did not return to its own node's replica")
		}
	})
}

func TestCursorLeavesDamagedReplica(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		for i := range uint64(3) {
			h.appendMessages(i, 1, 1000)
		}
		folders, _ := h.disks[1].List("/streams")
		files, _ := h.disks[1].List(path.Join("/streams", folders[0]))
		f, err := h.disks[1].Edit(path.Join("/streams", folders[0], files[0]))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte("!"), 1700); err != nil {
			t.Fatal(err)
		}
		wantOffsets(t, h.openCursor(1, fromFirst), 0, 3)
		testwait.For(t, "the replica to be marked as damaged", func() bool { return h.nodes[1].Shard(mq.FirstStreamGroup).Damaged() != nil })
	})
}

func TestResolveStartOnLaggingReplica(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 2, 1)
		defer h.lag(mq.FirstStreamGroup, h.nodes[1])()
		time.Sleep(time.Second)
		betweenChunksMs := time.Now().UnixMilli()
		h.appendMessages(2, 2, 1)
		_, st := h.openStream(1)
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
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		for _, n := range h.nodes {
			n.stopRetention(mq.FirstStreamGroup) // retention would restore the declared segment size
		}
		h.applyCommand(stream.Configure(stream.Config{SegmentBytes: 100, FilterBytes: 16}))
		for i := range uint64(4) {
			h.appendMessages(i, 1, 200)
		}
		c := h.openCursor(1, fromFirst)
		wantOffsets(t, c, 0, 1)
		h.applyCommand(stream.Trim(3))
		replica, id := h.nodes[1].streamReplica(mq.FirstStreamGroup), h.nodes[1].View().Queue("/", "s").ID
		testwait.For(t, "the trim on the cursor's replica", func() bool { return replica.Extent(id).First == 3 })
		wantOffsets(t, c, 3, 4)
	})
}

func TestDeletionEndsHandlesAndCursors(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		s, st := h.openStream(1)
		c, readErr := h.openCursor(1, fromFirst), make(chan error)
		go func() { _, err := c.Next(t.Context()); readErr <- err }()
		synctest.Wait()
		s.mustChange(t, mq.QueueDelete{Name: "s"})
		wantCode(t, <-readErr, mq.NotFound, "no stream 's'")
		<-st.Done()
		wantCode(t, st.Append(t.Context(), "", numberedEntries(0, 1, 1), nil, 0), mq.NotFound, "no stream 's'")
		c.Close()
		if len(h.nodes[1].Streams.Readers()) > 0 {
			t.Error("a closed cursor is listed")
		}
	})
}

func TestAppendChecksCurrentPermission(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		_, st := h.openStream(1)
		if _, err := h.nodes[0].Propose(t.Context(), meta.PermissionSet{User: "guest", VHost: "/", Read: ".*"}); err != nil {
			t.Fatal(err)
		}
		wantCode(t, st.Append(t.Context(), "", numberedEntries(0, 1, 1), nil, 0), mq.AccessRefused, "write access to queue 's'")
	})
}

func TestAppendBlocksOnAlarmAndFailsPermanently(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		_, st := h.openStream(1)
		h.nodes[0].SetAlarm("low on disk")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if st.Append(ctx, "p", numberedEntries(0, 1, 1), nil, 0) == nil {
			t.Fatal("the leader's alarm did not block the publish")
		}
		h.nodes[0].SetAlarm("")
		wantCode(t, st.Append(t.Context(), "p", numberedEntries(1, 1, 1), nil, 0), mq.InternalError, "an earlier publish")
	})
}

// If a later publishing ID were stored after a publish was lost, the publisher's retry of the lost one would
// be confirmed but dropped as a duplicate.
func TestNoPublishStoredAfterLostPublish(t *testing.T) {
	for name, size := range map[string]int{"whole": 1, "in parts": 600 << 10} {
		t.Run(name, func(t *testing.T) {
			withStreamCluster(t, func(t *testing.T, h *streamCluster) {
				s, st := h.openStream(1)
				acks := newConfirms()
				h.corruptBatches("." + strings.Repeat(".", min(size-1, 10)))
				if size == 1 {
					defer time.AfterFunc(time.Second, h.nodes[0].pause()).Stop()
				}
				_ = st.Append(t.Context(), "p", numberedEntries(0, 1, size), acks, 1)
				s.Flush()
				_ = st.Append(t.Context(), "p", numberedEntries(1, 1, 0), acks, 2)
				if id, known, err := st.Sequence(t.Context(), "p"); known || err != nil || acks.outcome(1) != mq.Rejected {
					t.Errorf("Sequence = %d, %v, %v with outcome %v; want no sequence and Rejected", id, known, err, acks.outcome(1))
				}
			})
		})
	}
}

func TestStoredOffsetIncludesUpdateBehindLargeMessage(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 3, 1)
		_, st := h.openStream(0)
		o, _ := h.nodes[0].Outboxes.Open(mq.FirstStreamGroup)
		large := stream.Publish(nil, "", numberedEntries(3, 1, 16*outbox.PartBytes))
		for _, command := range []mq.Content{large, stream.RaiseOffset("reader", 2)} {
			m := outbox.Message{Queues: []mq.QueueID{h.nodes[0].View().Queue("/", "s").ID}, Flags: queue.StreamCommand, Content: command}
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
