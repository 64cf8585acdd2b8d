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

// Priorities is a queue's priority configuration.
type Priorities struct {
	Max             uint8 // the highest priority; 0 disables priorities
	defaultPriority uint8 // for messages without a priority
	isAmbiguous     bool  // without its argument, the queue would have as many ranks, but another default

	// UndoneFirst gives each priority a second rank, for the messages that an undo has brought back. No argument sets it.
	UndoneFirst bool
}

func prioritiesOf(q *meta.Queue) Priorities {
	isQuorum := q.Type() == "quorum"
	if n, ok := q.Args.Int("x-max-priority"); ok {
		return Priorities{Max: uint8(min(max(n, 0), math.MaxUint8)), isAmbiguous: isQuorum && n == quorumPriorityMax}
	}
	if isQuorum {
		return Priorities{Max: quorumPriorityMax, defaultPriority: quorumPriorityDefault}
	}
	return Priorities{}
}

// MarkCount returns the number of high-water marks that a queue stores if they differ by rank, or 0 if they must not. It
// differs for any two Priorities that one queue can have, unless it is 0.
func (r Priorities) MarkCount() int {
	if r.Max == 0 || r.isAmbiguous || r.UndoneFirst {
		return 0
	}
	return int(r.Max) + 1
}

// Ranks returns the number of ranks.
func (r Priorities) Ranks() int {
	if r.UndoneFirst {
		return 2 * (int(r.Max) + 1)
	}
	return int(r.Max) + 1
}

// Rank returns a message's dispatch rank. It grows with the distance of its priority from the highest.
func (r Priorities) Rank(flags, priority uint8) uint16 {
	if !queue.HasPriority(flags, priority) {
		priority = r.defaultPriority
	}

	distance := uint16(r.Max - min(priority, r.Max))
	switch {
	case !r.UndoneFirst:
		return distance
	case flags&queue.Undone != 0:
		return 2 * distance
	}
	return 2*distance + 1
}
