package driver

import (
	"cmp"
	"net/http"
	"slices"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/sim/remote"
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

// define creates the feed's user and all that the program needs, unless they exist.
func (w *workload) define(side, node int) error {
	put := func(path string, body map[string]string) error {
		return remote.Request(w.Clusters[side], node, http.MethodPut, path, body, nil)
	}
	err := cmp.Or(
		put("/api/users/"+feedUser, map[string]string{"password": feedPassword, "tags": "standby"}),
		put("/api/vhosts/"+vhost, map[string]string{}),
		put("/api/permissions/"+vhost+"/guest", map[string]string{"configure": ".*", "write": ".*", "read": ".*"}),
		remote.CallOnce(w.Clusters[side], node, vhost, w.declarations()...),
	)
	if err != nil || !slices.Contains(w.Queues, ops.Session) {
		return err
	}
	return w.createSubscriber(side, node)
}

// declarations returns the methods that create the program's queues and exchange.
func (w *workload) declarations() (methods []wire.Method) {
	for _, queue := range w.allQueues() {
		if queue != ops.Session {
			methods = append(methods, w.declaration(queue))
		}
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
		ops.Stream:   {{Key: "x-queue-type", Value: "stream"}, {Key: "x-stream-max-segment-size-bytes", Value: int64(ops.SegmentBytes)}},
	}[queue]
	switch queue {
	case ops.Output:
	case ops.Stream:
		if w.RetainedBytes > 0 {
			arguments = slices.Concat(arguments, mq.Table{{Key: "x-max-length-bytes", Value: int64(w.RetainedBytes)}})
		}
	case ops.Dead, ops.SecondOutput:
		if w.FullAt > 0 {
			arguments = mq.Table{{Key: "x-max-length", Value: int64(w.FullAt)}, {Key: "x-overflow", Value: "reject-publish"}}
		}
	default:
		arguments = slices.Concat(arguments, mq.Table{{Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: ops.Dead}})
	}
	return wire.QueueDeclare{Queue: queue, Durable: true, Arguments: arguments}
}
