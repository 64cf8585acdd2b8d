package protocols

import (
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node"
	"warren/node/nodetest"
)

// As in RabbitMQ, a client that is already blocked is not notified of a new reason.
func TestBlockedReasonReflectsCurrentAlarms(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var used, free atomic.Uint64
		free.Store(100 << 30)
		n := nodetest.StartWith(t, nodetest.SingleNodeConfig(t, "one"), func(n *node.Parts) {
			n.Alarm.SetDiskFreeLimit(2 << 30)
			if err := n.Alarm.SetMemoryHighWatermark(0, 600<<20); err != nil {
				t.Fatal(err)
			}
			n.Alarm.MemoryUsed = func() (uint64, bool) { return used.Load(), true }
			n.Disk.Stat = func() (uint64, uint64, error) { return free.Load(), 1 << 40, nil }
		}).AwaitReady()
		// awaitBlocked publishes on new connections until one is blocked with the given reason.
		awaitBlocked := func(want string) (blocked chan amqp091.Blocking) {
			t.Helper()
			n.Alarm.Wake()
			nodetest.Await(t, want, func() bool {
				conn := n.Dial("publisher")
				blocked = conn.NotifyBlocked(make(chan amqp091.Blocking, 8))
				ch, err := conn.Channel()
				if err == nil {
					err = ch.Publish("", "nowhere", false, false, amqp091.Publishing{})
				}
				if err != nil {
					t.Fatal(err)
				}
				select {
				case b := <-blocked:
					return b.Reason == want
				case <-time.After(time.Second): // there is no alarm yet
					return false
				}
			})
			return blocked
		}
		const memory, disk = "low on memory: 700 MiB used, the limit is 600 MiB", "low on disk: 1024 MiB free, the minimum is 2048 MiB"
		used.Store(700 << 20)
		blockedClients := []chan amqp091.Blocking{awaitBlocked(memory)}
		free.Store(1 << 30)
		blockedClients = append(blockedClients, awaitBlocked(memory+"; "+disk))
		used.Store(0)
		blockedClients = append(blockedClients, awaitBlocked(disk))
		free.Store(100 << 30)
		n.Alarm.Wake()
		for _, blocked := range blockedClients {
			if b := <-blocked; b.Active {
				t.Errorf("blocked client got a second notification: %q", b.Reason)
			}
		}
	})
}
