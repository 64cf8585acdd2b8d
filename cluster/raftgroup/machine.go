package raftgroup

import (
	"io"

	"warren/internal/buffer"
	"warren/storage/segment"
)

// Entry is one committed command of a group's log.
type Entry struct {
	Index uint64
	Term  uint64 // of the leader that appended it, not of the one that proposed it
	Data  []byte // never empty; shared and immutable
	// Memory, if set, is the buffer that holds Data. It is reused after Apply, so a Machine that keeps any of
	// Data must hold a reference.
	Memory *buffer.Shared
}

// Machine is the state machine that a group replicates. Apply, Snapshot and Restore never run concurrently
// with each other. Neither do Lead and Follow, but they may run concurrently with Apply. All may block
// briefly; none may call Group.Close.
type Machine interface {
	// Apply applies committed entries in order and returns one result per entry. It must be deterministic and
	// cannot fail: a rejection is a result.
	Apply(batch []Entry) []any
	// Snapshot captures the current state. It blocks Apply, so it must be fast.
	Snapshot() (Snapshot, error)
	// Restore replaces the whole state with the output of Snapshot.WriteTo. It must read to the end: r
	// returns an error instead of io.EOF if the data was corrupt. After an error the state must be unchanged.
	// If files were linked into the snapshot, r has a Folder method, which returns their location until
	// Restore returns.
	Restore(r io.Reader) error
	// Lead is called when this node leads the group in term, and has applied every entry of earlier terms.
	Lead(term uint64)
	// Follow is called when that leadership has ended, and always between two calls of Lead.
	Follow()
}

// Linker is a Machine that links files into its snapshots.
type Linker interface {
	// LinkedBytes estimates the bytes that a snapshot taken now would link, without any new writes.
	LinkedBytes() int64
	// BodyBytes returns the total size of the stored messages.
	BodyBytes() int64
}

// Segmenter is a Linker whose files can be compacted.
type Segmenter interface {
	// Segments returns the folder of the files, or nil if they are not segments.
	Segments() *segment.Folder
}

// Reclaimer is a Machine that can ask for the disk space that only its snapshots and its log still use.
type Reclaimer interface {
	// ReclaimWanted returns the channel that signals such requests.
	ReclaimWanted() <-chan struct{}
}

// Snapshot is a captured state. WriteTo runs in the background, concurrently with Apply. Release is called
// once, even if WriteTo was not.
type Snapshot interface {
	WriteTo(w io.Writer) (int64, error)
	Release()
}
