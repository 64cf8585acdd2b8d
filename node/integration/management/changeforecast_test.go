package management

import (
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

// A limit removes the messages of the highest priority first, and here those are the small ones.
func TestDryRunCountsByTheNewPriorities(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "q")
		nodetest.MustSucceed(t, ch.Publish("", "q", false, false, amqp091.Publishing{Body: make([]byte, 100)}))
		for range 5 {
			nodetest.MustSucceed(t, ch.Publish("", "q", false, false, amqp091.Publishing{Priority: 1, Body: make([]byte, 10)}))
		}
		nodetest.Await(t, "the messages", func() bool {
			q, err := ch.QueueDeclarePassive("q", true, false, false, false, nil)
			return err == nil && q.Messages == 6
		})

		expectChange(t, n, "q", "--set x-max-priority=1 --set x-max-length-bytes=110 --dry-run", "Would remove 4 messages")
	})
}
