package trash

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
)

const (
	// measureTimeout limits the question how large a deletion with several queues is. Only the timeline needs the answer.
	measureTimeout = 250 * time.Millisecond
	// followerPercent is the part of a full follower's space that messages may take. The rest is for unused parts of
	// their files, and for the log.
	followerPercent = 80
	// LargeBytes is the size from which an entry is large. The newest such entry goes last, because it is the likeliest
	// mistake, and steady traffic would otherwise push it out before anyone has noticed.
	LargeBytes = 16 << 20
)

// Messages that are being erased anyway count before all others. The newest large entry follows the others, and then
// those that a replay has yet to send.
const (
	AgeOfErased      = 0
	AgeOfNewestLarge = math.MaxInt64 - 1
	AgeOfReplayed    = math.MaxInt64
)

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

// Goal says which kept messages of this node's replicas give way.
type Goal struct {
	// BytesMax is how much may stay. It is a size and not an amount, so that nodes with equal disks erase the same
	// messages, and not each its own.
	BytesMax int64
	// SinceMs, if set, spares what was removed earlier.
	SinceMs int64
	// Node says whose disk needs the space, if not that of this node.
	Node string

	only Group // if set, the other groups do not count
}

// Order changes which kept messages give way first.
type Order struct {
	SinceMs int64 // see Goal
	LastMs  int64 // the entries of the trash with this time go last
}

// KeptBytes returns the size of the kept messages in this node's replicas.
func (s *Service) KeptBytes() int64 { return keptBytesOf(s.o.Groups()) }

func keptBytesOf(groups []Group) (bytes int64) {
	for _, g := range groups {
		bytes += g.KeptBytes()
	}
	return bytes
}

// GiveWay has the oldest kept messages of this node's replicas erased in the whole cluster. It spares those that are
// being undone. The result is false if it has found nothing to erase.
func (s *Service) GiveWay(ctx context.Context, goal Goal) (found bool, _ error) {
	if !s.hasPortions(goal) {
		return false, nil
	}
	c, err := s.o.Meta.Current(ctx)
	if err != nil || c.View().IsPassive() {
		return false, err
	}

	portions := s.selectOldest(c.View(), goal)
	sets, deletions := splitDeletions(c.View(), portions)
	return len(portions) > 0, errors.Join(s.eraseDeletions(ctx, c, deletions, goal), s.erasePortions(ctx, c, sets, goal))
}

// GiveWayToFollower lets a group's kept messages give way until all its messages fit into bytesMax, if that is
// possible. A follower with a full disk cannot learn of a purge, and so cannot ask for this itself.
func (s *Service) GiveWayToFollower(ctx context.Context, g Group, follower string, bytesMax int64) error {
	queued := g.BodyBytes() - g.KeptBytes()
	if queued > bytesMax {
		return nil
	}

	_, err := s.GiveWay(ctx, Goal{BytesMax: bytesMax/100*followerPercent - queued, Node: follower, only: g})
	return err
}

func (s *Service) groupsFor(goal Goal) []Group {
	if goal.only != nil {
		return []Group{goal.only}
	}
	return s.o.Groups()
}

// hasPortions saves the metadata leader a request while nothing can be erased.
func (s *Service) hasPortions(goal Goal) bool {
	v, groups := s.o.Meta.View(), s.groupsFor(goal)
	if keptBytesOf(groups) <= goal.BytesMax {
		return false
	}
	return slices.ContainsFunc(groups, func(g Group) bool { return len(g.OldestKept(v, Order{SinceMs: goal.SinceMs}, 1)) > 0 })
}

func (s *Service) selectOldest(v *meta.View, goal Goal) []Portion {
	groups := s.groupsFor(goal)
	excess := keptBytesOf(groups) - goal.BytesMax

	order := Order{SinceMs: goal.SinceMs}
	for _, g := range groups {
		order.LastMs = max(order.LastMs, g.NewestLargeMs(v))
	}

	var portions []Portion
	for _, g := range groups {
		portions = append(portions, g.OldestKept(v, order, excess)...)
	}
	slices.SortStableFunc(portions, func(a, b Portion) int { return cmp.Compare(a.Age, b.Age) })

	// What another node has erased meanwhile is missing from the portions, and must not be made up for.
	excess = min(excess, keptBytesOf(groups)-goal.BytesMax)

	n := 0
	for ; n < len(portions) && excess > 0; n++ {
		excess -= portions[n].StoredBytes
	}
	return spareUnneeded(portions[:n], -excess)
}

// spareUnneeded leaves out the newest portions that fit into the surplus which a large last one frees. It would otherwise
// take the whole trash along.
func spareUnneeded(portions []Portion, surplus int64) (needed []Portion) {
	for _, p := range slices.Backward(portions) {
		if p.StoredBytes <= surplus && p.Age != AgeOfErased {
			surplus -= p.StoredBytes
		} else {
			needed = append(needed, p)
		}
	}
	slices.Reverse(needed)
	return needed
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

func (s *Service) erasePortions(ctx context.Context, c meta.Current, portions []Portion, goal Goal) error {
	return forEach(len(portions), func(i int) error {
		p := &portions[i]
		report, err := s.ask(ctx, p.Queue, p.Group, Request{Action: Erase, Selection: p.Selection, SparesUndo: true})
		if err == nil && p.Group.Streams() { // its leader has only measured the set
			err = s.commandStream(ctx, p.Group, p.Queue, stream.Erase(p.Selection.Entry, bool(spareUndos)))
		}

		if err == nil && report.Selected.Messages > 0 { // otherwise another node was first
			s.noteGaveWay(describePortion(c.View(), p, report.Selected), goal)
		}
		return err
	})
}

func (s *Service) eraseDeletions(ctx context.Context, _ meta.Current, deletions []*Entry, goal Goal) error {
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
				s.noteGaveWay(describeDeletion(batch[i]), goal)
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
