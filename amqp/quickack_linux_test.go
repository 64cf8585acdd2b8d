package amqp_test

import (
	"net"
	"testing"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
	"warren/internal/longtest"
	"warren/mq/basic"
)

// With Nagle's algorithm, a request that follows a publish is held until TCP acknowledges the publish. A
// publish has no response, and on an interactive connection the kernel delays that ACK by 40 ms.
func TestQuickAckAfterPublish(t *testing.T) {
	longtest.Require(t, "measures real time")
	const (
		delay  = 40 * time.Millisecond // Linux's minimum ACK delay
		warmUp = 60                    // the kernel acknowledges the first segments of a connection immediately
		rounds = 200                   // only the fastest round is checked, because a loaded machine causes slow ones
	)
	c := amqptest.Serve(t, frontendtest.New(), amqptest.Config{}).Dial(t).Open(1)
	if err := c.Conn.(*net.TCPConn).SetNoDelay(false); err != nil {
		t.Fatal(err)
	}
	c.Declare(1, "q")
	fastest := time.Hour
	for i := 0; i < warmUp+rounds && fastest >= delay; i++ {
		c.Publish(1, wire.BasicPublish{RoutingKey: []byte("q")}, basic.Properties{}, "m")
		start := time.Now()
		c.Declare(1, "q")
		if i >= warmUp {
			fastest = min(fastest, time.Since(start))
		}
	}
	if fastest >= delay {
		t.Errorf("fastest request after a publish took %v, want less than the ACK delay", fastest)
	}
}
