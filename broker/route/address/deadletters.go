package address

import (
	"iter"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// DeadLetterTargets returns the queues that dead letters can reach in the vhosts of some queues. It ignores
// binding keys, so it can return too many.
func DeadLetterTargets(v *meta.View, queues iter.Seq[*meta.Queue]) map[mq.QueueID]bool {
	targets, seenVHosts := map[mq.QueueID]bool{}, map[string]bool{}
	for q := range queues {
		if !seenVHosts[q.VHost] {
			seenVHosts[q.VHost] = true
			addDeadLetterTargets(targets, v, q.VHost)
		}
	}
	return targets
}

func addDeadLetterTargets(targets map[mq.QueueID]bool, v *meta.View, vhost string) {
	var exchanges []string
	seen := map[string]bool{"": true}
	addDestination := func(name string, isExchange bool) {
		if !isExchange {
			if q := v.Queue(vhost, name); q != nil {
				targets[q.ID] = true
			}
		} else if !seen[name] {
			seen[name], exchanges = true, append(exchanges, name)
		}
	}
	for q := range v.EachQueue(vhost) {
		switch name, ok := q.EffectiveArgs().String(arguments.DeadLetterExchange); {
		case !ok:
		case name != "":
			addDestination(name, true)
		default:
			key, _ := q.EffectiveArgs().String(arguments.DeadLetterRoutingKey)
			addDestination(key, false)
		}
	}
	for i := 0; i < len(exchanges); i++ {
		for b := range v.BindingsFrom(vhost, exchanges[i]) {
			addDestination(b.Destination, b.ToExchange)
		}
		if x := v.Exchange(vhost, exchanges[i]); x != nil {
			alternate, _ := x.EffectiveArgs().String("alternate-exchange")
			addDestination(alternate, true)
		}
	}
}

// MissingDeadLetterTarget returns the name of a queue's dead-letter exchange if that does not exist. For the default
// exchange, it returns the queue that the routing key names, if that does not exist. At most one result is set.
func MissingDeadLetterTarget(v *meta.View, q *meta.Queue) (exchange, queue string) {
	exchange, isSet := q.EffectiveArgs().String(arguments.DeadLetterExchange)
	key, _ := q.EffectiveArgs().String(arguments.DeadLetterRoutingKey)
	switch {
	case !isSet || q.IsStream():
	case exchange != "" && v.Exchange(q.VHost, exchange) == nil:
		return exchange, ""
	case exchange == "" && v.Queue(q.VHost, key) == nil:
		return "", key
	}
	return "", ""
}
