//go:build !race

package integration

import (
	"fmt"
	"runtime/debug"
	"testing"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/internal/costtest"
	"warren/node/settings"
	"warren/test/sim/cluster"
)

// The measurement covers a whole node, with the client's record and subscription, and also both ends of a
// simulated socket. The race detector would enlarge the stacks.
func TestIdleConnectionTakesAtMost20KiB(t *testing.T) {
	const clients = 600
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection during the handshakes would enlarge new stacks
	withNode(t, func(*settings.Config) {}, func(t *testing.T, c *cluster.Cluster) {
		done := make(chan error)
		connect := func(first, n int) {
			for i := range n {
				go func() { done <- connectAndUse(t, c, fmt.Sprint("device-", first+i)) }()
			}
			for range n {
				if err := <-done; err != nil {
					t.Error(err)
				}
			}
			<-time.After(5 * time.Second)
		}
		connect(0, 100) // allocates what the first clients share
		heapBefore, stacksBefore := costtest.LiveHeapBytes(), costtest.StackBytes()
		for first := 100; first < 100+clients; first += 100 {
			connect(first, 100)
		}
		heap, stacks := costtest.LiveHeapBytes(), costtest.StackBytes()
		heap, stacks = (heap-heapBefore)/clients, (stacks-stacksBefore)/clients
		if t.Logf("%d bytes of heap and %d of stacks", heap, stacks); heap+stacks > 20<<10 {
			t.Errorf("an idle connection takes %d bytes", heap+stacks)
		}
	})
}

// connectAndUse leaves a client connected that has a will and a subscription, and has sent and received a message.
func connectAndUse(t *testing.T, c *cluster.Cluster, id string) error {
	nc, err := c.Dial(t.Context(), 1, port)
	if err != nil {
		return err
	}
	client := mqtttest.New(nc, wire.V5)
	err = client.Send(
		&wire.Connect{ClientID: id, CleanStart: true, KeepAlive: 600, User: "guest", Password: "guest", Will: &wire.Will{Topic: id + "/offline"}},
		&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: id + "/#", QoS: 1}}},
		&wire.Publish{Topic: []byte(id + "/online"), QoS: 1, ID: 2},
	)
	for i := 0; i < 4 && err == nil; i++ { // CONNACK, SUBACK, PUBACK and PUBLISH
		var p wire.Packet
		p, err = client.Next()
		if publish, ok := p.(*wire.Publish); ok {
			err = client.Send(&wire.Ack{Kind: wire.TypePuback, ID: publish.ID})
		}
	}
	return err
}
