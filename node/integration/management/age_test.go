package management

import (
	"encoding/json"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
	"warren/node/settings"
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

func awaitAge(r *nodetest.Node, what string, hours int64, lowerBound bool) {
	r.T.Helper()
	nodetest.Await(r.T, what, func() bool {
		var queues []queueAge
		getJSON(r, "/api/queues?sort=oldest_message_age&sort_reverse=true", &queues)
		return queues[0].Name == "q" && queues[0].matches(hours, lowerBound)
	})
}

func TestOldestMessageAgeIsExactOrLowerBound(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var offset atomic.Int64
		configure := func(c settings.Config) settings.Config {
			c.Groups, c.MoveReplicasAfter = 2, 0
			c.Tuning.ClockOffset = func() time.Duration { return time.Duration(offset.Load()) }
			return c
		}
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))), nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one)))}
		nodetest.Await(t, "three voters", func() bool {
			return len(nodetest.Voters(t, nodes, 0)) == 3 && len(nodetest.Voters(t, nodes, 1)) == 3 && len(nodetest.Voters(t, nodes, 2)) == 3
		})
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ch := one.Channel()
		_, err := ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-max-priority": 5})
		must(err)
		nodetest.Declare(t, ch, "empty")
		for priority := range uint8(3) { // the messages end up 3, 2 and 1 hours old
			d, err := ch.PublishWithDeferredConfirm("", "q", true, false, amqp091.Publishing{Priority: priority, Timestamp: time.Unix(1, 0)})
			must(err)
			d.Wait()
			offset.Add(int64(time.Hour + time.Second))
		}
		awaitAge(one, "the age of the message with the lowest priority", 3, false)

		var oldest amqp091.Delivery
		for range 3 {
			oldest, _, err = ch.Get("q", false)
			must(err)
		}
		awaitAge(one, "the age of an unacknowledged message", 3, false)
		must(oldest.Ack(false))
		must(ch.Close())
		awaitAge(one, "the age of a requeued message", 2, false)

		nodetest.Await(t, "the move to finish", func() bool {
			_, err := one.RunCtl("move_queue", nil, "q")
			return err == nil
		})
		offset.Add(int64(time.Hour + time.Second))
		awaitAge(one, "a lower bound after a move", 1, true)
		nodetest.Await(t, "list_queues to report the same age", func() bool {
			var rows []json.RawMessage // the empty queue has strings in these columns
			var q queueAge
			out, err := one.RunCtl("list_queues", map[string]string{"formatter": "json"}, "name", "oldest_message_age", "oldest_message_age_lower_bound")
			must(err)
			must(json.Unmarshal([]byte(out), &rows))
			return json.Unmarshal(rows[1], &q) == nil && q.matches(1, true)
		})

		ch = one.Channel()
		_, err = ch.QueuePurge("q", false)
		must(err)
		nodetest.Publish(t, ch, "q", "m")
		offset.Add(int64(2*time.Hour + time.Second))
		leaderIndex := -1
		nodetest.Await(t, "a leader", func() bool {
			leader := one.Source.API.Queues.Leader(one.Broker.View().Queue("/", "q"))
			leaderIndex = slices.IndexFunc(nodes, func(n *nodetest.Node) bool { return n.Cluster.ID() == string(leader) })
			return leaderIndex >= 0
		})
		nodes[leaderIndex].Stop()
		awaitAge(nodes[(leaderIndex+1)%3], "the exact age after a failover", 2, false)
	})
}
