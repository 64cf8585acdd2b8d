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
func withStream(t *testing.T, test func(r *fixture, first *pumpRun)) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", streamType)
		c[1].DeclareQueue("out", nil)
		r := &fixture{t: t, src: c[0], dst: c[1], level: meta.LevelNewest}
		first := r.startPump(1)
		waitUntilIdle()
		r.publishAndAwait(2 * prefetch)
		waitUntilIdle()
		test(r, first)
	})
}

// waitUntilIdle waits for the clusters to finish their work. There is no condition to wait for, because the length of
// a stream does not show a reader's progress.
func waitUntilIdle() { <-time.After(time.Second) }

// checkStreamedOnce checks that the destination has each message of the source stream once.
func (r *fixture) checkStreamedOnce() {
	r.t.Helper()
	r.publishAndAwait(1)
	waitUntilIdle()
	if got := linktest.Bodies(r.dst.Drain("out", 0)); !slices.Equal(got, r.published) {
		r.t.Errorf("%d messages arrived, want %d: %v", len(got), len(r.published), got)
	}
}

func TestStreamInDoubtMessagesArriveOnce(t *testing.T) {
	withStream(t, func(r *fixture, first *pumpRun) {
		first.destination.dropReads.Store(true)
		r.publishAndAwait(prefetch)
		first.stop()
		r.startPump(1)
		r.checkStreamedOnce()
	})
}

// Unlike a queue, a stream gives each message to both hosts.
func TestStreamExactlyOnceWithStaleHost(t *testing.T) {
	withStream(t, func(r *fixture, _ *pumpRun) {
		second := r.startPump(2)
		waitUntilIdle()
		second.destination.holdWrites()
		r.publishAndAwait(prefetch)
		second.destination.releaseWrites(t)
		r.checkStreamedOnce()
	})
}

func TestLateAckDoesNotRewindStream(t *testing.T) {
	withStream(t, func(r *fixture, first *pumpRun) {
		first.source.holdWrites()
		r.publishAndAwait(prefetch)
		first.stop()

		second := r.startPump(1)
		r.publishAndAwait(manyWindows)
		waitUntilIdle()
		second.stop()
		first.source.deliverHeld(t)
		waitUntilIdle()
		r.startPump(1)
		r.checkStreamedOnce()
	})
}

func TestInDoubtMessagesEnterStreamOnce(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", nil)
		c[1].DeclareQueue("out", streamType)
		r := &fixture{t: t, src: c[0], dst: c[1], level: meta.LevelNewest}
		first := r.startWarmPump(1)
		first.destination.dropReads.Store(true)
		r.publishAndAwait(prefetch)
		first.stop()
		r.dst.Kill(r.dst.Node(0))()
		check(t, r.dst.Heal())
		r.startPump(1)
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
		first := r.startPump(1)
		waitUntilIdle()
		first.destination.holdWrites()
		r.publish(manyWindows)
		waitUntilIdle()
		restarts := []func(){r.src.Kill(r.src.Node(1)), r.src.Kill(r.src.Node(2))}
		first.destination.releaseWrites(t)
		waitUntilIdle()
		restarts = append(restarts, r.src.Kill(r.src.Node(0)))
		first.stop()
		for _, restart := range restarts {
			restart()
		}
		check(t, r.src.Heal())
		r.startPump(1)
		r.checkStreamedOnce()
	})
}
