package tuning

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
)

// Limits are sizes that a test lowers, so that a small amount of traffic exercises the code that handles
// their overflow. If a field is 0 or above its production value, the production value applies. That value is
// a constant in the package that enforces the limit.
//
// All nodes of a cluster must have the same Limits, also after a restart: they shape the entries of the
// replicated logs, and a leader relies on the deduplication windows of its predecessors.
//
// Only WithdrawnMax, RefusedMax and RefusedWaitMs change which messages reach which queues.
type Limits struct {
	// MetaSnapshotEntries and QueueSnapshotEntries are how many applied entries cause a snapshot of the
	// metadata and of a queue group. In production, snapshots are triggered by bytes and time instead.
	// Minimum: 1.
	MetaSnapshotEntries, QueueSnapshotEntries int
	// MetaTrailingEntries and QueueTrailingEntries are how many entries a snapshot leaves in the
	// log. A follower that is further behind needs the snapshot. Minimum: 1.
	MetaTrailingEntries, QueueTrailingEntries int

	// BatchBytes is the size at which an outbox sends a batch even if other batches are in flight. Minimum:
	// 1.
	BatchBytes int
	// BatchesInFlight is how many of an outbox's batches with messages may await a response. Minimum: 1.
	BatchesInFlight int
	// OutboxBytes is how many of an outbox's bytes may await a response before publishers block. Minimum: 1.
	OutboxBytes int
	// EntryBytes is the size up to which batches share an entry of a queue group. Minimum: 1.
	EntryBytes int
	// EntriesInFlight is how many entries of a queue group may be uncommitted. Minimum: 1.
	EntriesInFlight int
	// AppendPartBytes is the size of the parts in which a leader sends entries to a follower. Four parts are in flight.
	// Minimum: 1.
	AppendPartBytes int
	// InboxRequests is how many requests from other nodes may wait for a group's Raft. Minimum: 8.
	InboxRequests int

	// PartBytes is the size of the parts in which a larger message is sent to its group. Minimum: 128.
	PartBytes int
	// LendAboveBytes is the size above which a body is not sent inline, but fetched by the receiving node. It
	// applies to deliveries, direct replies, browsed pages and the messages of a backup. Minimum: 1.
	LendAboveBytes int
	// PieceBytes is how much of such a body one request fetches. Minimum: 128.
	PieceBytes int

	// BodyMemoryBytes is the memory for the bodies of a node's durable queues, and also that for its transient queues.
	// Minimum: 1.
	BodyMemoryBytes int
	// ChunkBytes is how many bytes of bodies are paged out and in together. Minimum: 1.
	ChunkBytes int

	// ReserveMessages bounds how many deliveries ahead a leader commits the delivered high-water mark.
	// Minimum: 1.
	ReserveMessages int
	// LinkMessages is a consumer's link credit: how many deliveries may be on their way to its
	// socket. Minimum: 1.
	LinkMessages int

	// WithdrawnMax is how many removals that the leader itself started, rather than a consumer, may await their
	// commit in a queue. Blocked at-least-once dead letters beyond that number count towards the length limit
	// of a queue that refuses publishes. Minimum: 1.
	WithdrawnMax int
	// RefusedMax is how many at-most-once dead letters of one queue may wait for a full queue without a time
	// limit. The limit for all queues of a group is 32 times that. Minimum: 1.
	RefusedMax int
	// RefusedWaitMs is how long the others wait. Minimum: 1.
	RefusedWaitMs int
	// HandoversInFlight is how many handovers a queue routes at once; a destination has up to four times as many in
	// flight. It is also bounded by a quarter of KeysRemembered. Minimum: 1.
	HandoversInFlight int
	// KeysRemembered is how many handovers from one group a queue remembers in order to discard duplicates.
	// It applies to copies. Minimum: 8.
	KeysRemembered int

	// RegroupPageBytes is how many bytes of a queue are copied at once when it moves to another group.
	// Minimum: 1.
	RegroupPageBytes int
	// MoveStepMessages is how many messages are moved to another queue in one step. It is also bounded by an
	// eighth of KeysRemembered. Minimum: 1.
	MoveStepMessages int
	// BackupPageBytes is how much of a backup one request reads. Minimum: 1.
	BackupPageBytes int
	// WindowBytes is how many bytes of deliveries may be on their way from one node to another. Minimum: 1.
	WindowBytes int
	// DeliveryMemoryBytes is the memory for the deliveries that wait for a node's sockets. Beyond it
	// they are spooled to disk, and consumers get less link credit. Minimum: 1.
	DeliveryMemoryBytes int
	// LookAheadKeys is how many keys of a queue its leader tracks. Minimum: 1.
	LookAheadKeys int
	// StandbySlackBytes is how much a standby's group receives during an alarm, and how many bytes of removed
	// messages a primary's node keeps for a slow round. Minimum: 1.
	StandbySlackBytes int
}

