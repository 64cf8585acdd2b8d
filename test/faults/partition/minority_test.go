package partition

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

// TestMinorityDeliversButDoesNotConfirm partitions two of five nodes that hold two of a queue's three
// replicas. Consumers on those nodes keep receiving, but no publish to the queue is confirmed until the
// partition heals.
func TestMinorityDeliversButDoesNotConfirm(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 5, "--replicas", "3")
	ch := b.channel(1)
	load.Declare(t, ch, "there", nil)
	replicas := b.Replicas("there")
	minority := replicas[:2]
	majority := without(b.AllNodes(), minority)
	majorityQueue := b.declareQueueOn(ch, majority)
	t.Logf("%v are cut off from %v; replicas of a queue are on %v", minority, majority, replicas)

	minorityCh, majorityCh := b.channel(minority[0]), b.channel(majority[0])
	const backlog = 10
	backlogPublisher := newPublisher(t, majorityCh)
	for i := range backlog {
		backlogPublisher.send(fmt.Sprint(i), "", "there", true)
	}
	backlogPublisher.awaitConfirms()
	// A minority cannot authorize a consumer, so subscribe before the partition. With a prefetch of 1, all
	// messages but the first are delivered during the partition.
	if err := minorityCh.Qos(1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := minorityCh.Consume("there", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	b.SetLinks("two sides", nemesis.Dropped, nemesis.LinksBetween(minority, majority)...)
	b.Pause(unresponsiveNodeDelay)

	for i := range backlog {
		select {
		case d := <-deliveries:
			if err := d.Ack(false); err != nil {
				t.Fatal(err)
			}
		case <-time.After(arrivalTimeout):
			t.Fatalf("message %d not delivered in the minority, which holds a quorum of the queue's replicas", i)
		}
	}
	fromMinority, fromMajority, unaffected := newPublisher(t, minorityCh), newPublisher(t, majorityCh), newPublisher(t, b.channel(majority[1]))
	fromMinority.send("from the smaller part", "", "there", true)
	fromMajority.send("from the larger part", "", "there", true)
	unaffected.send("within the larger part", "", majorityQueue, true, majorityQueue)
	unaffected.awaitConfirms()
	b.Pause(noConfirmWait)
	for _, pub := range []*publisher{fromMinority, fromMajority} {
		select {
		case <-pub.sent[0].confirm.Done():
			t.Errorf("message %s was resolved during the partition; acked = %v", pub.sent[0].id, pub.sent[0].confirm.Acked())
		default:
		}
	}
	b.HealAndWait()
	fromMinority.awaitConfirms()
	fromMajority.awaitConfirms()
	for range 2 {
		select {
		case d := <-deliveries:
			if err := d.Ack(false); err != nil {
				t.Fatal(err)
			}
		case <-time.After(arrivalTimeout):
			t.Fatal("message published during the partition was not delivered")
		}
	}
	unaffected.checkConfirmedStored(majorityCh)
}

// declareQueueOn declares queues until one has a majority of its replicas on nodes, and returns its name.
func (b *testbed) declareQueueOn(ch *amqp091.Channel, nodes []int) string {
	b.t.Helper()
	for i := range 50 {
		name := fmt.Sprintf("here.%d", i)
		load.Declare(b.t, ch, name, amqp091.Table{"x-queue-leader-locator": "balanced"})
		if replicas := b.Replicas(name); len(without(replicas, nodes)) < 2 {
			return name
		}
	}
	b.t.Fatalf("none of 50 queues has a majority of its replicas on %v", nodes)
	return ""
}
