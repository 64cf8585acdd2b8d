package partition

import (
	"testing"
	"time"

	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

func TestUnackedRedeliveredAfterClientPartition(t *testing.T) {
	t.Parallel()
	const heartbeat, messages = 2 * time.Second, 10
	b := newTestbed(t, 3)
	partitionedCh, otherCh := b.channelWithHeartbeat(1, heartbeat), b.channel(2)
	load.Declare(t, partitionedCh, "held", nil)
	deliveries, err := partitionedCh.Consume("held", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	pub := newPublisher(t, otherCh)
	for range messages {
		pub.send("message", "", "held", true)
	}
	pub.awaitConfirms()
	for range messages {
		<-deliveries
	}
	b.SetLinks("clients and node 1", nemesis.Dropped, nemesis.BothDirections(nemesis.Clients, 1)...)
	start := time.Now()
	redeliveries, err := otherCh.Consume("held", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range messages {
		select {
		case d := <-redeliveries:
			if !d.Redelivered {
				t.Errorf("%s is not marked redelivered", d.MessageId)
			}
		case <-time.After(8 * heartbeat): // too short for a timeout of the default heartbeat or of TCP
			t.Fatalf("no redelivery %v after the client was partitioned", time.Since(start))
		}
	}
	t.Logf("heartbeat %v: messages redelivered %v after the partition", heartbeat, time.Since(start).Round(time.Millisecond))
}
