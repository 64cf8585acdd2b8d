package mqtt

import (
	"slices"
	"testing"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/mq"
)

const slowMessageCount = 35 // at one message per second, more than two timeouts

func TestBacklogOfClosedConnectionIsPublishedWhileItMakesProgress(t *testing.T) {
	t.Run("without a write", func(t *testing.T) { testBacklogOfClosedConnection(t, publishTo("a", 0, 0)) })
	t.Run("after a failed PUBACK", func(t *testing.T) { testBacklogOfClosedConnection(t, publishTo("a", 1, 1)) })
}

func testBacklogOfClosedConnection(t *testing.T, first wire.Packet) {
	withFixture(t, Config{}, func(f *fixture) {
		f.server.Configure(frontend.Config{SlowTimeout: 15 * time.Second})
		f.broker.alarm = make(chan struct{})
		c := f.connect(wire.V311, wire.Connect{})
		c.send(first)
		for range slowMessageCount - 1 {
			c.send(publishTo("a", 0, 0))
		}
		c.Conn.Close()
		for range slowMessageCount {
			<-time.After(time.Second)
			select {
			case f.broker.alarm <- struct{}{}: // admits one message
			default:
			}
		}
		f.expectEvents(append(slices.Repeat([]string{"publish a"}, slowMessageCount), "close")...)
	})
}

func TestNoLocalWaitsWhileMessagesAreBeingConfirmed(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.server.Configure(frontend.Config{SlowTimeout: 15 * time.Second})
		c := f.connect(wire.V5, wire.Connect{})
		for range slowMessageCount {
			c.send(publishTo("held", 0, 0))
		}
		c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "a", NoLocal: true}}})
		for i := range slowMessageCount {
			<-time.After(time.Second)
			f.broker.decide(i, mq.Confirmed)
		}
		expectPacket[*wire.Suback](c)
	})
}
