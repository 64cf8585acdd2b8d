package driver

import (
	"net/http"
	"slices"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/sim/remote"
	"warren/test/sim/undo/ops"
)

const (
	narrowLength = 3
	priorityMax  = 2
	keyHeader    = "key"
)

// declare creates whatever is missing of the vhost.
func (p *program) declare(node int) error {
	spec := p.history.Program
	if err := p.request(node, http.MethodPut, "/api/vhosts/"+p.vhost, map[string]any{}, nil); err != nil {
		return err
	}

	all := map[string]any{"configure": ".*", "write": ".*", "read": ".*"}
	if err := p.request(node, http.MethodPut, "/api/permissions/"+p.vhost+"/guest", all, nil); err != nil {
		return err
	}

	if spec.Keeping == ops.ByPolicy {
		policy := map[string]any{"pattern": "^q", "apply-to": "queues", "definition": map[string]any{"keep-acknowledged": p.keepTime()}}
		if err := p.request(node, http.MethodPut, "/api/operator-policies/"+p.vhost+"/keep", policy, nil); err != nil {
			return err
		}
	}

	var methods []wire.Method
	for _, q := range spec.Queues {
		methods = append(methods, wire.QueueDeclare{Queue: q, Durable: true, AutoDelete: q == ops.AutoDelete, Arguments: p.argumentsOf(q)})
	}
	if slices.Contains(spec.Queues, ops.Late) {
		arguments := mq.Table{{Key: "x-delayed-type", Value: "fanout"}}
		methods = append(methods,
			wire.ExchangeDeclare{Exchange: ops.Delayed, Type: "x-delayed-message", Durable: true, Arguments: arguments},
			wire.QueueBind{Queue: ops.Late, Exchange: ops.Delayed})
	}
	return remote.CallOnce(p.Clusters[0], node, p.vhost, methods...)
}

func (p *program) keepTime() string {
	if p.history.Program.KeepMs >= 3_600_000 {
		return "1h"
	}
	return "2s"
}

func (p *program) argumentsOf(queue string) (arguments mq.Table) {
	addIf := func(present bool, key string, value any) {
		if present {
			arguments = append(arguments, mq.Field{Key: key, Value: value})
		}
	}

	spec, isWork := p.history.Program, ops.IsWorkQueue(queue)
	addIf(isWork && spec.Priorities && !spec.ByKey, "x-max-priority", int64(priorityMax))
	addIf(isWork && spec.ByKey, "x-group-header", keyHeader)
	addIf(queue == ops.Dead && spec.IsDeadFull, "x-max-length", int64(1))
	addIf(queue == ops.Dead && spec.IsDeadFull, "x-overflow", "reject-publish")
	addIf(isWork && spec.DeadLetters, "x-dead-letter-exchange", "")
	addIf(isWork && spec.DeadLetters, "x-dead-letter-routing-key", ops.Dead)
	addIf(isWork && spec.Keeping == ops.ByArgument, "x-keep-acknowledged", p.keepTime())
	addIf(isWork && spec.HasDeliveryLimit, "x-delivery-limit", int64(0))
	addIf(queue == ops.Narrow, "x-max-length", int64(narrowLength))
	addIf(queue == ops.Narrow, "x-overflow", "reject-publish")
	addIf(queue == ops.Expiring, "x-expires", int64(ops.ExpiresMs))
	return arguments
}
