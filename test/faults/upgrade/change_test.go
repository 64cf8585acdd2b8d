package upgrade

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

const levelQueueChanges = 29

// changedQueue is a queue whose change is not finished.
type changedQueue struct {
	Former   []declaration
	Present  declaration
	Messages []expectedMessage
}

type declaration struct {
	Durable   bool
	Arguments map[string]int64
}

// declare uses its own channel, because a refusal closes it.
func (d declaration) declare(t testing.TB, n *harness.Node, queue string) error {
	t.Helper()
	args := amqp091.Table{}
	for name, value := range d.Arguments {
		args[name] = value
	}
	_, err := client.Channel(t, n.URL()).QueueDeclare(queue, d.Durable, false, false, false, args)
	return err
}

func (d declaration) wantAccepted(t testing.TB, n *harness.Node, queue string) {
	t.Helper()
	if err := d.declare(t, n, queue); err != nil {
		t.Errorf("%s refuses %+v for %s: %v", n.Name(), d, queue, err)
	}
}

func (d declaration) wantRefused(t testing.TB, n *harness.Node, queue string) {
	t.Helper()
	var refusal *amqp091.Error
	if err := d.declare(t, n, queue); !errors.As(err, &refusal) || refusal.Code != amqp091.PreconditionFailed {
		t.Errorf("%s answers %+v for %s with %v, want 406", n.Name(), d, queue, err)
	}
}

func checkChangedQueue(t *testing.T, n *harness.Node, queue string, want changedQueue) {
	for _, former := range want.Former {
		former.wantAccepted(t, n, queue)
	}
	want.Present.wantAccepted(t, n, queue)
	checkQueue(t, n, queue, want.Messages)

	ctl(t, n, "change_queue", queue, "--finish")
	for _, former := range want.Former {
		former.wantRefused(t, n, queue)
	}
	want.Present.wantAccepted(t, n, queue)
}

// testChangeInMixedCluster requires that a queue changes only after the last node's upgrade.
func testChangeInMixedCluster(t *testing.T, oldBinary string) {
	const queue = "orders"
	change := []string{"change_queue", queue, "--set", "x-max-length=10"}
	before := declaration{Durable: true}
	after := declaration{Durable: true, Arguments: map[string]int64{"x-max-length": 10}}

	c := startCluster(t, oldBinary)
	before.wantAccepted(t, c.Node(1), queue)
	upgrade := func(node int) {
		c.Node(node).Stop()
		c.Node(node).SetExe(harness.Binary(t))
		c.Node(node).Start()
		c.WaitReady()
	}

	upgrade(1)
	upgrade(2)
	out, err := c.Node(1).Ctl(change...)
	if err == nil || !strings.Contains(out, fmt.Sprint("feature level ", levelQueueChanges)) {
		t.Errorf("change_queue beside an older node: %v: %s; want a refusal that names the feature level", err, out)
	}
	for _, node := range c.Running() {
		before.wantAccepted(t, c.Node(node), queue)
		after.wantRefused(t, c.Node(node), queue)
	}

	upgrade(3)
	awaitLevel(t, c, workingTreeLevel(t))
	ctl(t, c.Node(1), change...)
	for _, node := range c.Running() {
		before.wantAccepted(t, c.Node(node), queue)
		after.wantAccepted(t, c.Node(node), queue)
	}
}
