package meta

import (
	"cmp"
	"iter"
	"slices"
	"strconv"

	"warren/internal/fields"
	"warren/mq"
)

// The operation that deletes a durable queue, an exchange or a vhost also stores an entry of the trash, with the
// definitions that it has removed. The entry decides whether a deleted queue keeps its messages: its group erases them
// once the queue is deleted and no entry lists it. That is safe by any View, because the entry is created together with
// the deletion, and is never created again.
//
// A policy or a QueueChange that tightens the limits of queues also leaves an entry, by which their leaders keep what they drop for it.
// A purge leaves none: its messages describe themselves; see queue.TrashedSet.

// DefaultTrashRetentionMs is how long a cluster keeps what is removed, unless it has the setting: a day.
const DefaultTrashRetentionMs = 24 * 60 * 60 * 1000

// TrashRetentionSetting holds the retention in milliseconds.
const TrashRetentionSetting = "trash_retention"

// SetTrashRetention returns the operation that sets the retention. With 0, nothing is kept.
func SetTrashRetention(ms int64) SettingPut {
	return SettingPut{Name: TrashRetentionSetting, Value: strconv.FormatInt(ms, 10)}
}

// TrashRetentionMs returns how long removed messages and objects are kept. It is 0 if the trash is off.
func (v *View) TrashRetentionMs() int64 { return trashRetentionMs(v.settings) }

func trashRetentionMs(settings tree[*Setting]) int64 {
	setting := findRecord(settings, []byte(TrashRetentionSetting))
	if setting != nil {
		ms, _ := strconv.ParseInt(setting.Value, 10, 64)
		return max(0, ms)
	}

	level := findRecord(settings, []byte(LevelSetting))
	if level == nil || parseLevel(level.Value) < levelGivenUp {
		return 0
	}
	return DefaultTrashRetentionMs
}

// KeepsGivenUp reports whether the trash takes the messages that the broker gives up.
func (v *View) KeepsGivenUp() bool { return v.Level() >= levelGivenUp && v.TrashRetentionMs() > 0 }

// TrashKind says what an entry of the trash is about. The values are stored in snapshots.
type TrashKind uint8

// The values of TrashKind.
const (
	TrashedQueue TrashKind = iota
	TrashedExpiredQueue
	TrashedAutoDeletedQueue
	TrashedExchange
	TrashedVHost
	TrashedByPolicy // Name is that of the policy, and its queues still exist
	TrashedByChange // Name is that of the queue, which still exists
)

// TrashEntry is the record of a deletion, or of a policy or a change that has tightened limits.
type TrashEntry struct {
	ID     mq.TrashID
	Kind   TrashKind
	Serial uint64 // of the operation; see DeclaredAt
	AtMs   int64
	Author string

	VHost, Name string
	// VHostVersion identifies the vhost; see View.VHostVersion. An undo that recreates the vhost updates it.
	VHostVersion uint64

	Queues []KeptQueue // by ID
	// Ended is set once the entry is undone or erased. It stays only to name the queues that have older sets in the
	// trash or, for a policy, to hide an earlier entry.
	Ended bool

	definitions string // the operations that recreate what was deleted
}

// KeptQueue is a queue that an entry of the trash lists.
type KeptQueue struct {
	ID    mq.QueueID
	Group mq.GroupID // at its deletion
	Name  string
	Role  Role
	Into  mq.QueueID // the queue to which an undo sends its messages, or 0
}

// IsDeletion reports whether the entry is about deleted objects.
func (e *TrashEntry) IsDeletion() bool { return e.Kind < TrashedByPolicy }

// Index returns the metadata index at which the entry was created.
func (e *TrashEntry) Index() uint64 { return e.Serial >> 12 }

// Queue returns one of the entry's queues, or nil.
func (e *TrashEntry) Queue(id mq.QueueID) *KeptQueue {
	i := e.QueueIndex(id)
	if i < 0 {
		return nil
	}
	return &e.Queues[i]
}

// QueueIndex returns the position of a queue in Queues, or -1.
func (e *TrashEntry) QueueIndex(id mq.QueueID) int {
	i, found := slices.BinarySearchFunc(e.Queues, id, func(q KeptQueue, id mq.QueueID) int { return cmp.Compare(q.ID, id) })
	if !found {
		return -1
	}
	return i
}

// Definitions returns the operations that recreate the deleted objects, each after those that it depends on.
func (e *TrashEntry) Definitions() []Op {
	ops, _ := parseOps([]byte(e.definitions), len(e.definitions)) // the state machine has encoded them
	return ops
}

