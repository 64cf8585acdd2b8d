package protocols

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

func TestDeclarationsWithNoWaitShareCommitsUpToTheFirstError(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const queues = 300
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		ch, before := nodes[1].Channel(), nodes[1].Broker.View().Index()
		closed := ch.NotifyClose(make(chan *amqp091.Error, 1))

		// A send fails once the channel has closed.
		declareAndBind := func(queue, exchange string) {
			_, _ = ch.QueueDeclare(queue, true, false, false, true, nil)
			_ = ch.QueueBind(queue, "", exchange, true, nil)
		}
		for i := range queues {
			declareAndBind(fmt.Sprint("q", i), "amq.fanout")
		}
		declareAndBind("last", "missing")
		declareAndBind("too-late", "amq.fanout")

		if err := <-closed; !strings.Contains(err.Reason, "no exchange 'missing'") {
			t.Errorf("the channel closed with %v", err)
		}
		v := nodes[2].Broker.View()
		if v.QueueCount() != queues+1 || v.Queue("/", "too-late") != nil || v.BindingCount() != queues {
			t.Errorf("there are %d queues and %d bindings, want %d and %d", v.QueueCount(), v.BindingCount(), queues+1, queues)
		}
		if entries := v.Index() - before; entries > queues/10 {
			t.Errorf("%d queues took %d entries", queues, entries)
		}
	})
}
