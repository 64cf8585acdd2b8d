package undo

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

const streamGroup = mq.FirstStreamGroup

var deleteS = mq.QueueDelete{Name: "s"}

func declareStream(name string, args ...any) mq.QueueDeclare {
	return mq.QueueDeclare{Name: name, Durable: true, Args: brokertest.Args(append(args, "x-queue-type", "stream")...)}
}

// appendSegments appends n segments to s, with ten numbered messages of a kilobyte each.
func appendSegments(h *brokertest.StreamCluster, first uint64, n int) {
	for i := range uint64(n) {
		h.AppendMessages(first+10*i, 10, 1000)
	}
}

// withSegments is withStream for a stream of ten segments, with the messages 0 to 99.
func withSegments(t *testing.T, test func(*testing.T, *brokertest.StreamCluster)) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		s := h.Nodes[0].Connect(t)
		if _, err := s.Change(mq.WithDisposal(t.Context(), mq.Disposal{Permanent: true}), deleteS); err != nil {
			t.Fatal(err)
		}
		s.MustDeclare(t, declareStream("s", "x-stream-max-segment-size-bytes", int64(1000)))
		brokertest.AdvanceTime(time.Second)

		appendSegments(h, 0, 10)
		test(t, h)
	})
}

// numbers returns the numbers of each range, whose end is excluded.
func numbers(ranges ...uint64) (all []uint64) {
	for r := range slices.Chunk(ranges, 2) {
		for n := r[0]; n < r[1]; n++ {
			all = append(all, n)
		}
	}
	return all
}

// wantStream checks on every node that s begins at an offset, and has just the given numbered messages.
func wantStream(t *testing.T, h *brokertest.StreamCluster, first uint64, want []uint64) {
	t.Helper()
	for node := range h.Nodes {
		cursor := h.OpenCursor(node, mq.StreamStart{Kind: mq.StartFirst})
		if cursor.Start() != first {
			t.Fatalf("node %d: the stream begins at %d, want %d", node, cursor.Start(), first)
		}
		if got := readNumbers(t, cursor); !slices.Equal(got, want) {
			t.Fatalf("node %d: the stream has %d messages, want %d in their order: %v", node, len(got), len(want), got[:min(len(got), 120)])
		}
	}
}

func readNumbers(t *testing.T, cursor mq.StreamCursor) (all []uint64) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	for {
		c, err := cursor.Next(ctx)
		if err != nil {
			return all
		}

		for _, e := range c.Entries() {
			text, _, _ := strings.Cut(string(e.Data()), ";")
			n, _ := strconv.ParseUint(text, 10, 64)
			all = append(all, n)
		}
	}
}

// wantOnlyLiveSegments checks that the trash is empty, and that the replicas are equal and have only the files of
// existing streams.
func wantOnlyLiveSegments(t *testing.T, h *brokertest.StreamCluster) {
	t.Helper()
	brokertest.AdvanceTime(5 * time.Second)
	if entries := h.Nodes[0].ListTrash(t); len(entries) > 0 {
		t.Errorf("the trash has %d entries, beginning with %+v", len(entries), entries[0])
	}

	for _, n := range h.Nodes {
		streams, liveBytes := n.Shard(streamGroup).Streams(), int64(0)
		for q := range n.View().QueuesOf(streamGroup) {
			liveBytes += streams.Stats(q.ID).Bytes
		}

		if streams.Bytes() != liveBytes {
			t.Errorf("%s has %d bytes, but its streams have %d", n.ID, streams.Bytes(), liveBytes)
		}
		if streams.Digest() != h.Nodes[0].Shard(streamGroup).Streams().Digest() {
			t.Errorf("%s differs from %s", n.ID, h.Nodes[0].ID)
		}
	}
}

func wantStreamRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want a refusal with %q", err, text)
	}
}

// failOver changes the leader of the streams twice. Package scenarios covers their snapshots, which need real files.
func failOver(h *brokertest.StreamCluster) {
	h.SetLeader(streamGroup, h.Nodes[2])
	h.SetLeader(streamGroup, h.Nodes[1])
}