// DefinitionBytes returns the size of the Definitions.
func (e *TrashEntry) DefinitionBytes() int { return len(e.definitions) }

// Trash iterates over the entries of the trash, in no particular order.
func (v *View) Trash() iter.Seq[*TrashEntry] { return valuesOf(&v.trash, nil) }

// TrashLen returns the number of entries of the trash.
func (v *View) TrashLen() int { return sizeOf(&v.trash) }

// TrashEntry returns an entry of the trash, or nil.
func (v *View) TrashEntry(id mq.TrashID) *TrashEntry {
	return findRecord(v.trash, numberKey(uint64(id)))
}

// DeletionOf returns the entry that keeps a deleted queue, or nil.
func (v *View) DeletionOf(id mq.QueueID) *TrashEntry {
	return findRecord(v.trashIndex, keptQueueKey(id))
}

// PolicyTrashOf returns the entry of the latest policy or change that has tightened a queue's limits. It returns nil if
// there is none, or if its drops are not to be kept.
func (v *View) PolicyTrashOf(q *Queue) (latest *TrashEntry) {
	for e := range valuesOf(&v.trashIndex, policyTrashPrefix(q.VHost)) {
		if e.Queue(q.ID) != nil {
			latest = e
		}
	}

	change := findRecord(v.trashIndex, changeTrashKey(q.ID))
	if change != nil && (latest == nil || latest.Serial < change.Serial) {
		latest = change
	}

	if latest == nil || latest.Ended {
		return nil
	}
	return latest
}

// ChangeTrashOf is PolicyTrashOf for the changes of the queue alone.
func (v *View) ChangeTrashOf(q *Queue) *TrashEntry {
	e := findRecord(v.trashIndex, changeTrashKey(q.ID))
	if e == nil || e.Ended {
		return nil
	}
	return e
}

// HasDestinations reports whether an undo has given the entry's queues destinations, which may be deleted since.
func (e *TrashEntry) HasDestinations() bool {
	return slices.ContainsFunc(e.Queues, func(q KeptQueue) bool { return q.Into != 0 })
}

// IsUndoing reports whether an undo has given a queue of the entry a destination that still exists.
func (v *View) IsUndoing(e *TrashEntry) bool {
	return slices.ContainsFunc(e.Queues, func(q KeptQueue) bool { return v.QueueByID(q.Into) != nil })
}

// The index has the entries of deletions and changes by queue, and those of policies by vhost and age.

func keptQueueKey(id mq.QueueID) []byte { return append([]byte{'q'}, numberKey(uint64(id))...) }

func changeTrashKey(id mq.QueueID) []byte { return append([]byte{'c'}, numberKey(uint64(id))...) }

func policyTrashPrefix(vhost string) []byte { return fields.AppendString([]byte{'p'}, vhost) }

func (e *TrashEntry) indexKeys() (keys [][]byte) {
	keyOf := keptQueueKey
	switch e.Kind {
	case TrashedByPolicy:
		return [][]byte{append(policyTrashPrefix(e.VHost), numberKey(e.Serial)...)}
	case TrashedByChange:
		keyOf = changeTrashKey
	}

	for _, q := range e.Queues {
		keys = append(keys, keyOf(q.ID))
	}
	return keys
}

// putTrash adds an entry, or replaces it by one with the same queues.
func (s *State) putTrash(e *TrashEntry) {
	s.trash.put(numberKey(uint64(e.ID)), e)
	for _, key := range e.indexKeys() {
		s.trashIndex.put(key, e)
	}
}

func (s *State) removeTrash(e *TrashEntry) {
	s.trash.delete(numberKey(uint64(e.ID)))
	for _, key := range e.indexKeys() {
		s.trashIndex.delete(key)
	}
	s.emit(TrashChanged{e})
}

func (e *TrashEntry) layout(c *fields.Codec) {
	c.Uint(&e.ID)
	c.UpTo(TrashedByChange, &e.Kind)
	c.Uint(&e.Serial)
	c.Int(&e.AtMs)
	c.Text(&e.Author, &e.VHost, &e.Name)
	c.Uint(&e.VHostVersion)
	c.Bool(&e.Ended)
	c.Text(&e.definitions)
	c.List(&e.Queues, (*KeptQueue).layout)
}

func (q *KeptQueue) layout(c *fields.Codec) {
	c.Uint(&q.ID)
	c.Uint(&q.Group)
	c.Text(&q.Name)
	c.Byte(&q.Role)
	c.Uint(&q.Into)
}
