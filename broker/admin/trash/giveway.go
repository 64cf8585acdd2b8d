package trash

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/internal/sortby"
	"warren/mq"
)

// measureTimeout limits the question how large a deletion with several queues is. Only the timeline needs the answer.
const measureTimeout = 250 * time.Millisecond

// Portion is kept messages of one queue that can be erased on their own, as a replica has them.
type Portion struct {
	Queue mq.QueueID
	Group mq.GroupID
	// Selection is a set of the trash, or the acknowledged messages up to the end of its Period.
	Selection Selection
	Cause     queue.Cause
	// Age orders the erasures. It is the time of the removal in milliseconds, unless the messages go first or last.
	Age int64
	Size
}

// KeptBytes returns the size of the kept messages in this node's replicas.
func (s *Service) KeptBytes() (bytes int64) {
	for _, g := range s.o.Groups() {
		bytes += g.KeptBytes()
	}
	return bytes
}

// GiveWay has the oldest kept messages of this node's replicas erased in the whole cluster, until at most bytesMax remain
// on this node. It spares those that are being undone. The result is false if it has found nothing to erase.
//
// The goal is a size and not an amount, so that nodes with equal disks erase the same messages, and not each its own.
func (s *Service) GiveWay(ctx context.Context, bytesMax int64) (found bool, _ error) {
	c, err := s.o.Meta.Current(ctx)
	if err != nil || c.View().IsPassive() {
		return false, err
	}

	portions := s.selectOldest(c.View(), bytesMax)
	sets, deletions := splitDeletions(c.View(), portions)
	return len(portions) > 0, errors.Join(s.eraseDeletions(ctx, c, deletions), s.erasePortions(ctx, c, sets))
}

func (s *Service) selectOldest(v *meta.View, bytesMax int64) []Portion {
	var portions []Portion
	excess := s.KeptBytes() - bytesMax
	for _, g := range s.o.Groups() {
		portions = append(portions, g.OldestKept(v, excess)...)
	}
	sortby.StableFunc(portions, func(a, b Portion) int { return cmp.Compare(a.Age, b.Age) })

	// What another node has erased meanwhile is missing from the portions, and must not be made up for.
	excess = min(excess, s.KeptBytes()-bytesMax)

	n := 0
	for ; n < len(portions) && excess > 0; n++ {
		excess -= portions[n].StoredBytes
	}
	return portions[:n]
}

// splitDeletions separates the portions that leaders erase from the deletions, which the metadata erase as a whole. The
// portions of a queue's acknowledged messages become one.
func splitDeletions(v *meta.View, portions []Portion) (sets []Portion, deletions []*Entry) {
	c := catalog{view: v, entries: map[mq.TrashID]*Entry{}}
	ackedAt := map[mq.QueueID]int{} // index into sets

	for _, p := range portions {
		d := v.DeletionOf(p.Queue)
		i, hasAcked := ackedAt[p.Queue]
		switch {
		case v.IsDeleted(p.Queue) && d == nil: // its group is erasing it
		case p.Selection.IsAcked && hasAcked:
			sets[i].Selection.Period.ToMs = p.Selection.Period.ToMs
		case p.Selection.IsAcked:
			ackedAt[p.Queue], sets = len(sets), append(sets, p)
		case p.Selection.Entry != queue.DeletionEntry:
			sets = append(sets, p)
		case d != nil && !d.Ended:
			if c.entries[d.ID] == nil {
				c.addDeletion(d)
				deletions = append(deletions, c.entries[d.ID])
			}
			c.entries[d.ID].add(p.Size)
		}
	}
	return sets, deletions
}

func (s *Service) erasePortions(ctx context.Context, c meta.Current, portions []Portion) error {
	return forEach(len(portions), func(i int) error {
		p := &portions[i]
		report, err := s.ask(ctx, p.Queue, p.Group, Request{Action: Erase, Selection: p.Selection, SparesUndo: true})
		if err == nil && p.Group.Streams() { // its leader has only measured the set
			err = s.commandStream(ctx, p.Group, p.Queue, stream.Erase(p.Selection.Entry, bool(spareUndos)))
		}

		if err == nil && report.Selected.Messages > 0 { // otherwise another node was first
			s.noteErasure(describePortion(c.View(), p, report.Selected))
		}
		return err
	})
}

func (s *Service) eraseDeletions(ctx context.Context, _ meta.Current, deletions []*Entry) error {
	s.measureDeletions(ctx, deletions)

	for batch := range slices.Chunk(deletions, erasuresPerEntry) {
		ops := make([]meta.Op, len(batch))
		for i, e := range batch {
			ops[i] = meta.TrashErase{ID: e.ID, KeepsOlderSets: true, SparesUndo: true}
		}

		results, err := s.o.Meta.Propose(ctx, ops...)
		if err != nil {
			return err
		}
		for i, r := range results {
			if isErased, _ := r.Value.(bool); isErased {
				s.noteErasure(describeDeletion(batch[i]))
			}
		}
	}
	return nil
}

// measureDeletions completes the sizes of the deletions with several queues, of which only some may have been selected.
func (s *Service) measureDeletions(ctx context.Context, deletions []*Entry) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	_ = forEach(len(deletions), func(i int) error {
		if len(deletions[i].Parts) == 1 || ctx.Err() != nil {
			return nil
		}

		whole, err := s.find(ctx, deletions[i].ID)
		if whole != nil && whole.Messages > deletions[i].Messages {
			deletions[i].Size = whole.Size
		}
		return err
	})
}
