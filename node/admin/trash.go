package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warren/broker"
	"warren/broker/admin/trash"
	"warren/fsm/meta"
	"warren/internal/tick"
	"warren/management/api"
	"warren/mq"
)

const (
	// trashQueuesShown limits the queues that the description of an entry names.
	trashQueuesShown = 100
	// recallWait is how long one request waits for the messages of an undo or a replay.
	recallWait = 3 * time.Second
	// The search for an entry is repeated for findPatience while a group has no leader.
	findPatience, findPause = 10 * time.Second, 200 * time.Millisecond
)

// Trash lists, undoes and erases the entries of the trash, and replays messages, with a caller's permissions.
type Trash struct {
	Broker *broker.Broker
	MayUse func(user mq.User, vhost string) func(kind, name string) bool // see role.Visibility
	Audit  func(mq.Event)
}

// List returns the entries that the caller may see, in one vhost or, if that is empty, in all.
func (s Trash) List(ctx context.Context, caller api.Caller, vhost string, limit int) (api.TrashList, error) {
	rights, listing, err := s.list(ctx, caller, vhost)
	if err != nil {
		return api.TrashList{}, err
	}

	list := api.TrashList{RetentionMs: rights.visibility.View.TrashRetentionMs(), UnavailableGroups: []uint64{}, Entries: []api.TrashEntry{}}
	for _, g := range listing.Unavailable {
		list.UnavailableGroups = append(list.UnavailableGroups, uint64(g))
	}

	for _, e := range listing.Entries {
		parts, err := rights.visibleParts(ctx, e)
		if asRefusal(err) != nil {
			continue
		} else if err != nil {
			return api.TrashList{}, err
		}

		list.Total++
		if len(list.Entries) < limit {
			list.Entries = append(list.Entries, rights.describe(ctx, e, parts))
		}
	}
	return list, nil
}

// Select implements timeline.Trash.
func (s Trash) Select(ctx context.Context, caller api.Caller, selects func(kind, vhost, queue string) bool) (entries []api.TrashEntry, err error) {
	rights, listing, err := s.list(ctx, caller, "")
	if err != nil {
		return nil, err
	}

	for _, e := range listing.Entries {
		parts, err := rights.visibleParts(ctx, e)
		if asRefusal(err) != nil {
			continue
		} else if err != nil {
			return nil, err
		}

		parts = slices.DeleteFunc(slices.Clone(parts), func(p trash.Part) bool { return p.Messages == 0 || !selects(string(e.Kind), e.VHost, p.Name) })
		if len(parts) > 0 {
			entries = append(entries, describeEntry(e, parts, rights.visibleAuthor(e)))
		}
	}
	return entries, nil
}

// list returns the entries of a vhost, or of all if that is empty. It includes those that the caller may not see.
func (s Trash) list(ctx context.Context, caller api.Caller, vhost string) (*trashRights, trash.Listing, error) {
	rights, err := s.newRights(ctx, caller)
	if err != nil {
		return nil, trash.Listing{}, err
	}

	listing, err := s.Broker.Trash().List(ctx)
	listing.Entries = slices.DeleteFunc(listing.Entries, func(e *trash.Entry) bool { return vhost != "" && e.VHost != vhost })
	return rights, listing, err
}

// describe describes the visible parts of an entry, and what the caller may do with it.
func (r *trashRights) describe(ctx context.Context, e *trash.Entry, parts []trash.Part) api.TrashEntry {
	out := describeEntry(e, parts, r.visibleAuthor(e))
	out.MayErase = r.checkErase(ctx, e) == nil

	// Declaring an object again needs the same permission as erasing it.
	mayDeclare := out.MayErase || r.visibility.View.Queue(e.VHost, e.Name) != nil
	out.MayUndo = mayDeclare && r.checkTransfers(ctx, e, "") == nil
	return out
}

// describeEntry describes an entry as if it had only the given parts.
func describeEntry(e *trash.Entry, parts []trash.Part, author string) api.TrashEntry {
	out := api.TrashEntry{
		ID:          e.ID.String(),
		Kind:        string(e.Kind),
		VHost:       e.VHost,
		Name:        e.Name,
		User:        author,
		RemovedAtMs: e.AtMs,
		KeptUntilMs: e.UntilMs,
		Undoing:     e.IsUndoing,
		QueueCount:  len(parts),
	}

	queues := make([]api.TrashedQueue, len(parts))
	for i, p := range parts {
		queues[i] = api.TrashedQueue{Name: p.Name, Messages: p.Messages, Bytes: p.BodyBytes}
		out.Messages += p.Messages
		out.Bytes += p.BodyBytes
	}

	slices.SortFunc(queues, func(a, b api.TrashedQueue) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Name, b.Name))
	})
	out.Queues = queues[:min(len(queues), trashQueuesShown)]
	return out
}

