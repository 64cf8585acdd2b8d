package scenarios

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
	simulateOnce(t, 1, func(f *onceFixture) {
		first := f.startWarmPump(1)
		first.destination.dropReads.Store(true)
		first.source.holdWrites()
		f.publishAndAwait(prefetch)
		first.stop()

		f.startPump(1)
		f.publishAndAwait(manyWindows)
		first.source.Conn.Close() // closing the connection makes the source redeliver its messages
		f.checkExactlyOnce()
	})
}

func TestLatePublishesOfEarlierRunRejected(t *testing.T) {
	for _, epoch := range []uint64{1, 2} {
		t.Run(fmt.Sprint("next epoch ", epoch), func(t *testing.T) {
			simulateOnce(t, 1, func(f *onceFixture) {
				first := f.startWarmPump(1)
				first.destination.holdWrites()
				f.publish(prefetch)
				f.src.AwaitReady("in", 0)
				first.stop()

				f.startPump(epoch)
				f.publishAndAwait(manyWindows)
				first.destination.deliverHeld(f.t)
				<-time.After(time.Second) // a rejected publish has no observable effect to wait for
				f.checkExactlyOnce()
			})
		})
	}
}

func TestStaleHostLosesNothing(t *testing.T) {
	simulateOnce(t, 1, func(f *onceFixture) {
		f.startWarmPump(2)
		staleRun := f.startPump(1)
		f.publish(manyWindows)
		f.src.AwaitReady("in", 0)
		f.dst.AwaitReady("out", len(f.published)-prefetch)
		staleRun.stop()
		f.checkExactlyOnce()
	})
}

func TestRetriesCauseNoDuplicatesInOtherQueues(t *testing.T) {
	simulateOnce(t, 1, func(f *onceFixture) {
		f.dst.DeclareQueue("small", amqp091.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
		f.dst.Bind("small", "", "amq.fanout")
		f.dst.Bind("out", "", "amq.fanout")
		f.startPumpWith(1, pump.Config{Transform: func(m *pump.Message) bool {
			m.Content = format.WithAddress(m.Content, "amq.fanout", "")
			return true
		}})
		f.publish(6 * prefetch)
		var small []string
		for len(small) < len(f.published) {
			small = append(small, linktest.Bodies(f.dst.Drain("small", 1))...)
		}
		slices.Sort(small)
		if !slices.Equal(small, f.published) {
			t.Errorf("the length-limited queue received %v, want each message once", small)
		}
		f.checkExactlyOnce()
	})
}

// An isolated leader still delivers for a moment, although it cannot commit the acknowledgements.
func TestExactlyOnceWhenSourceLosesAcks(t *testing.T) {
	linktest.Run(t, []int{3, 1}, func(t *testing.T, c []*linktest.Cluster) {
		f := newOnceFixture(t, c)
		f.publish(manyWindows)
		for leader := f.src.NodeNamed(fetchQueueInfo(f.src, "in").Node); f.src.Node(f.src.Via) != leader; {
			f.src.Via++
		}
		isolated := make(chan struct{})
		first := f.startPumpWith(1, pump.Config{ToQueue: "out", Transform: func(*pump.Message) bool {
			<-isolated
			return true
		}})
		f.src.AwaitReady("in", manyWindows-prefetch)
		time.AfterFunc(time.Millisecond, func() { close(isolated) })
		time.AfterFunc(time.Second, func() { f.src.Kill(f.src.Node(f.src.Via))() })
		f.src.Inject(fault.Fault{Kind: fault.Isolate, Node: f.src.Via, Lasts: 5 * time.Second})
		first.stop()
		check(t, f.src.Heal())

		f.startPump(2)
		f.checkExactlyOnce()
	})
}

// After a consumer timeout and a delayed retry, a message could be redelivered when the destination has
// already forgotten its key.
func TestConsumerTimeoutCausesNoDuplicates(t *testing.T) {
	simulateOnce(t, 1, func(f *onceFixture) {
		f.src.Do("PUT", "/api/policies/%2F/p", linktest.Object{"pattern": "^in$", "definition": linktest.Object{
			"consumer-timeout": 1000, "delayed-retry-type": "all", "delayed-retry-min": 10000,
		}}, nil)
		unblock := make(chan struct{})
		time.AfterFunc(3*time.Second, func() { close(unblock) })
		f.publish(manyWindows)
		f.startPumpWith(1, pump.Config{ToQueue: "out", Transform: func(*pump.Message) bool {
			<-unblock
			return true
		}})
		f.checkExactlyOnce()
	})
}

// The new host receives the message as a first delivery, so the destination does not look for it among a
// former host's keys.
func TestStaleHostDoesNotDuplicateSuccessorMessage(t *testing.T) {
	simulateOnce(t, 1, func(f *onceFixture) {
		staleRun := f.startWarmPump(1)
		successor := f.startPump(2)
		<-time.After(time.Second)
		successor.destination.holdWrites()
		f.publish(2) // one for each host
		f.dst.AwaitReady("out", len(f.published)-1)
		successor.source.Conn.Close()
		<-time.After(time.Second)
		successor.destination.deliverHeld(f.t)
		<-time.After(time.Second)
		staleRun.stop()
		f.startPump(2)
		f.checkExactlyOnce()
	})
}
