package api

import (
	"warren/mq"
	"warren/mq/format"
)

// LocalUser is the user name of commands that authenticate with the node's control secret.
const LocalUser = "warren-ctl"

// Caller is the operator on whose behalf a node reads, moves or removes messages. The node checks the
// operator's permissions.
type Caller struct {
	User mq.User
	// Command is true for a command of `warren ctl`. The administrator tag then replaces the permissions in
	// the vhost, as for purge_queue.
	Command bool
}

// Local reports whether the caller authenticated with the control secret. It is false for a logged-in user
// who happens to be named LocalUser, because every login sets Rights, Hash or Index.
func (c *Caller) Local() bool {
	u := &c.User
	return c.Command && u.Name == LocalUser && u.Rights == nil && u.Hash == "" && u.Index == 0
}

// MoveOrder is a request to move, copy or delete messages of a queue. Exactly one of Origin, Queue, Exchange
// and Delete is set.
type MoveOrder struct {
	Positions []uint64 // nil selects all messages present at the start
	Search    string   // only messages that contain this text; "" for all
	Header    format.HeaderMatch
	// DeadLetters, if not nil, selects the messages of one DeadLetterGroup instead.
	DeadLetters *DeadLetterSelection

	Origin     bool // return the messages to the queues that dead-lettered them
	Queue      string
	Exchange   *string
	RoutingKey *string // nil keeps each message's routing key
	Copy       bool    // leave the messages in the source queue
	Delete     bool
	Force      bool // move although a length limit or a TTL of the destination then drops messages
	DryRun     bool // count the messages that would be moved, and change nothing
	Rate       int  // messages per second; 0 for no limit
}

// DeadLetterSelection selects the messages that a DeadLetterGroup had when its queue was scanned.
type DeadLetterSelection struct {
	Origin        string `json:"origin"`
	Reason        string `json:"reason"`
	FirstPosition uint64 `json:"first_position"`
	LastPosition  uint64 `json:"last_position"`
	Count         uint64 `json:"count"` // used only to report the progress of the move
}

// Inbox is a summary of the dead-lettered messages in a set of queues.
type Inbox struct {
	Groups []DeadLetterGroup `json:"groups"`
	Queues []DeadLetterQueue `json:"queues"`
	// Complete is false if a queue was unavailable or not scanned to its end, or if groups are omitted.
	Complete   bool `json:"complete"`
	Unreadable int  `json:"unreadable"` // number of queues that the caller can list but may not read
}

// DeadLetterGroup describes the dead letters in one queue that have the same origin and reason.
type DeadLetterGroup struct {
	VHost         string             `json:"vhost"`
	Queue         string             `json:"queue"`
	QueueID       string             `json:"queue_id"`
	Origin        string             `json:"origin"`         // the queue that dead-lettered the messages
	OriginMissing bool               `json:"origin_missing"` // the Origin queue does not exist
	Reason        string             `json:"reason"`
	Count         uint64             `json:"count"`
	Exact         bool               `json:"exact"` // if false, Count is a lower bound
	FirstMs       int64              `json:"first"` // earliest x-death time, in Unix ms
	LastMs        int64              `json:"last"`  // latest x-death time, in Unix ms
	FirstPosition uint64             `json:"first_position"`
	LastPosition  uint64             `json:"last_position"`
	Samples       []DeadLetterSample `json:"samples"`
}

// DeadLetterSample is a preview of one dead letter, with the start of its payload.
type DeadLetterSample struct {
	Position        uint64  `json:"position"`
	TimeMs          int64   `json:"time"`
	RoutingKey      string  `json:"routing_key"`
	Payload         string  `json:"payload"`
	PayloadEncoding string  `json:"payload_encoding"`
	PayloadText     *string `json:"payload_text,omitempty"` // see the function PayloadText
	PayloadBytes    int     `json:"payload_bytes"`
}

// DeadLetterQueue is the state of the scan of one queue. Unknown numbers are nil.
type DeadLetterQueue struct {
	VHost      string  `json:"vhost"`
	Name       string  `json:"name"`
	State      string  `json:"state"` // counted, partial or unavailable
	Reason     string  `json:"reason,omitempty"`
	Messages   *uint64 `json:"messages,omitempty"`
	Scanned    *uint64 `json:"scanned,omitempty"`    // number of messages examined
	Unverified *uint64 `json:"unverified,omitempty"` // messages whose x-death header is not trusted
}

// Move is the progress of a MoveOrder.
type Move struct {
	ID    string `json:"id"`
	VHost string `json:"vhost"`
	Queue string `json:"queue"`
	// User is the user who started the move.
	User string `json:"user,omitempty"`
	// Node is the node that executes the move.
	Node string `json:"node"`
	// To is a readable description of the destination.
	To   string `json:"to"`
	Copy bool   `json:"copy,omitempty"`
	// DryRun is set if the counts only say what would happen.
	DryRun bool   `json:"dry_run,omitempty"`
	State  string `json:"state"` // running, done, cancelled or failed
	// Of the Total messages, Moved were moved, Failed remain in the source queue, and Taken left the queue
	// before the move reached them.
	Moved   uint64 `json:"moved"`
	Total   uint64 `json:"total"`
	Failed  uint64 `json:"failed"`
	Taken   uint64 `json:"taken"`
	Reason  string `json:"reason"` // why messages failed
	BeganMs int64  `json:"began"`
	EndedMs int64  `json:"ended,omitempty"`
}

// Ended reports whether the move is no longer running.
func (m *Move) Ended() bool { return m.State != "running" }