// Find returns an entry that the caller may see.
func (s Trash) Find(ctx context.Context, caller api.Caller, id mq.TrashID) (api.TrashEntry, error) {
	rights, e, err := s.find(ctx, caller, id)
	if err != nil {
		return api.TrashEntry{}, err
	}

	parts, err := rights.visibleParts(ctx, e)
	if err != nil {
		return api.TrashEntry{}, err
	}
	return rights.describe(ctx, e, parts), nil
}

// find returns the same error for a hidden entry as for a missing one. Only the audit trail shows the refusal.
func (s Trash) find(ctx context.Context, caller api.Caller, id mq.TrashID) (*trashRights, *trash.Entry, error) {
	rights, err := s.newRights(ctx, caller)
	if err != nil {
		return nil, nil, err
	}
	e, err := s.findDespiteElections(ctx, id)
	if err != nil {
		return nil, nil, err
	}

	_, err = rights.visibleParts(ctx, e)
	if refusal := asRefusal(err); refusal != nil {
		s.auditHidden(ctx, e, refusal)
		return nil, nil, meta.NoTrashEntry(id)
	}
	return rights, e, err
}

func (s Trash) auditHidden(ctx context.Context, e *trash.Entry, refusal *mq.Error) {
	author, _ := mq.AuthorOf(ctx)
	event, _ := refusal.Refusal("trash", author, e.VHost)
	event.Object = e.ID.String()
	if needsAdministrator(e) {
		event.VHost = "" // the administrator of a later vhost with that name would see the event
	}
	s.Audit(event)
}

func (s Trash) findDespiteElections(ctx context.Context, id mq.TrashID) (*trash.Entry, error) {
	deadline := time.Now().Add(findPatience)
	for {
		e, err := s.Broker.Trash().Find(ctx, id)
		if !hasCode(err, mq.InternalError) || time.Now().After(deadline) || !tick.Wait(ctx, findPause) {
			return e, err
		}
	}
}

// Erase makes an entry unrecoverable.
func (s Trash) Erase(ctx context.Context, caller api.Caller, id mq.TrashID) (api.Erased, error) {
	rights, e, err := s.find(ctx, caller, id)
	if err != nil {
		return api.Erased{}, err
	}
	if err := rights.checkErase(ctx, e); err != nil {
		return api.Erased{}, err
	}
	return api.Erased{Entries: 1, Messages: e.Messages}, s.Broker.Trash().Erase(ctx, []*trash.Entry{e})
}

// Empty erases the entries that the caller may erase, in one vhost or, if that is empty, in all. If a group is
// unavailable, it erases the rest and returns an error.
func (s Trash) Empty(ctx context.Context, caller api.Caller, vhost string) (erased api.Erased, _ error) {
	rights, listing, err := s.list(ctx, caller, vhost)
	if err != nil {
		return erased, err
	}

	var entries []*trash.Entry
	for _, e := range listing.Entries {
		if _, err := rights.visibleParts(ctx, e); asRefusal(err) != nil {
			continue
		}

		switch err := rights.checkErase(ctx, e); {
		case asRefusal(err) != nil:
			erased.Refused++
		case err != nil:
			return api.Erased{}, err
		default:
			entries = append(entries, e)
			erased.Entries++
			erased.Messages += e.Messages
		}
	}
	return erased, cmp.Or(s.Broker.Trash().Erase(ctx, entries), listing.Err())
}

// SetRetention sets how long the trash keeps its entries. The caller must be an administrator.
func (s Trash) SetRetention(ctx context.Context, d time.Duration) error {
	return s.Broker.Trash().SetRetention(ctx, d)
}

// KeepFetched implements command.Trash.
func (s Trash) KeepFetched(ctx context.Context, q *meta.Queue, held []mq.Held, verdict mq.Verdict) (entries []string, _ error) {
	return s.Broker.Trash().KeepFetched(ctx, q, held, verdict)
}
