package partition

import (
	"testing"
	"time"

	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

func TestWhatALostClientHeldGoesToAnother(t *testing.T) {
	t.Parallel()
	const beat, messages = 2 * time.Second, 10
	b := dig(t, 3)
	lost, other := b.channelWith(1, beat), b.channel(2)
	load.Declare(t, lost, "held", nil)
	held, err := lost.Consume("held", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	sent := newLetters(t, other)
	for range messages {
		sent.send("letter", "", "held", true)
	}
	sent.answered()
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
				t.Errorf("%s comes as if nobody had had it", d.MessageId)
			}
		case <-time.After(4 * beat):
			t.Fatalf("what a client held that has been silent for %v does not go to another", time.Since(began))
		}
	}
	t.Logf("with a heartbeat of %v, what a client held went to another %v after it was cut off", beat, time.Since(began).Round(time.Millisecond))
}
