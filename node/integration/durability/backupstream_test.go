package durability

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/stream"
	"warren/management/backup"
	"warren/mq"
	"warren/mq/chunk"
	"warren/node/nodetest"
)

// backUpStreams makes a backup, and returns its file and the parts of each stream.
func backUpStreams(r *nodetest.Node) (file string, parts map[string][]stream.Part) {
	r.T.Helper()
	file, parts = filepath.Join(r.T.TempDir(), "all.backup"), map[string][]stream.Part{}
	if out, err := r.RunCtl("backup", map[string]string{"rate": "0"}, file); err != nil {
		r.T.Fatal(out, err)
	}
	b, _ := os.ReadFile(file) // NewReader refuses an empty file
	in, err := backup.NewReader(bytes.NewReader(b))
	for name := ""; err == nil; {
		var x backup.Record
		if x, err = in.Next(); x.Queue != nil {
			name = x.Queue.Name
		} else if x.Part != nil {
			parts[name] = append(parts[name], stream.Part{Step: x.Part.Step, Chunk: slices.Clone(x.Part.Chunk), Names: slices.Clone(x.Part.Names)})
		}
	}
	if !errors.Is(err, io.EOF) {
		r.T.Fatal(err)
	}
	return file, parts
}

// appendChunks appends one chunk of each size as the publisher "p", and waits for their commits.
func appendChunks(ctx context.Context, s mq.Stream, sizes ...int) error {
	id, _, err := s.Sequence(ctx, "p")
	for _, size := range sizes {
		if err == nil {
			err = s.Append(ctx, "p", []mq.StreamEntry{{ID: id + 1, Entry: chunk.AppendEntry(nil, make([]byte, size))}}, nil, 0)
		}
		if err == nil {
			id, _, err = s.Sequence(ctx, "p")
		}
	}
	return err
}

func TestRestoreStreamsOrReportConflicts(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx, one := t.Context(), nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		longStream := one.DeclareStream("long", amqp091.Table{})
		must(appendChunks(ctx, longStream, 10, 3<<20, 1<<20, 100, 1<<20)) // exceeds the sizes of a backup page, a message part and a fetched piece
		nodetest.Publish(t, one.Channel(), "long", "over 0-9-1")
		must(longStream.StoreOffset(ctx, "reader", 2))
		trimmedStream := one.DeclareStream("trimmed", amqp091.Table{"x-stream-max-segment-size-bytes": 1000})
		chunkAt500 := chunk.Append(nil, chunk.Header{Kind: chunk.Wire, Entries: 1, Records: 1, First: 500}, []chunk.Record{{Data: chunk.AppendEntry(nil, nil)}})
		_, _, err := one.Broker.RestoreStream(ctx, one.Broker.View().Queue("/", "trimmed"), 1, []stream.Part{{Chunk: chunkAt500}})
		must(errors.Join(err, appendChunks(ctx, trimmedStream, 1000, 1000, 1000)))
		one.DeclareStream("empty", amqp091.Table{})
		must(appendChunks(ctx, one.DeclareStream("taken", amqp091.Table{}), 1))
		must(appendChunks(ctx, one.DeclareStream("now a queue", amqp091.Table{}), 1))
		nodetest.Declare(t, one.Channel(), "now a stream")
		nodetest.Publish(t, one.Channel(), "now a stream", "m")
		_, _, err = longStream.StoredOffset(ctx, "reader")
		must(err)
		file, want := backUpStreams(one)
		if len(want["long"]) != 8 || want["trimmed"][0].Chunk.Header().First != 500 {
			t.Fatalf("the long stream has %d parts and the trimmed stream starts with %+v, want 8 parts and offset 500", len(want["long"]), want["trimmed"][0].Chunk.Header())
		}

		target := nodetest.Start(t, nodetest.SingleNodeConfig(t, "other")).AwaitReady() // its feature level may still be low
		if out, err := target.RunCtl("restore", nil, file, "long"); err != nil || !strings.Contains(out, "6 messages restored") {
			t.Fatal(out, err)
		}
		must(appendChunks(ctx, target.DeclareStream("taken", amqp091.Table{}), 2))
		target.DeclareStream("now a stream", amqp091.Table{})
		nodetest.Declare(t, target.Channel(), "now a queue")
		out, err := target.RunCtl("restore", nil, file)
		for _, conflict := range []string{"'taken' in vhost '/': it has messages", "'now a queue' in vhost '/': the cluster has a queue", "'now a stream' in vhost '/': the cluster has a stream", "not restored twice"} {
			if err == nil || !strings.Contains(err.Error(), conflict) || !strings.Contains(out, "6 skipped") {
				t.Errorf("got output %q and error %v, want %q", out, err, conflict)
			}
		}
		_, got := backUpStreams(target)
		for _, name := range []string{"long", "trimmed"} {
			if !reflect.DeepEqual(got[name], want[name]) {
				t.Errorf("the %s stream has changed", name)
			}
		}
		if q := target.Broker.View().Queue("/", "empty"); q == nil || !q.IsStream() || len(got["now a stream"]) > 0 {
			t.Errorf("restored empty stream = %+v; the stream that conflicts with a queue has %d parts, want 0", q, len(got["now a stream"]))
		}
	})
}

