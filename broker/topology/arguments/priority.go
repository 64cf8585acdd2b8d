package arguments

import (
	"math"

	"warren/fsm/meta"
	"warren/fsm/queue"
)

const (
	// What a queue of type quorum has without asking for it (RabbitMQ 4.3,
	// "Priority Support in Queues"): the priorities 0 to 31, and 4 for messages
	// that state none.
	quorumPriorityMax     = 31
	quorumPriorityDefault = 4
)

// priorities is what a queue's arguments say of priorities.
type priorities struct {
	Max             uint8 // the highest priority; 0 if all messages are alike
	defaultPriority uint8 // of messages that state none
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

// Rank is a message's rank in dispatch: how far its priority is from the highest.
func (r priorities) Rank(flags, priority uint8) uint8 {
	if !queue.HasPriority(flags, priority) {
		priority = r.defaultPriority
	}
	return r.Max - min(priority, r.Max)
}
