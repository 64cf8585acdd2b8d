package backup

import (
	"cmp"
	"fmt"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// UnavailableError means that a complete backup is impossible, because the groups of some queues have no
// majority.
type UnavailableError struct{ Queues []*meta.Queue }

// Error implements error.
func (e *UnavailableError) Error() string {
	return fmt.Sprintf("%d queues or streams are unavailable", len(e.Queues))
}

// checkComplete returns an UnavailableError if the groups have any queue that belongs in a backup.
func checkComplete(v *meta.View, unavailable []mq.GroupID) error {
	if queues := queuesOf(v, unavailable); len(queues) > 0 {
		return &UnavailableError{queues}
	}
	return nil
}

// queuesOf returns the queues of groups that can have messages, sorted by vhost and name. A queue group
// without any may still hold the dead letters of deleted queues, and appears as a record that has only a Group.
func queuesOf(v *meta.View, groups []mq.GroupID) (queues []*meta.Queue) {
	for _, g := range groups {
		before := len(queues)
		for q := range v.QueuesOf(g) {
			if q.Role != meta.RoleDeduplication {
				queues = append(queues, q)
			}
		}
		if len(queues) == before && !g.Streams() {
			queues = append(queues, &meta.Queue{Group: g})
		}
	}
	slices.SortFunc(queues, func(a, b *meta.Queue) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return queues
}

// Omitted returns the queues and streams of the groups that were not captured. Without their receipts they are
// taken to lack every message, so Each and EachPart can still yield messages that were on their way to them.
func (r *Reader) Omitted() []*meta.Queue { return queuesOf(r.view, r.unavailable) }
