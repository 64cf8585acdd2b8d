package stomp_test

import (
	"testing"
	"time"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/stomp"
	"warren/internal/simtime"
	"warren/mq"
)

const (
	requestTimeout = 15 * time.Second
	backlogCount   = 35 // at one message per second, more than two timeouts
)

// connectWithHeldConfirms connects to a fake broker whose confirms wait for confirmEverySecond.
func connectWithHeldConfirms(t *testing.T) (*client, *frontendtest.Broker) {
	b := frontendtest.New()
	b.HoldConfirms()
	nc := frontendtest.Pipe(t, b, frontend.Config{SlowTimeout: requestTimeout}, stomp.New(stomp.Config{}))
	return testCluster{t: t}.newClient(nc).login(), b
}

// confirmEverySecond confirms messages that have no receipt and precede all receipts. Their tag is 0.
func confirmEverySecond(b *frontendtest.Broker, count int) {
	for range count {
		<-time.After(time.Second)
		b.Decide(0, mq.Confirmed)
	}
}

func (c *client) sendBacklog() {
	for range backlogCount {
		c.send("SEND", "m", "destination:/queue/q")
	}
}

func TestDisconnectWaitsWhileMessagesAreBeingConfirmed(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, b := connectWithHeldConfirms(t)
		c.sendBacklog()
		c.send("DISCONNECT", "", "receipt:bye")
		confirmEverySecond(b, backlogCount)
		c.expect("RECEIPT", "receipt-id:bye")
	})
}

func TestDisconnectFailsOneTimeoutAfterLastConfirm(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, b := connectWithHeldConfirms(t)
		c.sendBacklog()
		c.send("DISCONNECT", "", "receipt:bye")
		confirmEverySecond(b, 5)
		lastConfirm := time.Now()
		c.expectError("Message not confirmed", "15s", "receipt-id:bye")
		checkEqual(t, "time since the last confirm", time.Since(lastConfirm), requestTimeout)
	})
}
