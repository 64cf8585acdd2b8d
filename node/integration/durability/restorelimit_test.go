package durability

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/broker/shard"
	"warren/node/nodetest"
)

func TestRestoreReportsWhatALimitRemoves(t *testing.T) {
	for _, c := range []struct {
		name, policy   string
		count, padding int
		want           string
	}{
		{"length", `{"max-length":3}`, 10, 0, "has dropped 7 messages."},
		{"bytes", `{"max-length-bytes":300}`, 9, 99, "has dropped 6 messages."},
		{"more than are withdrawn at once", `{"max-length":100}`, shard.WithdrawnMax + 1000, 0, "has dropped 4996 messages."},
		{"several pieces", `{"max-length":2}`, 30, 500_000, "has dropped 28 messages."},
		{"dead letters", `{"max-length":3,"dead-letter-exchange":"","dead-letter-routing-key":"dead"}`, 10, 0, "has dead-lettered 7 messages."},
		{"lost dead letters", `{"max-length":3,"dead-letter-exchange":"missing"}`, 10, 0, "has dropped 7 messages."},
		{"enough room", `{"max-length":10}`, 10, 0, ""},
		{"refusing queue", `{"max-length":3,"overflow":"reject-publish"}`, 10, 0, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
				ch := n.Channel()
				nodetest.Declare(t, ch, "dead")
				nodetest.DeclareFilledQueue(t, ch, "orders", nil, c.count, c.padding)
				file := backUp(n)
				n.ExpectCtl("", "purge_queue", "orders")
				n.ExpectCtl("", "set_policy", "small", "^orders$", c.policy)
				nodetest.PassTime(t, time.Second)

				out, err := n.RunCtl("restore", map[string]string{"force": "true"}, file)
				if reportsLimit := strings.Contains(out, "length limit"); err != nil || !strings.Contains(out, c.want) || reportsLimit != (c.want != "") {
					t.Errorf("want %q, got %v\n%s", c.want, err, out)
				}
			})
		})
	}
}

func TestRestoreDoesNotBlameALimitForRejects(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		nodetest.DeclareFilledQueue(t, ch, "orders", amqp091.Table{"x-max-length": 1000, "x-dead-letter-exchange": "amq.direct"}, 30, 500_000)
		file := backUp(n)
		n.ExpectCtl("", "purge_queue", "orders")
		deliveries := nodetest.ConsumeWithPrefetch(t, ch, "orders", 10)
		go func() {
			for d := range deliveries {
				_ = d.Reject(false) // the channel closes at the end of the test
			}
		}()

		if out, err := n.RunCtl("restore", nil, file); err != nil || strings.Contains(out, "length limit") {
			t.Errorf("got %v\n%s", err, out)
		}
	})
}
