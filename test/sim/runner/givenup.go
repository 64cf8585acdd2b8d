package runner

import (
	"fmt"
	"net/http"
	"slices"

	"warren/management/api"
	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
	"warren/test/sim/remote"
	"warren/test/sim/schedule"
)

// Whatever the workload, a message that a durable queue has given up must be in the trash. The models check that a queue
// counts only the removals that the clients have caused, and this check that the others are kept.

// givenUpProperty is violated if the trash lacks such a message.
const givenUpProperty = "conservation"

type queueName struct{ vhost, name string }

type countedQueue struct {
	VHost, Name        string
	Durable, Exclusive bool
	Removals           struct{ Reasons map[string]uint64 }
}

func (q *countedQueue) givenUp() uint64 {
	reasons := q.Removals.Reasons
	return reasons["delivery_limit"] + reasons["dead_letter_unroutable"] + reasons["dead_letter_destination_full"]
}

// mayShrinkTrash reports whether kept messages may leave the trash before the end. The undo workload follows each of them.
func (w *World) mayShrinkTrash() bool {
	erases := func(f Fault) bool {
		return slices.Contains([]fault.Kind{fault.ShortDisk, fault.FullDisk, fault.ClockJump}, f.Fault.Kind)
	}
	return slices.Contains(w.Schedule.Workloads(), schedule.Undo) || slices.ContainsFunc(w.Faults, erases)
}

// checkGivenUp compares the counters of the healed clusters with their trash, and returns the violations.
func (w *World) checkGivenUp() (violations []string) {
	if w.mayShrinkTrash() {
		return nil
	}

	for side, c := range w.Clusters {
		var queues []countedQueue
		if remote.Request(c, 0, http.MethodGet, "/api/queues", nil, &queues) != nil { // a workload may have stopped this side
			continue
		}

		queues = slices.DeleteFunc(queues, func(q countedQueue) bool { return !q.Durable || q.Exclusive || q.givenUp() == 0 })
		if len(queues) == 0 {
			continue
		}

		kept := w.CountKept(side, "delivery_limit", "no_destination", "no_room", "policy", "queue_change")
		for _, q := range queues {
			if n, isComplete := kept(q.VHost, q.Name); isComplete && n < q.givenUp() {
				violations = append(violations, fmt.Sprintf("side %d: %s of %s has given up %d messages, and the trash has %d", side, q.Name, q.VHost, q.givenUp(), n))
			}
		}
	}
	return violations
}

// CountKept returns how many messages each queue of a side has in the entries of some kinds. isComplete is false if some
// may be missing for a valid reason.
func (w *World) CountKept(side int, kinds ...string) func(vhost, queue string) (n uint64, isComplete bool) {
	var listing struct {
		Entries     []api.TrashEntry
		Unavailable []any `json:"unavailable_groups"`
	}
	err := remote.Request(w.Clusters[side], 0, http.MethodGet, "/api/warren/trash", nil, &listing)

	counts := map[queueName]uint64{}
	for _, e := range listing.Entries {
		for _, q := range e.Queues {
			if slices.Contains(kinds, e.Kind) {
				counts[queueName{e.VHost, q.Name}] += q.Messages
			}
		}
	}

	isListed := err == nil && len(listing.Unavailable) == 0 && !w.mayShrinkTrash()
	return func(vhost, queue string) (uint64, bool) {
		return counts[queueName{vhost, queue}], isListed && !w.mayBeMadeDurable(queue)
	}
}

// mayBeMadeDurable reports whether a queue's counters may include what it gave up while it was transient.
func (w *World) mayBeMadeDurable(queue string) bool {
	return slices.ContainsFunc(schedule.StepsOf[*queueops.Step](w.Schedule), func(s *queueops.Step) bool {
		return s.Durable && s.Queue == queue
	})
}
