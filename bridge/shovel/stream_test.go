package shovel_test

import (
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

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
