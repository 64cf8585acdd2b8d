package api

import (
	"context"
	"time"

	"warren/fsm/meta"
)

// Links are the shovels, federation links and migration links of the whole cluster.
type Links interface {
	// List returns every link defined in the metadata, ordered by vhost, kind, name and upstream. It includes
	// links that have no node, or whose node does not respond.
	List(ctx context.Context) ([]LinkStatus, error)
	// Local returns the links that this node runs, in the same order, without contacting other nodes.
	Local() []LinkStatus
	// Restart makes a link reconnect. The error is mq.NotFound if there is no such link.
	Restart(ctx context.Context, id LinkID) error
	// Components returns the components that parameters can have.
	Components() []string
	// Check validates the value of a parameter, including the hosts and files that it names.
	// It returns the permissions that the local ends need, which the caller has to check.
	Check(component, vhost string, value []byte) ([]LinkUse, error)
}

// LinkID identifies a link. Its Kind is a bridge.Kind.
type LinkID = meta.LinkID

// The states of a link.
const (
	LinkStarting   = "starting"   // it is connecting, or waits for a node
	LinkRunning    = "running"    // both ends are set up
	LinkTerminated = "terminated" // it has failed, and may be waiting to reconnect
	LinkUnknown    = "unknown"    // its node does not respond
)

// LinkStatus describes a link. It contains no password.
type LinkStatus struct {
	ID    LinkID `json:"id"`
	Node  string `json:"node"` // the name of its node; empty if it has none
	State string `json:"state"`
	// Reason is why the link is not running, if known.
	Reason string `json:"reason,omitempty"`
	// Since is when the link began or ceased to run. Failed attempts to reconnect do not change it.
	// It is zero if no node reports the link.
	Since time.Time `json:"since,omitzero"`
	// LastError is the latest failure on this node. It stays after a successful reconnect.
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
	// Fields describe the link under RabbitMQ's names, for example src_queue.
	Fields   map[string]string `json:"fields,omitempty"`
	Progress LinkProgress      `json:"progress"`
}

// LinkProgress is what a link reports about its messages. The counts begin at 0 on each new node.
type LinkProgress struct {
	Blocked   string    `json:"blocked,omitempty"` // why the destination accepts no messages
	Forwarded uint64    `json:"forwarded"`
	Pending   int       `json:"pending"`         // received from the source and not yet taken
	Oldest    time.Time `json:"oldest,omitzero"` // when the oldest pending message was received
	Backlog   int64     `json:"backlog"`         // at the source; -1 if unknown
	Remaining int64     `json:"remaining"`       // until the link finishes; -1 if unlimited
	Once      bool      `json:"once"`            // the destination removes duplicates
	InDoubt   uint64    `json:"in_doubt"`        // messages that may have arrived twice
}

// LinkUse is one permission that a local end needs. Without a Resource, it is access to the vhost.
type LinkUse struct {
	Key        string // of the parameter, for error messages
	VHost      string
	Resource   string // queue or exchange
	Name       string // amq.default for the default exchange
	Permission string // configure, write or read
}
