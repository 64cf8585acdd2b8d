package amqp_test

import (
	"strings"
	"testing"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
	"warren/mq"
)

// The broker revokes (requeues) deliveries after a consumer timeout. If the writer still sent them, their
// redeliveries would wait behind them and time out too.
func TestWriterSkipsRevokedDeliveries(t *testing.T) {
	b := frontendtest.New()
	c, other := amqptest.Pipe(t, b, amqptest.Config{}).Open(1), amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	for range 3 {
		publish(other, "q", strings.Repeat("x", 1<<20))
	}
	other.Declare(1, "q") // a round trip, after which the broker has all three messages
	c.Frame()             // the first delivery is being written
	b.Revoke("q")
	b.Revoke("q")
	c.Frame() // the content header of the first delivery
	for remaining := 1 << 20; remaining > 0; {
		remaining -= len(c.Frame().Payload)
	}
	for tag := uint64(7); tag <= 9; tag++ {
		if d := amqptest.Expect[wire.BasicDeliver](c); d.DeliveryTag != tag {
			t.Fatalf("got tag %d, want %d: the first that can still be acknowledged", d.DeliveryTag, tag)
		}
	}
	c.Send(1, &wire.BasicAck{DeliveryTag: 9, Multiple: true})
	c.ExpectNothing(1)
	if got := b.Settled(); len(got) != 3 || got[0] != mq.Ack {
		t.Errorf("verdicts = %v, want three acks", got)
	}
	late := b.SettledLate()
	if len(late) != 1 {
		t.Errorf("settled late: %v, want only the revoked delivery that was sent", late)
	}
}
