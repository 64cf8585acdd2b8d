package upgrade

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness"
)

const (
	// fullQueueLimit is the length limit of the queues whose names end in "full".
	fullQueueLimit = 5
	delayedType    = "x-delayed-message"
)

// handoverClient sets up and observes the queues between which a broker passes messages.
type handoverClient struct {
	t    *testing.T
	node *harness.Node
	ch   *amqp091.Channel
}

func newHandoverClient(t *testing.T, n *harness.Node) handoverClient {
	c := handoverClient{t: t, node: n, ch: connect(t, n.URL())}
	c.limitFullQueues(fullQueueLimit)
	return c
}

func (c handoverClient) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c handoverClient) limitFullQueues(length int) {
	ctl(c.t, c.node, "set_policy", "full", "full$", fmt.Sprintf(`{"max-length":%d,"overflow":"reject-publish"}`, length))
}

func (c handoverClient) queues() []api.Queue {
	status, err := c.node.Site().Status()
	c.must(err)
	return status.Queues
}

// declare declares a durable queue in a Raft group.
func (c handoverClient) declare(queue string, group int, args amqp091.Table) {
	_, err := c.ch.QueueDeclare(queue, true, false, false, false, args)
	c.must(err)
	if !slices.ContainsFunc(c.queues(), func(q api.Queue) bool { return q.Name == queue && q.Group == uint64(group) }) {
		ctl(c.t, c.node, "move_queue", queue, strconv.Itoa(group))
	}
}

func (c handoverClient) declareExchange(name, kind string) {
	c.must(c.ch.ExchangeDeclare(name, kind, true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
}

// awaitEmptyQueues fails if a message remains, such as a duplicate that no consumer has expected.
func (c handoverClient) awaitEmptyQueues() {
	c.node.AwaitWaitingMessages(0)
	harness.Await(c.t, "all queues are empty", func() bool {
		return !slices.ContainsFunc(c.queues(), func(q api.Queue) bool { return q.Ready+q.Unacked > 0 })
	}, func() string { return fmt.Sprintf("%+v", c.queues()) })
}
