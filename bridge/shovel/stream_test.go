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
