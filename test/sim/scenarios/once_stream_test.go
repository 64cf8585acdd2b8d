package scenarios

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

var streamType = amqp091.Table{"x-queue-type": "stream"}

// withStream is like simulateOnce, but "in" is a stream. It starts the first run.
func withStream(t *testing.T, test func(f *onceFixture, first *pumpRun)) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", streamType)
		c[1].DeclareQueue("out", nil)
		f := &onceFixture{t: t, src: c[0], dst: c[1]}
		first := f.startPump(1)
		waitUntilIdle()
		f.publishAndAwait(2 * prefetch)
		waitUntilIdle()
		test(f, first)
	})
}

// waitUntilIdle waits for the clusters to finish their work. There is no condition to wait for, because the length of
// a stream does not show a reader's progress.
func waitUntilIdle() { <-time.After(time.Second) }

// checkStreamedOnce checks that the destination has each message of the source stream once.
func (f *onceFixture) checkStreamedOnce() {
	f.t.Helper()
	f.publishAndAwait(1)
	waitUntilIdle()
	if got := linktest.Bodies(f.dst.Drain("out", 0)); !slices.Equal(got, f.published) {
		f.t.Errorf("%d messages arrived, want %d: %v", len(got), len(f.published), got)
	}
}

func TestStreamInDoubtMessagesArriveOnce(t *testing.T) {
	withStream(t, func(f *onceFixture, first *pumpRun) {
		first.destination.dropReads.Store(true)
		f.publishAndAwait(prefetch)
		first.stop()
		f.startPump(1)
		f.checkStreamedOnce()
	})
}

// Unlike a queue, a stream gives each message to both hosts.
func TestStreamExactlyOnceWithStaleHost(t *testing.T) {
	withStream(t, func(f *onceFixture, _ *pumpRun) {
		second := f.startPump(2)
		waitUntilIdle()
		second.destination.holdWrites()
		f.publishAndAwait(prefetch)
		second.destination.releaseWrites(t)
		f.checkStreamedOnce()
	})
}

func TestLateAckDoesNotRewindStream(t *testing.T) {
	withStream(t, func(f *onceFixture, first *pumpRun) {
		first.source.holdWrites()
		f.publishAndAwait(prefetch)
		first.stop()

		second := f.startPump(1)
		f.publishAndAwait(manyWindows)
		waitUntilIdle()
		second.stop()
		first.source.deliverHeld(t)
		waitUntilIdle()
		f.startPump(1)
		f.checkStreamedOnce()
	})
}

func TestInDoubtMessagesEnterStreamOnce(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", nil)
		c[1].DeclareQueue("out", streamType)
		f := &onceFixture{t: t, src: c[0], dst: c[1]}
		first := f.startWarmPump(1)
		first.destination.dropReads.Store(true)
		f.publishAndAwait(prefetch)
		first.stop()
		f.dst.Kill(f.dst.Node(0))()
		check(t, f.dst.Heal())
		f.startPump(1)
		f.awaitSettled()
		f.dst.AwaitReady("out", len(f.published))
	})
}

// A replica serves its messages without a majority, but cannot store the offset.
func TestStreamExactlyOnceWhenOffsetNotStored(t *testing.T) {
	linktest.Run(t, []int{3, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("in", streamType)
		c[1].DeclareQueue("out", nil)
		f := &onceFixture{t: t, src: c[0], dst: c[1]}
		first := f.startPump(1)
		waitUntilIdle()
		first.destination.holdWrites()
		f.publish(manyWindows)
		waitUntilIdle()
		restarts := []func(){f.src.Kill(f.src.Node(1)), f.src.Kill(f.src.Node(2))}
		first.destination.releaseWrites(t)
		waitUntilIdle()
		restarts = append(restarts, f.src.Kill(f.src.Node(0)))
		first.stop()
		for _, restart := range restarts {
			restart()
		}
		check(t, f.src.Heal())
		f.startPump(1)
		f.checkStreamedOnce()
	})
}
