package arguments

import (
	"math"

	"warren/fsm/meta"
	"warren/fsm/queue"
)

const (
	// Quorum queues always have the priorities 0 to 31, with a default of 4 (RabbitMQ 4.3, "Priority Support
	// in Queues").
	quorumPriorityMax     = 31
	quorumPriorityDefault = 4
)

// priorities is a queue's priority configuration.
type priorities struct {
	Max             uint8 // the highest priority; 0 disables priorities
	defaultPriority uint8 // for messages without a priority
}

func prioritiesOf(q *meta.Queue) priorities {
	if n, ok := q.Args.Int("x-max-priority"); ok {
		return priorities{Max: uint8(min(max(n, 0), math.MaxUint8))}
	}
	if kind, _ := q.Args.String("x-queue-type"); kind == "quorum" {
		return priorities{quorumPriorityMax, quorumPriorityDefault}
	}
	return priorities{}
}

// Rank returns a message's dispatch rank: the distance of its priority from the highest.
func (r priorities) Rank(flags, priority uint8) uint8 {
	if !queue.HasPriority(flags, priority) {
		priority = r.defaultPriority
	}
	return r.Max - min(priority, r.Max)
}
