package peer

import (
	"context"
	"io"

	"warren/internal/buffer"
)

// GroupLog is what a shard proposes its entries to.
type GroupLog interface {
	// Propose may block for a moment. done runs once for each call, in the
	// order of the calls, after Apply has seen the entry if there is no error.
	// An error means: unknown whether it was committed.
	Propose(entry []byte, done func(result any, err error))
	// Lease says that no other node can lead this log at this moment.
	Lease() bool
	// TransferTo has another replica lead, and blocks until it does.
	TransferTo(ctx context.Context, node string) error
}

// LogEntry is a committed entry of a log.
type LogEntry struct {
	Index, Term uint64
	Data        []byte
	// Memory, if set, is where Data lie. It is used again after Apply: whoever keeps any of Data holds it.
	Memory *buffer.Shared
}

// LogSnapshot is a state captured in a moment and written at leisure.
type LogSnapshot interface {
	io.WriterTo
	Release()
}
