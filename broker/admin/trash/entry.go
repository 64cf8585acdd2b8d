package trash

import (
	"cmp"
	"maps"
	"slices"

	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// Kind says what has removed the contents of an entry. The values appear in the HTTP API and in ctl.
type Kind string

// The values of Kind.
const (
	Purge            Kind = "purge"
	DeletedMessages  Kind = "deleted_messages"
	PolicyDrop       Kind = "policy"
	ChangeDrop       Kind = "queue_change"
	DeletedQueue     Kind = "deleted_queue"
	ExpiredQueue     Kind = "expired_queue"
	AutoDeletedQueue Kind = "auto_deleted_queue"
	DeletedExchange  Kind = "deleted_exchange"
	DeletedVHost     Kind = "deleted_vhost"

	// The entries of the remaining kinds grow for as long as their cause recurs.
	DeliveryLimit Kind = "delivery_limit"
	FormerTTL     Kind = "former_ttl"
	Get           Kind = "get"
	NoDestination Kind = "no_destination"
	NoRoom        Kind = "no_room"
)

var (
	kindOfCause = map[queue.Cause]Kind{
		queue.ByPurge:     Purge,
		queue.BySelection: DeletedMessages,
		queue.ByPolicy:    PolicyDrop,
		queue.ByChange:    ChangeDrop,

		queue.ByDeliveryLimit: DeliveryLimit,
		queue.ByFormerTTL:     FormerTTL,
		queue.ByGet:           Get,
		queue.ByNoDestination: NoDestination,
		queue.ByNoRoom:        NoRoom,
	}

	kindOfDeletion = map[meta.TrashKind]Kind{
		meta.TrashedQueue:            DeletedQueue,
		meta.TrashedExpiredQueue:     ExpiredQueue,
		meta.TrashedAutoDeletedQueue: AutoDeletedQueue,
		meta.TrashedExchange:         DeletedExchange,
		meta.TrashedVHost:            DeletedVHost,
	}
)

// Entry is what one command or one event has removed.
type Entry struct {
	ID     mq.TrashID
	Kind   Kind
	VHost  string
	Name   string // of the queue, exchange, vhost or policy
	Author string // empty if the broker has removed it

	// AtMs is the time of the latest removal, and UntilMs the end of its retention. SinceMs is that of the first.
	SinceMs, AtMs, UntilMs int64
	Size
	IsUndoing bool

	// OfEarlierVHost is set if the entry's vhost is deleted. Permissions in a vhost with its name do not apply to it.
	OfEarlierVHost bool
	// Parts has one element for each queue, by ID. Those of a deletion may have no messages.
	Parts []Part

	deletion   *meta.TrashEntry // nil unless the entry is that of a deletion
	older      olderSets
	recurs     bool
	resumption *address.Address // nil unless an undo sends the messages on, instead of back
}

// olderSets describes the messages that the queues of a deletion have in other entries.
type olderSets struct {
	Size
	entries           []*Entry // each with one part
	exists, isUndoing bool
}

// Part holds the messages that one queue has in an entry.
type Part struct {
	Queue mq.QueueID
	Group mq.GroupID
	Name  string
	Role  meta.Role // RoleDelayed if Name is that of a delayed exchange
	Size
	IsUndoing bool

	wasDeleted bool // the queue was deleted when the entry was listed
}

// IsDeletion reports whether an undo of the entry recreates objects.
func (e *Entry) IsDeletion() bool { return e.deletion != nil }

// selection names the entry's set in each of its queues.
func (e *Entry) selection() Selection {
	if e.IsDeletion() {
		return Selection{Entry: queue.DeletionEntry}
	}
	return Selection{Entry: e.ID}
}

// catalog joins the sets of the groups with the metadata.
type catalog struct {
	view    *meta.View
	entries map[mq.TrashID]*Entry
}

func (c *catalog) addDeletion(d *meta.TrashEntry) {
	e := &Entry{
		ID:             d.ID,
		Kind:           kindOfDeletion[d.Kind],
		VHost:          d.VHost,
		Name:           d.Name,
		Author:         d.Author,
		AtMs:           d.AtMs,
		IsUndoing:      c.view.IsUndoing(d),
		OfEarlierVHost: d.VHostVersion != c.view.VHostVersion(d.VHost),
		deletion:       d,
	}
	for _, q := range d.Queues {
		e.Parts = append(e.Parts, Part{Queue: q.ID, Group: q.Group, Name: q.Name, Role: q.Role, IsUndoing: c.view.QueueByID(q.Into) != nil})
	}
	c.entries[d.ID] = e
}

// addSet adds a set to its entry. The deletions must have been added.
func (c *catalog) addSet(set *Set) {
	deletion := c.view.DeletionOf(set.Queue)
	if deletion != nil && c.entries[deletion.ID] != nil {
		e := c.entries[deletion.ID]
		if set.Entry == queue.DeletionEntry {
			e.part(set.Queue).Size = set.Size
			e.add(set.Size)
		} else {
			e.older.add(set.Size)
			e.older.exists = true
			e.older.isUndoing = e.older.isUndoing || set.IsUndoing
			if set.Entry != PendingEntry {
				e.older.entries = append(e.older.entries, &Entry{ID: set.Entry, Parts: []Part{{Queue: set.Queue, Group: set.Group}}})
			}
		}
	}
	if set.Entry == queue.DeletionEntry || set.Entry == PendingEntry {
		return
	}

	part := Part{Queue: set.Queue, Group: set.Group, Size: set.Size, IsUndoing: set.IsUndoing}
	e := &Entry{ID: set.Entry, Kind: kindOfCause[set.Cause], Author: set.Author, SinceMs: set.SinceMs, recurs: set.Cause.Recurs()}
	if set.Address != "" {
		e.resumption, _, _ = address.Parse([]byte(set.Address)) // a leader has encoded it
	}
	switch q := c.view.QueueByID(set.Queue); {
	case q != nil:
		e.VHost, part.Name, part.Role = q.VHost, q.Name, q.Role
	case deletion != nil:
		e.VHost, part.Name, part.Role = deletion.VHost, deletion.Queue(set.Queue).Name, deletion.Queue(set.Queue).Role
		e.OfEarlierVHost, part.wasDeleted = deletion.VHostVersion != c.view.VHostVersion(e.VHost), true
	default:
		return // its queue was deleted permanently
	}
	e.Name = cmp.Or(set.Policy, part.Name)

	if c.entries[e.ID] == nil {
		c.entries[e.ID] = e
	}
	e = c.entries[e.ID]
	e.Parts = append(e.Parts, part)
	e.add(set.Size)
	e.AtMs, e.IsUndoing = max(e.AtMs, set.AtMs), e.IsUndoing || set.IsUndoing
}

// part returns the part of a queue that a deletion lists.
func (e *Entry) part(id mq.QueueID) *Part { return &e.Parts[e.deletion.QueueIndex(id)] }

// sorted returns all entries, the one that has begun last first. It includes those that have ended.
func (c *catalog) sorted() []*Entry {
	for _, e := range c.entries {
		e.SinceMs, e.UntilMs = cmp.Or(e.SinceMs, e.AtMs), e.AtMs+c.view.TrashRetentionMs()
		slices.SortFunc(e.Parts, func(a, b Part) int { return cmp.Compare(a.Queue, b.Queue) })
	}
	return slices.SortedFunc(maps.Values(c.entries), func(a, b *Entry) int {
		return cmp.Or(cmp.Compare(b.SinceMs, a.SinceMs), cmp.Compare(b.serial(), a.serial()), cmp.Compare(a.ID, b.ID))
	})
}

func (e *Entry) serial() uint64 {
	if !e.IsDeletion() {
		return 0
	}
	return e.deletion.Serial
}

// isFinished reports whether a deletion has been undone or erased, and only its record may remain.
func (e *Entry) isFinished() bool {
	if !e.IsDeletion() {
		return false
	}
	return e.deletion.Ended || e.deletion.HasDestinations() && e.Messages == 0
}

// isSending reports whether some messages of the entry are on their way to a destination that exists.
func (e *Entry) isSending() bool {
	return slices.ContainsFunc(e.Parts, func(p Part) bool { return p.IsUndoing && p.Messages > 0 })
}
