//go:build external

package migration

import (
	"net/http"
	"os"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
)

// RabbitMQ applies a policy with stream-filter-size-bytes to classic queues too, and Warren does not.
func TestLinkRespectsStreamPolicyLimit(t *testing.T) {
	checkNoLossUnderPolicy(t, "q", "^q", map[string]int{"max-length-bytes": 4000, "stream-filter-size-bytes": 32})
}

// RabbitMQ matches a policy's pattern against the bytes of a queue name, whereas Warren matches it against
// the characters.
func TestLinkRespectsByteMatchedPolicyLimit(t *testing.T) {
	checkNoLossUnderPolicy(t, "größe", "^.{6,}$", map[string]int{"max-length-bytes": 4000})
}

// checkNoLossUnderPolicy moves messages to a classic queue whose limit only RabbitMQ applies, and expects no loss.
func checkNoLossUnderPolicy(t *testing.T, name, pattern string, definition map[string]int) {
	if os.Getenv("RABBITMQ_URL") == "" {
		t.Skip("only RabbitMQ applies the policy to the queue")
	}
	b, q := newTestbed(t), newQueue(t, name, 1, false)
	b.proxy.maxBytesBeforeCut = 1
	b.callSourceAPI(http.MethodPut, "/api/policies/"+vhost+"/retention", map[string]any{"pattern": pattern, "apply-to": "queues", "definition": definition})
	source := confirmChannel(t, b.connect(b.sourceAMQP[0].Host))
	check(t, source.ExchangeDeclare(exchange, "direct", true, false, false, false, nil))
	_, err := source.QueueDeclare(q.name, true, false, false, false, amqp.Table{"x-queue-type": "classic"})
	check(t, err)
	check(t, source.QueueBind(q.name, q.name, exchange, false, nil))
	b.migrate(append([]string{"start"}, b.sourceArgs()...)...)
	b.awaitQueues("the link runs", func(api.MigrationQueue) bool { return true })
	warren := confirmChannel(t, b.connect(b.cluster.Node(1).AMQP()))
	check(t, q.publish(warren, 1000))
	b.await("the link is paused or done", func() bool {
		link := b.status().Queues[0]
		return link.Reason != "" || link.Moved == 1000
	})
	b.migrate("abandon")
	q.drain(source)
	q.drain(warren)
	if confirmed, lost, _ := q.messageCounts(); lost > 0 {
		t.Errorf("%d of %d confirmed messages were lost", lost, confirmed)
	}
}
