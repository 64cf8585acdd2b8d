package driver

import (
	"slices"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/sim/standby/ops"
)

const (
	vhost           = "standby-vhost"
	delayedExchange = "delays"
	keyHeader       = "key"
)

func (w *workload) allQueues() []string {
	return slices.Concat(w.Queues, []string{ops.Dead, ops.Output, ops.SecondOutput})
}

// declarations returns the methods that create the program's queues and exchange.
func (w *workload) declarations() (methods []wire.Method) {
	for _, queue := range w.allQueues() {
		methods = append(methods, w.declaration(queue))
	}
	if !slices.Contains(w.Queues, ops.Delayed) {
		return methods
	}
	arguments := mq.Table{{Key: "x-delayed-type", Value: "fanout"}}
	return append(methods,
		wire.ExchangeDeclare{Exchange: delayedExchange, Type: "x-delayed-message", Durable: true, Arguments: arguments},
		wire.QueueBind{Queue: ops.Delayed, Exchange: delayedExchange})
}

func (w *workload) declaration(queue string) wire.Method {
	arguments := map[string]mq.Table{
		ops.Priority: {{Key: "x-max-priority", Value: int64(2)}},
		ops.Keyed:    {{Key: "x-group-header", Value: keyHeader}},
		ops.Atomic:   {{Key: "x-atomic-transactions", Value: true}},
		ops.Limited:  {{Key: "x-max-length", Value: int64(5)}},
		ops.Stream:   {{Key: "x-queue-type", Value: "stream"}, {Key: "x-stream-max-segment-size-bytes", Value: int64(4096)}},
	}[queue]
	switch queue {
	case ops.Stream, ops.Output:
	case ops.Dead, ops.SecondOutput:
		if w.FullAt > 0 {
			arguments = mq.Table{{Key: "x-max-length", Value: int64(w.FullAt)}, {Key: "x-overflow", Value: "reject-publish"}}
		}
	default:
		arguments = slices.Concat(arguments, mq.Table{{Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: ops.Dead}})
	}
	return wire.QueueDeclare{Queue: queue, Durable: true, Arguments: arguments}
}
