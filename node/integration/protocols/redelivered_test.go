package protocols

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/mq"
	"warren/node/nodetest"
)

// These queues deliver their last message before earlier ones.
func TestMoveFlagsNoNewMessageAsRedelivered(t *testing.T) {
	for name, args := range map[string]amqp091.Table{"priorities": {"x-max-priority": 2}, "keys": {"x-group-header": "key"}} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
				ch, worker := n.Channel(), n.Channel()
				nodetest.DeclareFilledQueue(t, ch, "q", args, 0, 0)
				for i, key := range []uint8{0, 0, 0, 1} {
					m := amqp091.Publishing{Body: []byte{'1' + byte(i)}, Priority: key, Headers: amqp091.Table{"key": int32(key)}}
					nodetest.MustSucceed(t, ch.Publish("", "q", false, false, m))
				}
				<-time.After(time.Second)
				nextBodies(t, nodetest.ConsumeWithPrefetch(t, worker, "q", 2), 2)
				nodetest.MustSucceed(t, worker.Close())
				for range 2 {
					q := n.Broker.View().Queue("/", "q")
					nodetest.MustSucceed(t, n.Broker.RelocateQueue(t.Context(), q, q.Group%2+mq.GroupID(1)))
				}
				deliveries := nodetest.ConsumeWithPrefetch(t, ch, "q", 1)
				for range 4 {
					d := <-deliveries
					if d.Redelivered != (d.Body[0] == '1' || d.Body[0] == '4') {
						t.Errorf("message %s has redelivered=%v", d.Body, d.Redelivered)
					}
					nodetest.MustSucceed(t, d.Ack(false))
				}
			})
		})
	}
}
