package trash

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// groupTimeout is how long a group may take to list a page.
	groupTimeout = 5 * time.Second
	// listAttempts limits the repetitions of a listing during which the metadata have changed.
	listAttempts = 3
)

// Listing is the content of the trash.
type Listing struct {
	Entries []*Entry // newest first
	// Unavailable lists the groups that have not answered. Their messages are missing from the entries.
	Unavailable []mq.GroupID
}

// Err returns an error if the listing is incomplete.
func (l *Listing) Err() error {
	if len(l.Unavailable) == 0 {
		return nil
	}

	err := mq.Errorf(mq.InternalError, "group %d is unavailable, so its part of the trash is unknown: try again", uint64(l.Unavailable[0]))
	err.ChannelOnly = true
	return err
}

// List returns the entries that can be undone, and those that are being undone.
func (s *Service) List(ctx context.Context) (Listing, error) {
	listing, err := s.list(ctx, 0)
	listing.Entries = slices.DeleteFunc(listing.Entries, s.hasEnded)
	return listing, err
}

// Find returns one entry of List, with all its messages.
func (s *Service) Find(ctx context.Context, id mq.TrashID) (*Entry, error) {
	e, err := s.find(ctx, id)
	if err == nil && (e == nil || s.hasEnded(e)) {
		return nil, meta.NoTrashEntry(id)
	}
	return e, err
}

// find is like Find, but also returns an entry that has ended. The result is nil if nothing is left of it.
func (s *Service) find(ctx context.Context, id mq.TrashID) (*Entry, error) {
	listing, err := s.list(ctx, id)
	if err != nil {
		return nil, err
	}

	i := slices.IndexFunc(listing.Entries, func(e *Entry) bool { return e.ID == id })
	if i < 0 {
		return nil, listing.Err()
	}

	// These have only one queue, so no other group can add to them.
	e := listing.Entries[i]
	if e.Kind == Purge || e.recurs {
		return e, nil
	}
	return e, listing.Err()
}

// hasEnded reports whether an entry only awaits its erasure.
func (s *Service) hasEnded(e *Entry) bool {
	isOff := e.UntilMs == e.AtMs
	return e.isFinished() || !e.IsUndoing && (isOff || e.UntilMs <= s.o.NowMs())
}

// list returns all entries, or those that share queues with the given one.
func (s *Service) list(ctx context.Context, id mq.TrashID) (Listing, error) {
	c, err := s.o.Meta.Current(ctx)
	if err != nil {
		return Listing{}, err
	}

	// A queue that moves meanwhile can be missing from the answers of both its groups.
	for attempt := 1; ; attempt++ {
		view := c.View()
		sets, unavailable := s.collectSets(ctx, view, id)
		if c, err = s.o.Meta.Current(ctx); err != nil {
			return Listing{}, err
		}

		if c.View().RulesIndex() == view.RulesIndex() || attempt == listAttempts || len(unavailable) > 0 {
			return Listing{Entries: joinEntries(view, id, sets), Unavailable: unavailable}, nil
		}
	}
}

// joinEntries needs the View that the groups were asked with. A later one could have deletions that they did not know.
func joinEntries(v *meta.View, id mq.TrashID, sets []Set) []*Entry {
	c := catalog{view: v, entries: map[mq.TrashID]*Entry{}}

	deletions := v.Trash()
	if id != 0 {
		deletions = slices.Values([]*meta.TrashEntry{v.TrashEntry(id)})
	}
	for d := range deletions {
		if d != nil && d.IsDeletion() {
			c.addDeletion(d)
		}
	}

	for i := range sets {
		c.addSet(&sets[i])
	}
	return c.sorted()
}

// collectSets asks the leaders of the groups that can have messages of an entry, or of any if id is 0.
func (s *Service) collectSets(ctx context.Context, v *meta.View, id mq.TrashID) (sets []Set, unavailable []mq.GroupID) {
	type key struct {
		queue mq.QueueID
		entry mq.TrashID
	}
	byKey := map[key]Set{} // a moving queue is in two groups

	var mu sync.Mutex
	groups := groupsOf(v, id)
	_ = forEach(len(groups), func(i int) error {
		found, err := s.listGroup(ctx, groups[i], id)

		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			unavailable = append(unavailable, groups[i])
		}
		for _, set := range found {
			byKey[key{set.Queue, set.Entry}] = set
		}
		return nil
	})

	slices.Sort(unavailable)
	return slices.Collect(maps.Values(byKey)), unavailable
}

func groupsOf(v *meta.View, id mq.TrashID) (groups []mq.GroupID) {
	if d := v.TrashEntry(id); d != nil && d.IsDeletion() {
		for _, q := range d.Queues {
			groups = append(groups, q.Group)
		}
		slices.Sort(groups)
		return slices.Compact(groups)
	}

	for _, g := range v.Groups() {
		if g.ID != mq.MetadataGroup {
			groups = append(groups, g.ID)
		}
	}
	return groups
}

func (s *Service) listGroup(ctx context.Context, g mq.GroupID, id mq.TrashID) (sets []Set, _ error) {
	for from := mq.QueueID(0); ; {
		pageCtx, cancel := context.WithTimeout(ctx, groupTimeout)
		request := Request{Index: s.o.Meta.View().Index(), Selection: Selection{Entry: id}}
		page, err := CallList.Send(pageCtx, s.o.Peers.ToQueue(from, peer.In(g), nil), request)
		cancel()
		if err != nil {
			return nil, err
		}

		sets, from = append(sets, page.Sets...), page.Next
		if from == 0 {
			return sets, nil
		}
	}
}
