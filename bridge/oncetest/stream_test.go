package oncetest

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/test/sim/linktest"
)

var streamType = amqp091.Table{"x-queue-type": "stream"}

// withStream is like withFixture, but "in" is a stream. It starts the first run.
func withStream(t *testing.T, test func(r *fixture, first *run)) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", streamType)
		c[1].DeclareQueue("out", nil)
		r := &fixture{t: t, src: c[0], dst: c[1], level: meta.LevelNewest}
		first := r.start(1)
		idle()
		r.forward(2 * prefetch)
		idle()
		test(r, first)
	})
}

// idle waits for the clusters to finish their work. There is no condition to wait for, because the length of
// a stream does not show a reader's progress.
func idle() { <-time.After(time.Second) }

// checkStreamedOnce is checkExactlyOnce for a stream.
func (r *fixture) checkStreamedOnce() {
	r.t.Helper()
	r.forward(1)
	idle()
	if got := linktest.Bodies(r.dst.Drain("out", 0)); !slices.Equal(got, r.published) {
		r.t.Errorf("%d messages arrived, want %d: %v", len(got), len(r.published), got)
	}
}

func TestStreamInDoubtMessagesArriveOnce(t *testing.T) {
	withStream(t, func(r *fixture, first *run) {
		first.destination.dropReads.Store(true)
		r.forward(prefetch)
		first.stop()
		r.start(1)
		r.checkStreamedOnce()
	})
}

// Unlike a queue, a stream gives each message to both hosts.
func TestStreamExactlyOnceWithStaleHost(t *testing.T) {
	withStream(t, func(r *fixture, _ *run) {
		second := r.start(2)
		idle()
		second.destination.hold()
		r.forward(prefetch)
		second.destination.release(t)
		r.checkStreamedOnce()
	})
}

func TestLateAckDoesNotRewindStream(t *testing.T) {
	withStream(t, func(r *fixture, first *run) {
		first.source.hold()
		r.forward(prefetch)
		first.stop()

		second := r.start(1)
		r.forward(manyWindows)
		idle()
		second.stop()
		first.source.deliverHeld(t)
		idle()
		r.start(1)
		r.checkStreamedOnce()
	})
}

func TestInDoubtMessagesEnterStreamOnce(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", nil)
		c[1].DeclareQueue("out", streamType)
		r := &fixture{t: t, src: c[0], dst: c[1], level: meta.LevelNewest}
		first := r.startWarm(1)
		first.destination.dropReads.Store(true)
		r.forward(prefetch)
		first.stop()
		r.dst.Kill(r.dst.Node(0))()
		check(t, r.dst.Heal())
		r.start(1)
		r.awaitSettled()
		r.dst.AwaitReady("out", len(r.published))
	})
}

// A replica serves its messages without a majority, but cannot store the offset.
func TestStreamExactlyOnceWhenOffsetNotStored(t *testing.T) {
	linktest.Run(t, []int{3, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", streamType)
		c[1].DeclareQueue("out", nil)
		r := &fixture{t: t, src: c[0], dst: c[1], level: meta.LevelNewest}
		first := r.start(1)
		idle()
		first.destination.hold()
		r.publish(manyWindows)
		idle()
		restarts := []func(){r.src.Kill(r.src.Node(1)), r.src.Kill(r.src.Node(2))}
		first.destination.release(t)
		idle()
		restarts = append(restarts, r.src.Kill(r.src.Node(0)))
		first.stop()
		for _, restart := range restarts {
			restart()
		}
		check(t, r.src.Heal())
		r.start(1)
		r.checkStreamedOnce()
	})
}
