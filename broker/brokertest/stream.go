package brokertest

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker"
	"warren/broker/outbox"
	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/chunk"
	"warren/mq/format"
	"warren/storage/streamfile"
	"warren/storage/vfs"
)

// StreamCluster is a cluster of three nodes with the stream "s", which the first node leads.
type StreamCluster struct {
	*Cluster
	Disks []*vfs.Mem
}

// WithStreamCluster runs a test on a StreamCluster, in simulated time.
func WithStreamCluster(t *testing.T, test func(*testing.T, *StreamCluster)) {
	WithTunedStreamCluster(t, func(int, *broker.Options) {}, test)
}

// WithTunedStreamCluster is WithStreamCluster with a hook to change each node's options.
func WithTunedStreamCluster(t *testing.T, tune func(int, *broker.Options), test func(*testing.T, *StreamCluster)) {
	RunSimulated(t, func(t *testing.T) {
		h, g := &StreamCluster{Cluster: BuildCluster(t, 3, 1, 0, tune)}, mq.FirstStreamGroup
		h.Groups[g] = &Log{Cluster: h.Cluster, Group: g, Applied: map[mq.NodeID]int{}, LaggingNodes: map[mq.NodeID]bool{}}
		add := meta.StreamGroupAdd{ID: g}
		for _, n := range h.Nodes {
			disk := vfs.NewMem()
			streams, err := streamlog.Open(streamfile.NewCache(disk, 4), "/streams", slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			n.AddStreamShard(g, streams).Start(Replica{h.Groups[g], n})
			h.Disks, add.Replicas = append(h.Disks, disk), append(add.Replicas, n.ID)
		}
		if _, err := h.Nodes[0].Propose(t.Context(), add); err != nil {
			t.Fatal(err)
		}
		h.SetLeader(g, h.Nodes[0])
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "s", Durable: true, Args: mq.Table{{Key: "x-queue-type", Value: "stream"}}})
		test(t, h)
	})
}

// OpenStream opens the stream for writing, in a new session on a node.
func (h *StreamCluster) OpenStream(node int) (*Client, mq.Stream) {
	s := h.Nodes[node].Connect(h.T)
	st, err := s.OpenStream(h.T.Context(), "s", mq.StreamWrite)
	if err != nil {
		h.T.Fatal(err)
	}
	h.T.Cleanup(st.Close)
	return s, st
}

// NumberedEntries returns entries of at least size bytes, whose data start with their IDs.
func NumberedEntries(first uint64, count, size int) (all []mq.StreamEntry) {
	for id := first; id < first+uint64(count); id++ {
		data := strconv.FormatUint(id, 10) + ";"
		all = append(all, mq.StreamEntry{ID: id, Entry: chunk.AppendEntry(nil, []byte(data+strings.Repeat(".", size)))})
	}
	return all
}

// AppendMessages appends one chunk, or several if it is large, and waits for the confirm.
func (h *StreamCluster) AppendMessages(first uint64, count, size int) {
	h.T.Helper()
	s, st := h.OpenStream(0)
	acks := NewConfirms()
	if err := st.Append(h.T.Context(), "p", NumberedEntries(first, count, size), acks, 1); err != nil {
		h.T.Fatal(err)
	}
	s.Flush()
	testwait.For(h.T, "the confirm", func() bool { return acks.Outcome(1) == mq.Confirmed })
}

// ApplyCommand applies a command that a leader would send.
func (h *StreamCluster) ApplyCommand(c mq.Content) {
	o, _ := h.Nodes[0].Outboxes.Open(mq.FirstStreamGroup)
	m := outbox.Message{Queues: []mq.QueueID{h.Nodes[0].View().Queue("/", "s").ID}, Flags: queue.StreamCommand, Content: c}
	if err := o.Forward(&m, outbox.Waiter{}); err != nil || o.AwaitResults(h.T.Context()) != nil {
		h.T.Fatal("the command was not applied", err)
	}
}

// OpenCursor starts to read the stream on a node.
func (h *StreamCluster) OpenCursor(node int, start mq.StreamStart) mq.StreamCursor {
	h.T.Helper()
	_, st := h.OpenStream(node)
	ctx, cancel := context.WithTimeout(h.T.Context(), time.Minute)
	defer cancel()
	c, err := st.Read(ctx, mq.StreamReadSpec{Start: start})
	if err != nil {
		h.T.Fatal(err)
	}
	h.T.Cleanup(c.Close)
	return c
}

// Arguments of stream consumers.
var (
	OffsetFirst    = mq.Field{Key: mq.StreamOffsetHeader, Value: "first"}
	OffsetTracking = mq.Field{Key: "x-stream-automatic-offset-tracking", Value: true}
)

// Consume starts a consumer of the stream, in a new session on a node.
func (h *StreamCluster) Consume(node int, prefetch uint32, args ...mq.Field) (*Client, mq.ConsumerID, *Inbox) {
	h.T.Helper()
	s, in := h.Nodes[node].Connect(h.T), NewInbox()
	return s, s.MustConsume(h.T, mq.ConsumeSpec{Queue: "s", Tag: "t", Prefetch: prefetch, Args: args}, in), in
}

// WantDeliveredOffsets waits until the consumer is idle, and checks the offsets of all its deliveries.
func WantDeliveredOffsets(t *testing.T, in *Inbox, want ...int64) []mq.Delivery {
	t.Helper()
	time.Sleep(5 * time.Second)
	synctest.Wait() // an idle reader is evicted at the same instant
	var got []int64
	for _, d := range in.All() {
		offset, _ := format.Headers(d.Content).Int(mq.StreamOffsetHeader)
		got = append(got, offset)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got the offsets %v, want %v", got, want)
	}
	return in.All()
}
