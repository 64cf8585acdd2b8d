package api

import "warren/mq/format"

// TrashList is the part of the trash that a caller may see.
type TrashList struct {
	RetentionMs int64 `json:"retention_ms"` // 0 if the trash is off
	// UnavailableGroups have not answered, so their messages are missing from the entries.
	UnavailableGroups []uint64     `json:"unavailable_groups"`
	Total             int          `json:"total"`   // including the entries beyond the limit
	Entries           []TrashEntry `json:"entries"` // newest first
}

// TrashEntry is what one command or one event has removed.
type TrashEntry struct {
	ID          string         `json:"id"`
	Kind        string         `json:"kind"`
	VHost       string         `json:"vhost"`
	Name        string         `json:"name"` // of the queue, exchange, vhost or policy
	User        string         `json:"user"` // empty if the broker has removed it
	RemovedAtMs int64          `json:"removed_at"`
	KeptUntilMs int64          `json:"kept_until"`
	Messages    uint64         `json:"messages"`
	Bytes       int64          `json:"bytes"` // of the bodies
	Undoing     bool           `json:"undoing"`
	Queues      []TrashedQueue `json:"queues"` // the largest, if there are many
	QueueCount  int            `json:"queue_count"`
	// The caller's permissions. Those on the bindings of a deleted object are checked only by the undo itself.
	MayUndo  bool `json:"may_undo"`
	MayErase bool `json:"may_erase"`
}

// TrashedQueue is the share of one queue in a TrashEntry.
type TrashedQueue struct {
	Name     string `json:"name"`
	Messages uint64 `json:"messages"`
	Bytes    int64  `json:"bytes"`
}

// UndoOptions change what an undo does.
type UndoOptions struct {
	To        string `json:"to"`    // a queue that takes the messages; nothing is recreated then
	Force     bool   `json:"force"` // proceed although a limit or a TTL may drop messages
	JoinVHost bool   `json:"join_vhost"`
	DryRun    bool   `json:"dry_run"`
}

// Undo is the plan or the progress of an undo.
type Undo struct {
	ID       string `json:"id"`
	Messages uint64 `json:"messages"`
	// Remaining messages return without a further request. A dry run has none.
	Remaining uint64    `json:"remaining"`
	Recreated Recreated `json:"recreated"`
	Notes     []string  `json:"notes"` // what does not come back, or comes back differently
}

// Recreated counts the objects that an undo creates.
type Recreated struct {
	VHosts      int `json:"vhosts"`
	Exchanges   int `json:"exchanges"`
	Queues      int `json:"queues"`
	Bindings    int `json:"bindings"`
	Policies    int `json:"policies"`
	Permissions int `json:"permissions"`
}

// Erased counts what was erased from the trash.
type Erased struct {
	Entries  int
	Messages uint64
	// Refused is the number of entries that the caller may see, but not erase.
	Refused int
}

// ReplayOptions select the acknowledged messages of which a replay enqueues copies.
type ReplayOptions struct {
	SinceMs int64
	UntilMs int64  // math.MaxInt64 for the present
	To      string // empty for the queue itself
	Force   bool   // proceed although a limit may drop messages
	DryRun  bool
	Header  format.HeaderMatch
}

// Replay is the plan or the progress of a replay.
type Replay struct {
	// ID is set once the replay has started.
	ID       string `json:"id,omitempty"`
	Messages uint64 `json:"messages"`
	Bytes    int64  `json:"bytes"`
	// The messages were acknowledged from FromMs to UntilMs. Both are 0 if there are none.
	FromMs  int64 `json:"from"`
	UntilMs int64 `json:"until"`
	// The period that an HTTP request has asked for, which it may have given as texts.
	AskedSinceMs int64 `json:"asked_since,omitempty"`
	AskedUntilMs int64 `json:"asked_until,omitempty"`
	// Remaining copies are sent without a further request. A dry run has none.
	Remaining uint64 `json:"remaining"`
}

// TrashHeader is the response header that names the entries of the trash that a request may have made.
const TrashHeader = "Warren-Trash"
