package trash

import (
	"context"
	"slices"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// An undo that appends to a stream stops when that stream is deleted. Its entry stays whole, so some messages are in the
// trash twice. Only that destination can recognize them, and only while it is the same stream. Until one of the two is
// erased, the entry therefore continues only into that destination, and the destination returns only by being restored.

// checkStoppedJoins refuses the transfers of streams that would repeat the messages of a stopped undo.
func (s *Service) checkStoppedJoins(ctx context.Context, e *Entry, transfers []*Transfer) error {
	joins, err := s.listBegunJoins(ctx, e, transfers)
	if err != nil {
		return err
	}

	v := s.o.Meta.View()
	for _, join := range joins {
		for _, t := range transfers {
			switch {
			case join.Queue == t.Queue && join.Entry == e.selection().Entry:
				err = checkJoinContinues(v, &join, t)
			case join.JoinedInto == t.Queue && appendsDeletedStream(e, t):
				err = refuseAppendingOfDestination(v, &join, t)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func appendsDeletedStream(e *Entry, t *Transfer) bool { return e.IsDeletion() && t.into.ID != 0 }

// listBegunJoins returns the sets that have a JoinedInto, from the groups that can matter to the transfers.
func (s *Service) listBegunJoins(ctx context.Context, e *Entry, transfers []*Transfer) (joins []Set, _ error) {
	for _, g := range groupsOf(s.o.Meta.View(), 0) {
		matters := func(t *Transfer) bool { return t.Group == g || appendsDeletedStream(e, t) }
		if !g.Streams() || !slices.ContainsFunc(transfers, matters) {
			continue
		}

		sets, err := s.listGroup(ctx, g, 0)
		if err != nil {
			return nil, (&Listing{Unavailable: []mq.GroupID{g}}).Err()
		}
		joins = append(joins, slices.DeleteFunc(sets, func(set Set) bool { return set.JoinedInto == 0 })...)
	}
	return joins, nil
}

// checkJoinContinues refuses another destination than the earlier one, unless that is erased.
func checkJoinContinues(v *meta.View, join *Set, t *Transfer) error {
	switch earlier := v.QueueByID(join.JoinedInto); {
	case join.JoinedInto == t.into.ID:
	case earlier != nil:
		return mq.Errorf(mq.PreconditionFailed, "nothing was changed, because some messages of stream '%s' are already in stream '%s': "+
			"name that stream with --to STREAM", t.Name, earlier.Name)
	case v.KeepsStream(join.JoinedInto):
		return mq.Errorf(mq.PreconditionFailed, "nothing was changed, because some messages of stream '%s' are already in the deleted stream "+
			"of entry %s: undo that first, or erase it", t.Name, v.DeletionOf(join.JoinedInto).ID)
	}
	return nil
}

func refuseAppendingOfDestination(v *meta.View, join *Set, t *Transfer) error {
	source := join.Entry
	if source == queue.DeletionEntry {
		if !v.KeepsStream(join.Queue) {
			return nil // it was erased since the listing
		}
		source = v.DeletionOf(join.Queue).ID
	}

	return mq.Errorf(mq.PreconditionFailed, "nothing was changed, because stream '%s' has some of the messages of entry %s, so it cannot be appended "+
		"to another: delete any newer stream '%s' and undo without --to, or erase that entry", t.Name, source, t.Name)
}
