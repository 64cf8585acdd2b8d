package shovel_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/client"
	"warren/bridge/uri"
	"warren/frontend/stream/wire"
	"warren/management/api"
	"warren/management/backup"
	"warren/management/definitions"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/chunk"
	"warren/mq/chunk/convert"
	"warren/mq/format"
	"warren/node/settings"
	"warren/test/sim/linktest"
)

func TestStreamSourceResumesAtOffset(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		from, to := c[0], c[1]
		from.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream"})
		to.DeclareQueue("q", nil)
		startShovel := func(offset string) {
			to.SetParameter("shovel", "m", linktest.Object{
				"src-uri": from.URIs(), "src-queue": "s", "src-consumer-args": linktest.Object{"x-stream-offset": offset},
				"dest-uri": "amqp://", "dest-queue": "q",
			})
			to.AwaitShovel("m", "running")
		}
		wantBodies := func(bodies ...string) {
			t.Helper()
			if got := linktest.Bodies(to.Drain("q", len(bodies))); !slices.Equal(got, bodies) {
				t.Fatalf("got %q, want %q", got, bodies)
			}
		}
		from.Publish("", "s", "old")
		startShovel("next")
		from.Publish("", "s", "a")
		wantBodies("a")

		to.ClearParameter("shovel", "m")
		to.Await("the shovel to stop", func() bool { return len(to.Shovels()) == 0 })
		from.Publish("", "s", "b")
		startShovel("next")
		wantBodies("b")

		startShovel("first") // the destination must not treat the replay as duplicates
		wantBodies("old", "a", "b")
	})
}

func TestRestoredShovelResumesStream(t *testing.T) {
	linktest.Run(t, []int{1, 1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		original, source, restored := c[0], c[1], c[2]
		source.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		original.SetParameter("shovel", "s", object{"src-uri": source.URIs(), "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"})
		original.AwaitShovel("s", "running")
		_, file := original.Request(http.MethodPost, api.BackupPath+"?rate=0", nil)
		original.Cut(source)
		source.Publish("", "in", "backlog")

		contents, err := backup.Check(bytes.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		links, _, err := definitions.OnlyLinks(contents.Definitions, nil)
		if err != nil {
			t.Fatal(err)
		}
		restored.Do(http.MethodPost, "/api/definitions", json.RawMessage(links), nil)
		expectBodies(t, restored.Drain("out", 1), "backlog")
	})
}

func TestStreamBufferReadFromStart(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.Do(http.MethodPut, "/api/vhosts/%2F", object{"default_queue_type": "stream"}, nil)
		startBufferingShovel(c)
		c.DeclareQueue("out", amqp091.Table{"x-queue-type": "classic"})
		c.Publish("amq.fanout", "", "backlog")
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-queue": "out"}))
		expectBodies(t, c.Drain("out", 1), "backlog")
	})
}

func TestEditForwardsOnlyUnreadOfStreamBuffer(t *testing.T) {
	for name, args := range map[string]object{"default": {}, "first": {"x-stream-offset": "first"}} {
		t.Run(name, func(t *testing.T) {
			withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
				setShovel := func(destination string) {
					c.SetParameter("shovel", "s", object{
						"src-uri": "amqp://", "src-exchange": "amq.fanout", "src-queue-args": object{"x-queue-type": "stream"},
						"src-consumer-args": args, "dest-uri": destination, "dest-queue": "out",
					})
				}
				setShovel("amqp://")
				c.AwaitShovel("s", "running")
				c.Publish("amq.fanout", "", "read")
				expectBodies(t, c.Drain("out", 1), "read")
				setShovel("amqp:///missing")
				awaitTerminationReason(c, "cannot connect to the destination")
				c.Publish("amq.fanout", "", "unread")

				c.DeclareQueue("in", nil)
				c.Publish("", "in", "new")
				c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
				c.AwaitReady("in", 0)
				expectBodies(t, c.Drain("out", 2), "unread", "new")
			})
		})
	}
}

func TestQueueLengthCountsUnreadStreamMessages(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		for _, body := range []string{"a", "b"} {
			c.Publish("", "in", body)
			c.SetParameter("shovel", "s", localShovel(object{
				"src-queue": "in", "src-consumer-args": object{"x-stream-offset": "first"}, "dest-queue": "out", "src-delete-after": "queue-length",
			}))
			awaitShovelDeleted(c)
			expectBodies(t, c.Drain("out", 1), body)
		}
	})
}

func TestReplacementStreamReadFromStart(t *testing.T) {
	for _, oldType := range []string{"stream", "classic"} {
		t.Run(oldType, func(t *testing.T) {
			withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
				c.DeclareQueue("in", amqp091.Table{"x-queue-type": oldType})
				c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "src-predeclared": true, "dest-queue": "out"}))
				c.AwaitShovel("s", "running")
				c.Do(http.MethodDelete, "/api/queues/%2F/in", nil, nil)
				c.AwaitShovel("s", "terminated")
				c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
				c.Publish("", "in", "early")
				c.AwaitShovel("s", "running")
				c.Publish("", "in", "late")
				expectBodies(t, c.Drain("out", 2), "early", "late")

				c.DeclareQueue("other", amqp091.Table{"x-queue-type": "stream"})
				c.Publish("", "other", "history")
				c.SetParameter("shovel", "s", localShovel(object{"src-queue": "other", "dest-queue": "out"}))
				c.Await("the edit to take effect", func() bool { return c.AwaitShovel("s", "running")["src_queue"] == "other" })
				c.Publish("", "other", "new")
				expectBodies(t, c.Drain("out", 1), "new")
			})
		})
	}
}

