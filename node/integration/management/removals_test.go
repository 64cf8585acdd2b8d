package management

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/mq"
	"warren/node/nodetest"
)

// removals holds a queue's removal counters, as the HTTP API and ctl report them.
type removals struct {
	Enqueued, Present, Removed uint64
	Reasons                    map[string]uint64
}

// matches reports whether one message is present, and n were removed, all for the given reason.
func (r *removals) matches(reason string, n uint64) bool {
	if r == nil {
		return false
	}
	reasons := maps.Clone(r.Reasons)
	maps.DeleteFunc(reasons, func(_ string, n uint64) bool { return n == 0 })
	return r.Enqueued == n+1 && r.Present == 1 && r.Removed == n && maps.Equal(reasons, map[string]uint64{reason: n})
}

// removeForEveryReason declares one queue per removal reason, named after the reason. It removes two messages
// from each queue for that reason, and leaves one. It returns the queue names, which omit queue_deleted and
// dead_letter_destination_full.
func removeForEveryReason(t *testing.T, n *nodetest.Node) (queues []string) {
	t.Helper()
	ch := n.Channel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	send := func(queue string, m amqp091.Publishing) {
		d, err := ch.PublishWithDeferredConfirm("", queue, true, false, m)
		must(err)
		d.Wait()
	}
	fetch := func(queue string, noAck bool) (d amqp091.Delivery) {
		nodetest.Publish(t, ch, queue, "m")
		nodetest.Await(t, "a message in "+queue, func() bool {
			got, ok, err := ch.Get(queue, noAck)
			must(err)
			d = got
			return ok
		})
		return d
	}
	reject := func(q string) { must(fetch(q, false).Reject(false)) }
	withDedupKey := amqp091.Publishing{Headers: amqp091.Table{"x-deduplication-header": "key"}}
	nodetest.Declare(t, ch, "sink")
	for _, c := range []struct {
		reason mq.Removal
		args   amqp091.Table
		remove func(queue string)
	}{
		{mq.Acknowledged, nil, func(q string) { must(fetch(q, false).Ack(false)) }},
		{mq.AutoAcked, nil, func(q string) { fetch(q, true) }},
		{mq.Discarded, nil, reject},
		{mq.Expired, nil, func(q string) { send(q, amqp091.Publishing{Expiration: "1"}) }},
		{mq.OverLength, amqp091.Table{"x-max-length": 1}, func(q string) { nodetest.Publish(t, ch, q, "m") }},
		{mq.OverDelivered, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0}, func(q string) { must(fetch(q, false).Reject(true)) }},
		{mq.Duplicate, amqp091.Table{"x-message-deduplication": true}, func(q string) { send(q, withDedupKey) }},
		{mq.Purged, nil, func(q string) {
			nodetest.Publish(t, ch, q, "m")
			_, err := ch.QueuePurge(q, false)
			must(err)
		}},
		{mq.Moved, nil, func(q string) {
			nodetest.Publish(t, ch, q, "m")
			post(n, "/api/warren/queues/%2F/"+q+"/moves", `{"to":{"queue":"sink"}}`, 200, new(any))
			nodetest.Await(t, "the move to finish", func() bool { return removalsOf(n, q).Present == 0 })
		}},
		{mq.DeadLettered, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "sink"}, reject},
		{mq.Undelivered, amqp091.Table{"x-dead-letter-exchange": "amq.fanout"}, reject},
	} {
		q := c.reason.String()
		_, err := ch.QueueDeclare(q, true, false, false, false, c.args)
		must(err)
		c.remove(q)
		c.remove(q)
		send(q, withDedupKey)
		queues = append(queues, q)
	}
	nodetest.Declare(t, ch, "deleted")
	nodetest.Publish(t, ch, "deleted", "m")
	nodetest.Publish(t, ch, "deleted", "m")
	_, err := ch.QueueDelete("deleted", false, false, false)
	must(err)
	return queues
}

// removalsOf returns a queue's removal counters, or nil if the API reports none.
func removalsOf(r *nodetest.Node, queue string) *removals {
	var o struct{ Removals *removals }
	getJSON(r, "/api/queues/%2F/"+queue, &o)
	return o.Removals
}

