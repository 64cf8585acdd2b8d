package integration

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

func TestLatestValueQueueIsHealthyUnlessAnOperatorPolicyLimitsIt(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		overflow := func(queue string, args amqp091.Table) {
			nodetest.DeclareFilledQueue(t, ch, queue, args, 1, 0)
			deliveries := nodetest.ConsumeWithPrefetch(t, n.Channel(), queue, 1)
			for range 12 {
				for range 3 {
					nodetest.Publish(t, ch, queue, "m")
				}
				nodetest.MustSucceed(t, (<-deliveries).Ack(false))
				nodetest.PassTime(t, time.Second)
			}
		}
		overflow("price", amqp091.Table{"x-max-length": 1})
		n.ExpectCtl("All is well", "doctor")
		n.ExpectCtl("notice    Queue price dropped", "timeline")

		n.ExpectCtl("", "set_operator_policy", "limit", "^jobs$", `{"max-length":1}`)
		overflow("jobs", nil)
		n.ExpectCtl("warning   Queue jobs dropped", "timeline")
	})
}
