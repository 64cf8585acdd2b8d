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
	lost, other := b.channelWithHeartbeat(1, heartbeat), b.channel(2)
	load.Declare(t, lost, "held", nil)
	held, err := lost.Consume("held", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	sent := newPublisher(t, other)
	for range messages {
		sent.send("letter", "", "held", true)
	}
	sent.awaitConfirms()
	for range messages {
		<-held
	}
	b.Set("clients and node 1", nemesis.Dropped, nemesis.Both(nemesis.Clients, 1)...)
	began := time.Now()
	got, err := other.Consume("held", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range messages {
		select {
		case d := <-got:
			if !d.Redelivered {
				t.Errorf("%s is not marked redelivered", d.MessageId)
			}
		case <-time.After(4 * heartbeat):
			t.Fatalf("no redelivery %v after the client was partitioned", time.Since(began))
		}
	}
	t.Logf("heartbeat %v: messages redelivered %v after the partition", heartbeat, time.Since(began).Round(time.Millisecond))
}
