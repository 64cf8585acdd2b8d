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
	found, done := map[mq.QueueID]bool{}, map[string]bool{}
	for q := range queues {
		if !done[q.VHost] {
			done[q.VHost] = true
			addDeadLetterTargets(found, v, q.VHost)
		}
	}
	return found
}

func addDeadLetterTargets(found map[mq.QueueID]bool, v *meta.View, vhost string) {
	var exchanges []string
	seen := map[string]bool{"": true}
	reach := func(name string, isExchange bool) {
		if !isExchange {
			if q := v.Queue(vhost, name); q != nil {
				found[q.ID] = true
			}
		} else if !seen[name] {
			seen[name], exchanges = true, append(exchanges, name)
		}
	}
	for q := range v.EachQueue(vhost) {
		switch name, ok := q.Effective().String(arguments.DeadLetterExchange); {
		case !ok:
		case name != "":
			reach(name, true)
		default:
			key, _ := q.Effective().String(arguments.DeadLetterRoutingKey)
			reach(key, false)
		}
	}
	for i := 0; i < len(exchanges); i++ {
		for b := range v.BindingsFrom(vhost, exchanges[i]) {
			reach(b.Destination, b.ToExchange)
		}
		if x := v.Exchange(vhost, exchanges[i]); x != nil {
			alternate, _ := x.Effective().String("alternate-exchange")
			reach(alternate, true)
		}
	}
}
