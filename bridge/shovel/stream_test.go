package shovel_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/management/backup"
	"warren/management/definitions"
	"warren/test/sim/linktest"
)

func TestShovelResumesAStreamWhereItStopped(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		from, to := c[0], c[1]
		from.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream"})
		to.DeclareQueue("q", nil)
		start := func(offset string) {
			to.SetParameter("shovel", "m", linktest.Object{
				"src-uri": from.URIs(), "src-queue": "s", "src-consumer-args": linktest.Object{"x-stream-offset": offset},
				"dest-uri": "amqp://", "dest-queue": "q",
			})
			to.AwaitShovel("m", "running")
		}
		want := func(bodies ...string) {
			t.Helper()
			if got := linktest.Bodies(to.Drain("q", len(bodies))); !slices.Equal(got, bodies) {
				t.Fatalf("got %q, want %q", got, bodies)
			}
		}
		from.Publish("", "s", "old")
		start("next")
		from.Publish("", "s", "a")
		want("a")

		to.ClearParameter("shovel", "m")
		to.Await("the shovel to stop", func() bool { return len(to.Shovels()) == 0 })
		from.Publish("", "s", "b")
		start("next")
		want("b")

		start("first") // the destination must not take the replay for duplicates
		want("old", "a", "b")
	})
}

func TestRestoredShovelResumesAStream(t *testing.T) {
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
		expect(t, restored.Drain("out", 1), "backlog")
	})
}

func TestAStreamThatCollectsAnExchangeIsReadFromItsStart(t *testing.T) {
	onNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.Do(http.MethodPut, "/api/vhosts/%2F", object{"default_queue_type": "stream"}, nil)
		collect(c)
		c.DeclareQueue("out", amqp091.Table{"x-queue-type": "classic"})
		c.Publish("amq.fanout", "", "backlog")
		c.SetParameter("shovel", "s", local(object{"src-exchange": "amq.fanout", "dest-queue": "out"}))
		expect(t, c.Drain("out", 1), "backlog")
	})
}

func TestAnEditForwardsOnlyTheUnreadMessagesOfAStreamThatCollectsAnExchange(t *testing.T) {
	for name, args := range map[string]object{"default": {}, "first": {"x-stream-offset": "first"}} {
		t.Run(name, func(t *testing.T) {
			onNode(t, func(t *testing.T, c *linktest.Cluster) {
				collecting := func(destination string) {
					c.SetParameter("shovel", "s", object{
						"src-uri": "amqp://", "src-exchange": "amq.fanout", "src-queue-args": object{"x-queue-type": "stream"},
						"src-consumer-args": args, "dest-uri": destination, "dest-queue": "out",
					})
				}
				collecting("amqp://")
				c.AwaitShovel("s", "running")
				c.Publish("amq.fanout", "", "read")
				expect(t, c.Drain("out", 1), "read")
				collecting("amqp:///missing")
				awaitReason(c, "cannot connect to the destination")
				c.Publish("amq.fanout", "", "unread")

				c.DeclareQueue("in", nil)
				c.Publish("", "in", "new")
				c.SetParameter("shovel", "s", local(object{"src-queue": "in", "dest-queue": "out"}))
				c.AwaitReady("in", 0)
				expect(t, c.Drain("out", 2), "unread", "new")
			})
		})
	}
}

func TestQueueLengthCountsTheUnreadMessagesOfAStream(t *testing.T) {
	onNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		for _, body := range []string{"a", "b"} {
			c.Publish("", "in", body)
			c.SetParameter("shovel", "s", local(object{
				"src-queue": "in", "src-consumer-args": object{"x-stream-offset": "first"}, "dest-queue": "out", "src-delete-after": "queue-length",
			}))
			awaitDeletion(c)
			expect(t, c.Drain("out", 1), body)
		}
	})
}