func TestRetiredStreamForwardsLateMessages(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.Do(http.MethodPut, "/api/vhosts/%2F", object{"default_queue_type": "stream"}, nil)
		oldBuffer := startBufferingShovel(c)
		c.DeclareQueue("out", amqp091.Table{"x-queue-type": "classic"})
		c.Publish("amq.fanout", "", "backlog")
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
		expectBodies(t, c.Drain("out", 1), "backlog")
		c.Publish("", oldBuffer, "late") // as if it had been routed before the unbinding
		expectBodies(t, c.Drain("out", 1), "late")
	})
}

// publishCompressed appends a sub-batch with one message to the stream "in".
func publishCompressed(t *testing.T, c *linktest.Cluster, body string) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	be := binary.BigEndian
	plain := chunk.AppendEntry(nil, append(be.AppendUint32([]byte("\x00\x53\x75\xb0"), uint32(len(body))), body...))
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	w.Write(plain)
	check(w.Close())
	entry := append(be.AppendUint32(be.AppendUint32([]byte{0x90, 0, 1}, uint32(len(plain))), uint32(compressed.Len())), compressed.Bytes()...)

	conn, err := c.Dial(t.Context(), c.Node(0), 5552)
	check(err)
	defer conn.Close()
	publisher, err := wire.Connect(conn, "guest", "guest", "/")
	check(err)
	_, err = publisher.Call(&wire.DeclarePublisher{Stream: "in"})
	check(err)
	before := c.Ready("in")
	check(publisher.Send(&wire.Publish{Entries: []mq.StreamEntry{{ID: 1, Entry: entry}}}))
	c.AwaitReady("in", before+1)
}

func TestUnreadableStreamMessageBlocksShovel(t *testing.T) {
	var limit uint64 = 2000
	configure := func(_ int, cfg *settings.Config) {
		cfg.Stream.Listen, cfg.MaxMessageBytes = strings.Replace(cfg.AMQPListen, ":5672", ":5552", 1), limit
	}
	linktest.RunWith(t, []int{1}, configure, func(t *testing.T, clusters []*linktest.Cluster) {
		c, large := clusters[0], strings.Repeat("x", 1500)
		restartWith := func(bytes uint64) {
			limit = bytes
			c.Kill(c.Node(0))()
			if err := c.Heal(); err != nil {
				t.Fatal(err)
			}
		}
		c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		c.Publish("", "in", "before")
		publishCompressed(t, c, large)
		c.Publish("", "in", "after")
		restartWith(1000)
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "src-consumer-args": object{"x-stream-offset": "first"}, "dest-queue": "out"}))
		awaitTerminationReason(c, "offset 1")
		c.AwaitReady("out", 1)
		restartWith(2000)
		expectBodies(t, c.Drain("out", 3), "before", large, "after")
	})
}

func TestStreamStartStoredWhileDestinationDown(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		c.Publish("", "in", "history")
		c.SetParameter("shovel", "s", object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp:///missing", "dest-queue": "out"})
		awaitTerminationReason(c, "cannot connect to the destination")
		c.Publish("", "in", "meanwhile")
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
		expectBodies(t, c.Drain("out", 1), "meanwhile")
	})
}

func TestMessageWithErrorHeaderForwarded(t *testing.T) {
	for _, kind := range []string{"stream", "classic"} {
		t.Run(kind, func(t *testing.T) {
			withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
				c.DeclareQueue("in", amqp091.Table{"x-queue-type": kind})
				c.DeclareQueue("out", nil)
				publishWithOrderedHeaders(t, c, mq.Table{{Key: convert.ErrorHeader, Value: "copied"}, {Key: mq.StreamOffsetHeader, Value: int64(0)}})
				c.Publish("", "in", "after")
				c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "src-consumer-args": object{"x-stream-offset": "first"}, "dest-queue": "out"}))
				expectBodies(t, c.Drain("out", 2), "", "after")
			})
		})
	}
}

// publishWithOrderedHeaders publishes an empty message to the queue "in". Unlike amqp091, it keeps the order of the headers.
func publishWithOrderedHeaders(t *testing.T, c *linktest.Cluster, headers mq.Table) {
	conn, _, err := (&fakeHost{cluster: c}).Dial(t.Context(), localURIs())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ch, err := conn.Channel(t.Context())
	if err == nil {
		_, err = ch.Publish(t.Context(), client.Publishing{Content: format.Encode("", "in", basic.Properties{Present: basic.HasHeaders, Headers: headers}, nil)})
	}
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitReady("in", 1)
}

func localURIs() []uri.URI {
	uris, _ := uri.ParseList("amqp://")
	return uris
}
