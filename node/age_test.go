package node

import (
	"encoding/json"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"
)

// queueAge is the age of a queue's oldest message, as the HTTP API and ctl report it.
type queueAge struct {
	Name       string
	Seconds    *int64 `json:"oldest_message_age"`
	LowerBound bool   `json:"oldest_message_age_lower_bound"`
}

// matches compares whole hours, so the test's own run time does not matter.
func (a queueAge) matches(hours int64, lowerBound bool) bool {
	return a.Seconds != nil && *a.Seconds/3600 == hours && a.LowerBound == lowerBound
}

func (r *testNode) awaitAge(what string, hours int64, lowerBound bool) {
	r.t.Helper()
	await(r.t, what, func() bool {
		var queues []queueAge
		r.getJSON("/api/queues?sort=oldest_message_age&sort_reverse=true", &queues)
		return queues[0].Name == "q" && queues[0].matches(hours, lowerBound)
	})
}

func TestOldestMessageAgeIsExactOrLowerBound(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		var offset atomic.Int64
		configure := func(c Config) Config {
			c.Groups, c.MoveReplicasAfter = 2, 0
			c.Tuning.ClockOffset = func() time.Duration { return time.Duration(offset.Load()) }
			return c
		}
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		nodes := []*testNode{one, start(t, configure(joinConfig(t, "two", one))), start(t, configure(joinConfig(t, "three", one)))}
		await(t, "three voters", func() bool {
			return len(voters(t, nodes, 0)) == 3 && len(voters(t, nodes, 1)) == 3 && len(voters(t, nodes, 2)) == 3
		})
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ch := one.channel()
		_, err := ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-max-priority": 5})
		must(err)
		declare(t, ch, "empty")
		for priority := range uint8(3) { // the messages end up 3, 2 and 1 hours old
			d, err := ch.PublishWithDeferredConfirm("", "q", true, false, amqp091.Publishing{Priority: priority, Timestamp: time.Unix(1, 0)})
			must(err)
			d.Wait()
			offset.Add(int64(time.Hour + time.Second))
		}
		one.awaitAge("the age of the message with the lowest priority", 3, false)

		var oldest amqp091.Delivery
		for range 3 {
			oldest, _, err = ch.Get("q", false)
			must(err)
		}
		one.awaitAge("the age of an unacknowledged message", 3, false)
		must(oldest.Ack(false))
		must(ch.Close())
		one.awaitAge("the age of a requeued message", 2, false)

		await(t, "the move to finish", func() bool {
			_, err := one.runCtl("move_queue", nil, "q")
			return err == nil
		})
		offset.Add(int64(time.Hour + time.Second))
		one.awaitAge("a lower bound after a move", 1, true)
		await(t, "list_queues to report the same age", func() bool {
			var rows []json.RawMessage // the empty queue has strings in these columns
			var q queueAge
			out, err := one.runCtl("list_queues", map[string]string{"formatter": "json"}, "name", "oldest_message_age", "oldest_message_age_lower_bound")
			must(err)
			must(json.Unmarshal([]byte(out), &rows))
			return json.Unmarshal(rows[1], &q) == nil && q.matches(1, true)
		})

		ch = one.channel()
		_, err = ch.QueuePurge("q", false)
		must(err)
		publish(t, ch, "q", "m")
		offset.Add(int64(2*time.Hour + time.Second))
		leaderIndex := -1
		await(t, "a leader", func() bool {
			leader := one.source.API.Queues.Leader(one.broker.View().Queue("/", "q"))
			leaderIndex = slices.IndexFunc(nodes, func(n *testNode) bool { return n.cluster.ID() == string(leader) })
			return leaderIndex >= 0
		})
		nodes[leaderIndex].stop()
		nodes[(leaderIndex+1)%3].awaitAge("the exact age after a failover", 2, false)
	})
}
