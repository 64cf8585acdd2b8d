package management

import (
	"context"

	"warren/fsm/meta"
	"warren/management/command"
	"warren/management/diagnosis"
	"warren/management/objects"
	"warren/management/resource"
)

// Source holds the services of a node, grouped by consumer. All are safe for concurrent use and return
// copies.
type Source struct {
	// Commands and API are for ctl commands and API routes. NewServer sets their Metadata and Doctor.
	Commands  command.Node
	API       resource.Node
	Metadata  Metadata
	Logins    Logins
	Backups   Backups
	Feed      Feed
	Migration Migration
	Metrics   objects.Node
	Tunnels   Tunnels
	Storage   diagnosis.Storage     // may be nil
	Past      func() diagnosis.Past // may be nil
	// LastBackup is shared by the management port, which sets it, and the metrics port.
	LastBackup *LastBackup
	// ControlSecret returns the credential of the local CLI. If it is empty, no request can authenticate with
	// it.
	ControlSecret func() string
	// AwaitsPeers reports whether the node is new, and can do nothing until other nodes start. It may be nil.
	AwaitsPeers func() bool
}

// Metadata reads and changes the cluster's metadata.
type Metadata interface {
	command.Metadata
	// Current returns metadata with every change that was acknowledged before the call. While the node cannot
	// reach a majority, it blocks until ctx ends, and then fails.
	Current(ctx context.Context) (meta.Current, error)
}
