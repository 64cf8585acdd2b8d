package api

import "warren/mq"

// LocalUser is the name under which commands run that show the node's secret.
const LocalUser = "warren-ctl"

// Caller is the operator for whom a node shows, moves or removes messages. The node checks its rights.
type Caller struct {
	User mq.User
	// Command says that the request is a command of `warren ctl`. The tag administrator then
	// replaces the permissions in the vhost, as for purge_queue.
	Command bool
}

// Local reports whether the caller has shown the node's secret. Every login sets one of the other fields.
func (c *Caller) Local() bool {
	u := &c.User
	return c.Command && u.Name == LocalUser && u.Rights == nil && u.Hash == "" && u.Index == 0
}

// MoveOrder is what an operator wants done with messages of a queue. It is for one of
// Origin, Queue, Exchange and Delete.
type MoveOrder struct {
	Positions []uint64 // nil for all that are there when it begins
	Search    string   // only those that have this text; "" for all

	Origin     bool // to the queues where they died
	Queue      string
	Exchange   *string
	RoutingKey *string // nil: each keeps its own
	Copy       bool    // they stay, too
	Delete     bool
	Rate       int // messages a second; 0 for as many as can be
}

// Move is how far such an order is.
type Move struct {
	ID    string `json:"id"`
	VHost string `json:"vhost"`
	Queue string `json:"queue"`
	// User began it. It is empty if its node runs an older build.
	User string `json:"user,omitempty"`
	// Node is the one that carries it out.
	Node string `json:"node"`
	// To is where they go, in words.
	To    string `json:"to"`
	State string `json:"state"` // running, done, cancelled or failed
	// Of Total, some have moved, some stay where they were (Failed), and some were taken
	// by others first.
	Moved   uint64 `json:"moved"`
	Total   uint64 `json:"total"`
	Failed  uint64 `json:"failed"`
	Taken   uint64 `json:"taken"`
	Reason  string `json:"reason"` // why some stay
	BeganMs int64  `json:"began"`
	EndedMs int64  `json:"ended,omitempty"`
}

// Ended reports whether nothing more comes of it.
func (m *Move) Ended() bool { return m.State != "running" }
