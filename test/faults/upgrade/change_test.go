package upgrade

import (
	"errors"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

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