// Consumers reconnect as soon as their stream exists, which is long before it has all of its messages.
func TestConsumerDuringRestoreSkipsNoMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		ctx, n := t.Context(), nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		original := n.DeclareStream("original", amqp091.Table{})
		if err := errors.Join(original.StoreOffset(ctx, "reader", 1), appendChunks(ctx, original, 1, 1, 1, 1, 1)); err != nil {
			t.Fatal(err)
		}
		_, savedParts := backUpStreams(n)
		n.DeclareStream("restored", amqp091.Table{})
		restore := func(parts []stream.Part) {
			if _, complete, err := n.Broker.RestoreStream(ctx, n.Broker.View().Queue("/", "restored"), 1, parts); !complete {
				t.Fatal("the restore failed:", err)
			}
		}
		restore(savedParts["original"][:4])
		ch := n.Channel()
		if err := ch.Qos(1, 0, false); err != nil {
			t.Fatal(err)
		}
		deliveries, err := ch.Consume("restored", "reader", false, false, false, false, amqp091.Table{"x-stream-automatic-offset-tracking": true})
		if err != nil {
			t.Fatal(err)
		}
		restore(savedParts["original"])
		if offset := (<-deliveries).Headers[mq.StreamOffsetHeader]; offset != int64(1) {
			t.Errorf("the consumer resumed at offset %v, want 1", offset)
		}
	})
}

// After an abandoned restore, a publisher sends the missing messages again.
func TestPartialRestoreCausesNoFalseDuplicates(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		ctx, n := t.Context(), nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		original := n.DeclareStream("original", amqp091.Table{})
		if err := errors.Join(original.StoreOffset(ctx, "reader", 1), appendChunks(ctx, original, 1, 1, 1)); err != nil {
			t.Fatal(err)
		}
		_, savedParts := backUpStreams(n)
		restored := n.DeclareStream("restored", amqp091.Table{})
		if _, _, err := n.Broker.RestoreStream(ctx, n.Broker.View().Queue("/", "restored"), 1, savedParts["original"][:3]); err != nil {
			t.Fatal(err)
		}
		if err := restored.Append(ctx, "p", []mq.StreamEntry{{ID: 3, Entry: chunk.AppendEntry(nil, []byte("m"))}}, nil, 0); err != nil {
			t.Fatal(err)
		}
		if stats, err := restored.Stats(ctx); err != nil || stats.Next != 3 {
			t.Errorf("the stream has %d messages (%v), want the 2 restored ones and the published one", stats.Next, err)
		}
	})
}

// The operator must delete a conflicting stream and restore it again. If the link were restored first, it
// would move messages into that stream, and the next restore would fail too.
func TestLinksRestoredOnlyAfterStreams(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		ctx, source, target := t.Context(), nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady(), nodetest.Start(t, nodetest.SingleNodeConfig(t, "other")).AwaitReady()
		for _, n := range []*nodetest.Node{source, target} {
			if err := appendChunks(ctx, n.DeclareStream("s", amqp091.Table{}), 1); err != nil {
				t.Fatal(err)
			}
			nodetest.Declare(t, n.Channel(), "in")
		}
		const shovel = `{"src-uri":"amqp://","src-queue":"in","dest-uri":"amqp://","dest-queue":"s"}`
		if out, err := source.RunCtl("set_parameter", nil, "shovel", "feed", shovel); err != nil {
			t.Fatal(out, err)
		}
		file, _ := backUpStreams(source)
		nodetest.Publish(t, target.Channel(), "in", "m")
		links := map[string]string{"links": "true"}
		if out, err := target.RunCtl("restore", links, file); err == nil || target.Broker.View().Parameter("/", "shovel", "feed") != nil {
			t.Fatalf("restore = %s, %v; want an error and no shovel while the stream conflicts", out, err)
		}
		if _, err := target.Channel().QueueDelete("s", false, false, false); err != nil {
			t.Fatal(err)
		}
		if out, err := target.RunCtl("restore", links, file); err != nil {
			t.Fatal(out, err)
		}
		s := target.DeclareStream("s", amqp091.Table{})
		nodetest.Await(t, "the stream to have the restored message and the shovel's message", func() bool { stats, _ := s.Stats(ctx); return stats.Next == 2 })
	})
}
