package rabbitmq

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// TestShovelRate moves SHOVEL_MESSAGES messages of 1 KiB between quorum queues, first from RabbitMQ to
// RabbitMQ and then from Warren to Warren. RABBITMQ_PEER_URL and RABBITMQ_PEER_HTTP name a second
// RabbitMQ cluster; without them the shovel connects to its own. The Warren clusters have as many
// nodes as RabbitMQ.
func TestShovelRate(t *testing.T) {
	count, _ := strconv.Atoi(os.Getenv("SHOVEL_MESSAGES"))
	amqp, web := os.Getenv("RABBITMQ_URL"), os.Getenv("RABBITMQ_HTTP")
	if count == 0 || amqp == "" || web == "" {
		t.Skip("needs SHOVEL_MESSAGES, RABBITMQ_URL and RABBITMQ_HTTP")
	}
	from := newBroker(t, amqp, web, "rate-from")
	to := newBroker(t, cmp.Or(os.Getenv("RABBITMQ_PEER_URL"), amqp), cmp.Or(os.Getenv("RABBITMQ_PEER_HTTP"), web), "rate-to")
	var nodes []object
	from.mustRequest("GET", "/api/nodes", nil, &nodes)
	rabbit := shovelRate(from, to, count)

	a, b := startWarren(t, len(nodes)), startWarren(t, len(nodes))
	warren := shovelRate(newBroker(t, a.URL(), a.HTTP(), "rate-from"), newBroker(t, b.URL(), b.HTTP(), "rate-to"), count)
	t.Logf("messages per second with %d nodes per cluster: RabbitMQ %.0f, Warren %.0f (%.1f times)", len(nodes), rabbit, warren, warren/rabbit)
	if warren < 3*rabbit {
		t.Error("Warren is less than three times as fast")
	}
}

// shovelRate returns the messages per second, from the creation of the shovel to the last arrival.
func shovelRate(from, to *broker, count int) float64 {
	from.declareQueue("in", quorumArgs)
	to.declareQueue("out", quorumArgs)
	messages := slices.Repeat([]amqp091.Publishing{{DeliveryMode: amqp091.Persistent, Body: make([]byte, 1024)}}, count)
	for batch := range slices.Chunk(messages, 5000) {
		from.publish("", "in", batch...)
	}
	start := time.Now()
	setShovel(from, from, to, nil)
	to.awaitReady("out", count)
	return float64(count) / time.Since(start).Seconds()
}