// Lower returns the value in effect for a field of Limits: the lower of limit and production, or production
// if limit is 0.
func Lower[T int | int64 | uint64](limit int, production T) T {
	if limit == 0 {
		return production
	}
	return min(T(limit), production)
}

// field describes a field of Limits: its minimum legal value, and the maximum that Draw assigns, or 0 if Draw
// leaves it to the tests of its feature.
type field struct {
	name               string
	value              *int
	minValue, maxDrawn int
}

func (l *Limits) fields() []field {
	return []field{
		{"MetaSnapshotEntries", &l.MetaSnapshotEntries, 1, 32},
		{"QueueSnapshotEntries", &l.QueueSnapshotEntries, 1, 64},
		{"MetaTrailingEntries", &l.MetaTrailingEntries, 1, 16},
		{"QueueTrailingEntries", &l.QueueTrailingEntries, 1, 32},
		{"BatchBytes", &l.BatchBytes, 1, 4 << 10},
		{"BatchesInFlight", &l.BatchesInFlight, 1, 4},
		{"OutboxBytes", &l.OutboxBytes, 1, 16 << 10},
		{"EntryBytes", &l.EntryBytes, 1, 4 << 10},
		{"EntriesInFlight", &l.EntriesInFlight, 1, 1},
		{"PartBytes", &l.PartBytes, 128, 1 << 10},
		{"LendAboveBytes", &l.LendAboveBytes, 1, 1 << 10},
		{"PieceBytes", &l.PieceBytes, 128, 1 << 10},
		{"BodyMemoryBytes", &l.BodyMemoryBytes, 1, 16 << 10},
		{"ChunkBytes", &l.ChunkBytes, 1, 4 << 10},
		{"ReserveMessages", &l.ReserveMessages, 1, 16},
		{"LinkMessages", &l.LinkMessages, 1, 16},
		{"WithdrawnMax", &l.WithdrawnMax, 1, 16},
		{"RefusedMax", &l.RefusedMax, 1, 16},
		{"HandoversInFlight", &l.HandoversInFlight, 1, 8},
		{"KeysRemembered", &l.KeysRemembered, 8, 32},
		{"RegroupPageBytes", &l.RegroupPageBytes, 1, 4 << 10},
		{"MoveStepMessages", &l.MoveStepMessages, 1, 8},
		{"BackupPageBytes", &l.BackupPageBytes, 1, 4 << 10},
		{"WindowBytes", &l.WindowBytes, 1, 4 << 10},
		{"DeliveryMemoryBytes", &l.DeliveryMemoryBytes, 1, 64 << 10},
		{"RefusedWaitMs", &l.RefusedWaitMs, 1, 2000},
		{"LookAheadKeys", &l.LookAheadKeys, 1, 0},
		{"StandbySlackBytes", &l.StandbySlackBytes, 1, 0},
		{"AppendPartBytes", &l.AppendPartBytes, 1, 0},
		{"InboxRequests", &l.InboxRequests, 8, 0},
	}
}

// Validate returns an error for each nonzero field that is below its minimum.
func (l Limits) Validate() error {
	var errs []error
	for _, f := range l.fields() {
		if *f.value != 0 && *f.value < f.minValue {
			errs = append(errs, fmt.Errorf("limit %s: %d, the least is %d", f.name, *f.value, f.minValue))
		}
	}
	return errors.Join(errs...)
}

// Draw returns random limits. Each has its production value half of the time, and otherwise a small legal
// value, with each order of magnitude equally likely.
func Draw(rnd *rand.Rand) (l Limits) {
	for _, f := range l.fields() {
		if f.maxDrawn > 0 && rnd.IntN(2) == 0 {
			span := float64(f.maxDrawn+1) / float64(f.minValue)
			*f.value = min(int(float64(f.minValue)*math.Pow(span, rnd.Float64())), f.maxDrawn)
		}
	}
	return l
}
