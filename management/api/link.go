package api

import (
	"context"
	"time"

	"warren/fsm/meta"
)

// Links lists and controls the shovels, federation links and migration links of the whole cluster.
type Links interface {
	// List returns every link defined in the metadata, ordered by vhost, kind, name and upstream. It includes
	// links that have no node, or whose node does not respond.
	List(ctx context.Context) ([]LinkStatus, error)
	// Local returns the links that this node runs, in the same order, without contacting other nodes.
	Local() []LinkStatus
	// Restart makes a link reconnect. The error is mq.NotFound if there is no such link.
	Restart(ctx context.Context, id LinkID) error
	// Components returns the valid component names of runtime parameters.
	Components() []string
	// Check validates the value of a parameter, including the hosts and files that it names. It returns the
	// permissions that the link needs in this cluster. The caller must check that the user has them.
	Check(component, vhost string, value []byte) ([]LinkUse, error)
}

// LinkID identifies a link. Its Kind is a bridge.Kind.
type LinkID = meta.LinkID

// The states of a link.
const (
	LinkStarting   = "starting"   // the link is connecting, or is not assigned to a node yet
	LinkRunning    = "running"    // the source and the destination are set up
	LinkTerminated = "terminated" // the link has failed, and may be waiting to reconnect
	LinkUnknown    = "unknown"    // the link's node does not respond
)

// LinkStatus describes a link. It contains no password.
type LinkStatus struct {
	ID    LinkID `json:"id"`
	Node  string `json:"node"` // the name of its node; empty if it has none
	State string `json:"state"`
	// At is when the status was taken.
	At time.Time `json:"at,omitzero"`
	// Reason is why the link is not running, if known.
	Reason string `json:"reason,omitempty"`
	// Since is when the link last started or stopped running. Failed attempts to reconnect do not change it.
	// It is zero if no node reports the link.
	Since time.Time `json:"since,omitzero"`
	// LastError is the latest failure on this node. It stays after a successful reconnect.
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
	// FailingSince is the first of a series of failures during which the link has forwarded nothing, or zero.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// Fields describe the link under RabbitMQ's names, for example src_queue.
	Fields   map[string]string `json:"fields,omitempty"`
	Progress LinkProgress      `json:"progress"`
}

// LinkProgress holds a link's message counters. They restart at 0 when the link moves to another node.
type LinkProgress struct {
	Blocked   string    `json:"blocked,omitempty"` // why the destination accepts no messages
	Forwarded uint64    `json:"forwarded"`
	Pending   int       `json:"pending"`         // messages received from the source that the destination has not accepted yet
	Oldest    time.Time `json:"oldest,omitzero"` // when the oldest pending message was received
	Backlog   int64     `json:"backlog"`         // messages waiting at the source; -1 if unknown
	Remaining int64     `json:"remaining"`       // messages left until the link finishes; -1 if unlimited
	Once      bool      `json:"once"`            // delivery is exactly-once: the destination removes duplicates
	InDoubt   uint64    `json:"in_doubt"`        // messages that may have arrived twice
}

// LinkUse is a permission that a link requires to access a source or destination in this cluster. If Resource
// is empty, the link requires only access to the vhost.
type LinkUse struct {
	Key        string // the key in the parameter's value, for error messages
	VHost      string
	Resource   string // queue or exchange
	Name       string // amq.default for the default exchange
	Permission string // configure, write or read
}
