package oncetest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/bridge/pump"
	"warren/mq/format"
	"warren/test/harness/fault"
	"warren/test/sim/linktest"
)

// manyWindows is enough messages to fill the destination's deduplication window several times.
const manyWindows = 20 * prefetch

func TestMessagesHeldByDeadConnectionArriveOnce(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		first := r.startWarmPump(1)
		first.destination.dropReads.Store(true)
		first.source.holdWrites()
		r.publishAndAwait(prefetch)
		first.stop()

		r.startPump(1)
		r.publishAndAwait(manyWindows)
		first.source.Conn.Close() // only now does the source redeliver them
		r.checkExactlyOnce()
	})
}

func TestLatePublishesOfEarlierRunRejected(t *testing.T) {
	for _, epoch := range []uint64{1, 2} {
		t.Run(fmt.Sprint("next epoch ", epoch), func(t *testing.T) {
			withFixture(t, 1, func(r *fixture) {
				first := r.startWarmPump(1)
				first.destination.holdWrites()
				r.publish(prefetch)
				r.src.AwaitReady("in", 0)
				first.stop()

				r.startPump(epoch)
				r.publishAndAwait(manyWindows)
				first.destination.deliverHeld(r.t)
				<-time.After(time.Second) // a refusal has no effect to wait for
				r.checkExactlyOnce()
			})
		})
	}
}

func TestStaleHostLosesNothing(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		r.startWarmPump(2)
		staleRun := r.startPump(1)
		r.publish(manyWindows)
		r.src.AwaitReady("in", 0)
		r.dst.AwaitReady("out", len(r.published)-prefetch)
		staleRun.stop()
		r.checkExactlyOnce()
	})
}

func TestRetriesCauseNoDuplicatesInOtherQueues(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		r.dst.DeclareQueue("small", amqp091.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
		r.dst.Bind("small", "", "amq.fanout")
		r.dst.Bind("out", "", "amq.fanout")
		r.startPumpWith(1, pump.Config{Transform: func(m *pump.Message) bool {
			m.Content = format.WithAddress(m.Content, "amq.fanout", "")
			return true
		}})
		r.publish(6 * prefetch)
		var small []string
		for len(small) < len(r.published) {
			small = append(small, linktest.Bodies(r.dst.Drain("small", 1))...)
		}
		slices.Sort(small)
		if !slices.Equal(small, r.published) {
			t.Errorf("the small queue had %v", small)
		}
		r.checkExactlyOnce()
	})
}

// An isolated leader still delivers for a moment, although it cannot commit the acknowledgements.
func TestExactlyOnceWhenSourceLosesAcks(t *testing.T) {
	linktest.Run(t, []int{3, 1}, func(t *testing.T, c []*linktest.Cluster) {
		r := newFixture(t, c)
		r.publish(manyWindows)
		for leader := r.src.NodeNamed(fetchQueueInfo(r.src, "in").Node); r.src.Node(r.src.Via) != leader; {
			r.src.Via++
		}
		isolated := make(chan struct{})
		first := r.startPumpWith(1, pump.Config{ToQueue: "out", Transform: func(*pump.Message) bool {
			<-isolated
			return true
		}})
		r.src.AwaitReady("in", manyWindows-prefetch)
		time.AfterFunc(time.Millisecond, func() { close(isolated) })
		time.AfterFunc(time.Second, func() { r.src.Kill(r.src.Node(r.src.Via))() })
		r.src.Inject(fault.Fault{Kind: fault.Isolate, Node: r.src.Via, Lasts: 5 * time.Second})
		first.stop()
		check(t, r.src.Heal())

		r.startPump(2)
		r.checkExactlyOnce()
	})
}

// After a consumer timeout and a delayed retry, a message could be redelivered when the destination has
// already forgotten its key.
func TestConsumerTimeoutCausesNoDuplicates(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		r.src.Do("PUT", "/api/policies/%2F/p", linktest.Object{"pattern": "^in$", "definition": linktest.Object{
			"consumer-timeout": 1000, "delayed-retry-type": "all", "delayed-retry-min": 10000,
		}}, nil)
		unblock := make(chan struct{})
		time.AfterFunc(3*time.Second, func() { close(unblock) })
		r.publish(manyWindows)
		r.startPumpWith(1, pump.Config{ToQueue: "out", Transform: func(*pump.Message) bool {
			<-unblock
			return true
		}})
		r.checkExactlyOnce()
	})
}

// The new host receives the message as a first delivery, so the destination does not look for it among a
// former host's keys.
func TestStaleHostDoesNotDuplicateSuccessorMessage(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		staleRun := r.startWarmPump(1)
		successor := r.startPump(2)
		<-time.After(time.Second)
		successor.destination.holdWrites()
		r.publish(2) // one for each host
		r.dst.AwaitReady("out", len(r.published)-1)
		successor.source.Conn.Close()
		<-time.After(time.Second)
		successor.destination.deliverHeld(r.t)
		<-time.After(time.Second)
		staleRun.stop()
		r.startPump(2)
		r.checkExactlyOnce()
	})
}
