package partition

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

// unresponsiveNodeDelay exceeds the time after which declarations stop waiting for an unresponsive node.
const unresponsiveNodeDelay = 3 * time.Second

// noConfirmWait is how long a partition continues after a publish that must not be confirmed yet.
const noConfirmWait = 4 * time.Second

func TestConfirmCoversNewQueueWithoutMetadataLeader(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	metadataLeader, home, third := b.Leaders()
	checkConfirmsWithStaleView(b, home, third, nemesis.BothDirections(home, metadataLeader))
}

func TestConfirmCoversNewQueueInMinority(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	_, home, third := b.Leaders()
	checkConfirmsWithStaleView(b, home, third, b.NodeLinks(home))
}

// checkConfirmsWithStaleView publishes at a partitioned node that cannot know about a queue declared
// elsewhere.
func checkConfirmsWithStaleView(b *testbed, home, other int, cutLinks []nemesis.Link) {
	b.t.Helper()
	t, publisher := b.t, b.channel(home)
	if err := publisher.ExchangeDeclare("copies", "fanout", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	load.Declare(t, publisher, "old", nil)
	bind(t, publisher, "old", "", "copies")
	b.SetLinks("the publisher's node", nemesis.Dropped, cutLinks...)
	b.Pause(unresponsiveNodeDelay)
	declarer := b.channel(other)
	load.Declare(t, declarer, "new", nil)
	bind(t, declarer, "new", "key", "amq.direct")
	bind(t, declarer, "new", "", "copies")
	pub := newPublisher(t, publisher)
	pub.send("routed by queue name", "", "new", false, "new")
	pub.send("routed by a binding", "amq.direct", "key", false, "new")
	pub.send("routed to an old and a new queue", "copies", "", true, "old", "new")
	pub.send("mandatory", "", "new", true, "new")
	b.Pause(noConfirmWait)
	b.HealAndWait()
	pub.checkConfirmedStored(b.channel(other))
}

func TestDeadLettersReachQueueDeclaredDuringPartition(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	metadataLeader, leader, third := b.Leaders()
	ch := b.channel(leader)
	if err := ch.ExchangeDeclare("expired", "fanout", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	load.Declare(t, ch, "short", amqp091.Table{"x-message-ttl": int32(1000), "x-dead-letter-exchange": "expired"})
	if got := b.Cluster.Leader(third, "short"); got != leader {
		t.Fatalf("queue leader = node%d, want the declaring node%d", got, leader)
	}
	b.SetLinks("the queue leader and the metadata leader", nemesis.Dropped, nemesis.BothDirections(leader, metadataLeader)...)
	b.Pause(unresponsiveNodeDelay)
	otherCh := b.channel(third)
	load.Declare(t, otherCh, "dead", nil)
	bind(t, otherCh, "dead", "", "expired")
	pub := newPublisher(t, otherCh)
	for i := range 5 {
		pub.send(fmt.Sprint("message ", i), "", "short", true, "dead")
	}
	b.Pause(noConfirmWait)
	b.HealAndWait()
	pub.checkConfirmedStored(b.channel(third))
}

func TestConfirmCoversNewQueueAfterFreeze(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	for i := range 12 {
		_, home, other := b.Leaders()
		publisher, declarer := b.channel(home), b.channel(other)
		name := fmt.Sprintf("declared.%d", i)
		pub := newPublisher(t, publisher)
		b.Freeze(home)
		load.Declare(t, declarer, name, nil)
		pub.send(fmt.Sprint("message ", i), "", name, false, name) // waits in the node's socket
		b.Thaw(home)
		pub.checkConfirmedStored(declarer)
	}
}

func TestDeclaredQueueVisibleAtFormerMetadataLeader(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	for range 4 {
		metadataLeader, _, _ := b.Leaders()
		follower, declarer := metadataLeader%3+1, (metadataLeader+1)%3+1
		ch, oldLeaderCh := b.channel(declarer), b.channel(metadataLeader)
		b.SetLinks("one direction", nemesis.Refused, nemesis.Link{From: follower, To: metadataLeader}) // looks like a crash of the leader
		for i, start := 0, time.Now(); time.Since(start) < 2*time.Second; i++ {
			name := fmt.Sprintf("seen.%d", time.Now().UnixNano())
			load.Declare(t, ch, name, nil)
			if _, err := oldLeaderCh.QueueDeclarePassive(name, true, false, false, false, nil); err != nil {
				t.Errorf("%v after the fault, queue %d was declared at node%d and not found at node%d: %v", time.Since(start), i, declarer, metadataLeader, err)
				return
			}
		}
		b.HealAndWait()
	}
}