// wantRemovals checks the result of removeForEveryReason in the HTTP API, ctl and the queues' metrics. It
// polls, because a queue reports no removals while it changes its group or leader, and a new cluster
// rebalances both.
func wantRemovals(t *testing.T, nodes []*nodetest.Node, queues []string) {
	t.Helper()
	for _, n := range nodes {
		for _, q := range queues {
			nodetest.Await(t, "two removals from "+q+" at "+n.Config.Name, func() bool { return removalsOf(n, q).matches(q, 2) })
		}
		nodetest.Await(t, "the queue list to report the same removals on "+n.Config.Name, func() bool {
			type listedQueue struct {
				Name     string
				Messages uint64
				Removals *removals
			}
			var all []listedQueue
			getJSON(n, "/api/queues", &all)
			return len(all) >= len(queues) && !slices.ContainsFunc(all, func(q listedQueue) bool {
				return slices.Contains(queues, q.Name) && (!q.Removals.matches(q.Name, 2) || q.Messages != 1)
			})
		})
		for _, q := range queues {
			nodetest.Await(t, "list_removals to report the same removals for "+q+" at "+n.Config.Name, func() bool {
				var rows []removals
				out, err := n.RunCtl("list_removals", map[string]string{"formatter": "json"}, q)
				if err != nil || json.Unmarshal([]byte(out), &rows) != nil || len(rows) != 1 {
					t.Fatalf("list_removals %s at %s: %s, %v", q, n.Config.Name, out, err)
				}
				return rows[0].matches(q, 2)
			})
		}
	}
	for _, q := range queues {
		labels := `{vhost="/",queue="` + q + `"`
		nodetest.Await(t, "the metrics to show 2 of 3 messages removed from "+q, func() bool {
			return nodetest.SumMetric(t, nodes, "/metrics/per-object", "warren_queue_messages_removed_total"+labels+`,reason="`+q+`"}`) == 2 &&
				nodetest.SumMetric(t, nodes, "/metrics/detailed?family=queue_removal_metrics", "warren_detailed_queue_messages_enqueued_total"+labels+"}") == 3
		})
	}
}

// dropForFullDestination is like removeForEveryReason for the reason dead_letter_destination_full. The node must
// let one dead letter wait.
func dropForFullDestination(t *testing.T, n *nodetest.Node) (queue string) {
	t.Helper()
	ch, queue := n.Channel(), mq.DestinationFull.String()
	for name, args := range map[string]amqp091.Table{
		"full": {"x-max-length": 0, "x-overflow": "reject-publish"},
		queue:  {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "full"},
	} {
		if _, err := ch.QueueDeclare(name, true, false, false, false, args); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		nodetest.Publish(t, ch, queue, "m")
	}
	return queue
}

func TestEveryRemovalIsReportedWithItsReason(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Tuning.Limits.RefusedMax, cfg.Tuning.Limits.RefusedWaitMs = 1, 1
		one := nodetest.Start(t, cfg).AwaitReady()
		queues := append(removeForEveryReason(t, one), dropForFullDestination(t, one))
		nodes := []*nodetest.Node{one}
		wantRemovals(t, nodes, queues)
		for reason := range len(mq.Removals{}) {
			series := `warren_messages_removed_total{reason="` + mq.Removal(reason).String() + `"}`
			nodetest.Await(t, series+" to be 2", func() bool { return nodetest.SumMetric(t, nodes, "/metrics", series) == 2 })
		}

		one.Stop()
		one = nodetest.Start(t, cfg).AwaitReady()
		wantRemovals(t, []*nodetest.Node{one}, queues)
	})
}

func TestRemovalsConsistentAfterFailover(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, _ := nodetest.StartThreeVoters(t, 3)
		queues := removeForEveryReason(t, nodes[0])
		wantRemovals(t, nodes, queues)

		leader := nodes[0].Source.API.Queues.Leader(nodes[0].Broker.View().Queue("/", queues[0]))
		leaderIndex := slices.IndexFunc(nodes, func(n *nodetest.Node) bool { return n.Cluster.ID() == string(leader) })
		nodes[leaderIndex].Stop()
		wantRemovals(t, slices.Delete(nodes, leaderIndex, leaderIndex+1), queues)
	})
}

// An acknowledged message leaves the count of present messages when the ack arrives, but enters the count of
// removed messages only when the ack is committed. The reported sum must stay constant in between.
func TestEnqueuedStableWithAcksInFlight(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		const count = 200
		nodetest.DeclareFilledQueue(t, ch, "q", nil, count, 0)
		deliveries := nodetest.ConsumeWithPrefetch(t, ch, "q", 10)
		for range count {
			if err := (<-deliveries).Ack(false); err != nil {
				t.Fatal(err)
			}
			if r := removalsOf(n, "q"); r == nil || r.Enqueued != count || r.Present+r.Reasons["acknowledged"] != count {
				t.Fatalf("removals = %+v, want counters for %d messages", r, count)
			}
		}
	})
}
