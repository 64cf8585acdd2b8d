package peer

import (
	"context"
	"io"

	"warren/internal/buffer"
)

// GroupLog is the log to which a replica proposes entries. It hides Raft, so that an in-memory log can
// implement it too.
type GroupLog interface {
	// Propose submits an entry and may block briefly. done is called once per call, in call order; on
	// success, after Apply has processed the entry. After an error, the entry may or may not be committed.
	Propose(entry []byte, done func(result any, err error))
	// Lease reports whether it is certain that no other node currently leads this log.
	Lease() bool
	// VerifyLeader returns nil once a majority of the replicas has confirmed that this node leads the log.
	VerifyLeader(ctx context.Context) error
	// TransferTo transfers leadership to another replica, and blocks until that replica leads.
	TransferTo(ctx context.Context, node string) error
}

// LogEntry is a committed entry of a log.
type LogEntry struct {
	Index, Term uint64
	Data        []byte
	// Memory, if set, backs Data and is reused after Apply. Code that retains part of Data must hold a
	// reference to it.
	Memory *buffer.Shared
}

// LogSnapshot is a point-in-time state that is cheap to capture and is written later.
type LogSnapshot interface {
	io.WriterTo
	Release()
}
