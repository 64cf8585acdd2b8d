package scenarios

import (
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/network"
)

const roundTrip = 20 * time.Millisecond

// checkRoundTrips fails if the median time of an operation exceeds a number of round trips through any node.
// Computing takes no simulated time.
func checkRoundTrips(t *testing.T, roundTrips float64, measure func(*testing.T, *amqp.Channel) []time.Duration) {
	simulate(t, 3, func(f *fixture) {
		t, c := f.t, f.Cluster
		c.DeclareQueue("q", nil)
		defer c.Impair(c.Cluster, network.Impairment{Latency: roundTrip / 2})()
		for c.Via = range c.Size() {
			c.With(func(ch *amqp.Channel) error {
				times := measure(t, ch)
				slices.Sort(times)
				if got := float64(times[len(times)/2]) / float64(roundTrip); got > roundTrips {
					t.Errorf("through node %d: %.2f round trips, want at most %.2f", c.Via+1, got, roundTrips)
				}
				return nil
			})
		}
	})
}

// A confirm takes two round trips: one from the client's node to the leader, and one from the leader to its
// followers.
func TestConfirmRoundTrips(t *testing.T) {
	checkRoundTrips(t, 2.5, func(t *testing.T, ch *amqp.Channel) (times []time.Duration) {
		check(t, ch.Confirm(false))
		for range 51 {
			start := time.Now()
			confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{})
			check(t, err)
			confirm.Wait()
			times = append(times, time.Since(start))
		}
		return times
	})
}

// Each of the subscriber's three metadata changes is sent to the leader, committed, and then applied on all
// nodes. Without the lease on the View, each change would take two more round trips.
func TestSubscriberLifecycleRoundTrips(t *testing.T) {
	checkRoundTrips(t, 11, func(t *testing.T, ch *amqp.Channel) (times []time.Duration) {
		for range 15 {
			start := time.Now()
			q, err := ch.QueueDeclare("", false, false, true, false, nil)
			check(t, err)
			check(t, ch.QueueBind(q.Name, "key", "amq.topic", false, nil))
			_, err = ch.QueueDelete(q.Name, false, false, false)
			check(t, err)
			times = append(times, time.Since(start))
		}
		return times
	})
}
