package management

import (
	"context"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/backup"
	"warren/management/objects"
	"warren/management/resource"
	"warren/mq"
)

// Source is the node, as management sees it. All methods may be called from
// any number of goroutines at once and answer with copies.
type Source interface {
	resource.Node
	objects.Node
	backup.Cluster
	// RestoreMessages puts messages out of a backup into a queue, each once: from names the
	// queue that they were in. It returns how many entered when that is committed.
	RestoreMessages(ctx context.Context, to *meta.Queue, from uint64, all []mq.Stored) (entered int, err error)
	// Current is metadata with every change that was acknowledged before the call. It fails when
	// ctx ends, as it does while the node reaches no majority.
	Current(ctx context.Context) (meta.Current, error)
	// ControlSecret is what a local command line shows instead of a password.
	// Nothing is let in by it if it is empty.
	ControlSecret() string
	// OwnUsers reports whether anybody logs in whom the cluster alone knows: by a password of its
	// own, and with what it says that the user may.
	OwnUsers() bool
	// LoopbackUsers may log in only from the node's own machine.
	LoopbackUsers() []string
	// Importing reports whether the node has yet to load the definitions of its configuration.
	Importing() bool
	// SignIn is where operators log in on a page of others; nil is nowhere.
	SignIn() api.SignIn
}
