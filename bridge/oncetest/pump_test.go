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
		first := r.startWarm(1)
		first.destination.dropReads.Store(true)
		first.source.hold()
		r.forward(prefetch)
		first.stop()

		r.start(1)
		r.forward(manyWindows)
		first.source.Conn.Close() // only now does the source redeliver them
		r.checkExactlyOnce()
	})
}

func TestLatePublishesOfEarlierRunRejected(t *testing.T) {
	for _, epoch := range []uint64{1, 2} {
		t.Run(fmt.Sprint("next epoch ", epoch), func(t *testing.T) {
			withFixture(t, 1, func(r *fixture) {
				first := r.startWarm(1)
				first.destination.hold()
				r.publish(prefetch)
				r.src.AwaitReady("in", 0)
				first.stop()

				r.start(epoch)
				r.forward(manyWindows)
				first.destination.deliverHeld(r.t)
				<-time.After(time.Second) // a refusal has no effect to wait for
				r.checkExactlyOnce()
			})
		})
	}
}

func TestStaleHostLosesNothing(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		r.startWarm(2)
		former := r.start(1)
		r.publish(manyWindows)
		r.src.AwaitReady("in", 0)
		r.dst.AwaitReady("out", len(r.published)-prefetch)
		former.stop()
		r.checkExactlyOnce()
	})
}

func TestRetriesCauseNoDuplicatesInOtherQueues(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		r.dst.DeclareQueue("small", amqp091.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
		r.dst.Bind("small", "", "amq.fanout")
		r.dst.Bind("out", "", "amq.fanout")
		r.startWith(1, pump.Config{Transform: func(m *pump.Message) bool {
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
		first := r.startWith(1, pump.Config{ToQueue: "out", Transform: func(*pump.Message) bool {
			<-isolated
			return true
		}})
		r.src.AwaitReady("in", manyWindows-prefetch)
		time.AfterFunc(time.Millisecond, func() { close(isolated) })
		time.AfterFunc(time.Second, func() { r.src.Kill(r.src.Node(r.src.Via))() })
		r.src.Inject(fault.Fault{Kind: fault.Isolate, Node: r.src.Via, Lasts: 5 * time.Second})
		first.stop()
		check(t, r.src.Heal())

		r.start(2)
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
		slow := make(chan struct{})
		time.AfterFunc(3*time.Second, func() { close(slow) })
		r.publish(manyWindows)
		r.startWith(1, pump.Config{ToQueue: "out", Transform: func(*pump.Message) bool {
			<-slow
			return true
		}})
		r.checkExactlyOnce()
	})
}

// The new host receives the message as a first delivery, so the destination does not look for it among a
// former host's keys.
func TestStaleHostDoesNotDuplicateSuccessorMessage(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		former := r.startWarm(1)
		successor := r.start(2)
		<-time.After(time.Second)
		successor.destination.hold()
		r.publish(2) // one for each host
		r.dst.AwaitReady("out", len(r.published)-1)
		successor.source.Conn.Close()
		<-time.After(time.Second)
		successor.destination.deliverHeld(r.t)
		<-time.After(time.Second)
		former.stop()
		r.start(2)
		r.checkExactlyOnce()
	})
}
