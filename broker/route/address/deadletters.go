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
	r := newReach(v, vhost, targets)
	for q := range v.EachQueue(vhost) {
		if exchange, ok := q.EffectiveArgs().String(arguments.DeadLetterExchange); ok {
			key, _ := q.EffectiveArgs().String(arguments.DeadLetterRoutingKey)
			r.addRoute(exchange, key)
		}
	}
	r.followBindings()
}

// Targets is like DeadLetterTargets, for the dead letters or delayed messages with one address.
func (a *Address) Targets(v *meta.View) map[mq.QueueID]bool {
	r := newReach(v, a.VHost, map[mq.QueueID]bool{})
	if a.Why == DelayOver && !a.IsDueInQueue() {
		r.add(a.Queue, true)
	} else {
		r.addRoute(a.Exchange, a.Key)
	}
	r.followBindings()
	return r.targets
}

// reach collects the queues behind some exchanges of a vhost.
type reach struct {
	view      *meta.View
	vhost     string
	targets   map[mq.QueueID]bool
	exchanges []string
	seen      map[string]bool
}

func newReach(v *meta.View, vhost string, targets map[mq.QueueID]bool) *reach {
	return &reach{view: v, vhost: vhost, targets: targets, seen: map[string]bool{"": true}}
}

// addRoute uses the key only for the default exchange.
func (r *reach) addRoute(exchange, key string) {
	if exchange == "" {
		r.add(key, false)
	} else {
		r.add(exchange, true)
	}
}

func (r *reach) add(name string, isExchange bool) {
	if !isExchange {
		if q := r.view.Queue(r.vhost, name); q != nil {
			r.targets[q.ID] = true
		}
	} else if !r.seen[name] {
		r.seen[name], r.exchanges = true, append(r.exchanges, name)
	}
}

func (r *reach) followBindings() {
	for i := 0; i < len(r.exchanges); i++ {
		for b := range r.view.BindingsFrom(r.vhost, r.exchanges[i]) {
			r.add(b.Destination, b.ToExchange)
		}
		if x := r.view.Exchange(r.vhost, r.exchanges[i]); x != nil {
			alternate, _ := x.EffectiveArgs().String("alternate-exchange")
			r.add(alternate, true)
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
