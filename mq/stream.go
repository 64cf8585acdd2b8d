package mq

import (
	"context"

	"warren/mq/chunk"
)

// The headers with which AMQP 0-9-1 and STOMP messages carry a stream's filter value and offset.
const (
	StreamFilterHeader = "x-stream-filter-value"
	StreamOffsetHeader = "x-stream-offset"
)

// StreamNameBytesMax is the longest reference of a publisher, and the longest name of a stored offset.
const StreamNameBytesMax = 255

// StreamAccess is the permission that an operation on a stream requires.
type StreamAccess uint8

const (
	StreamRead  StreamAccess = iota + 1 // required by all methods except Append; Sequence accepts either
	StreamWrite                         // required by Append
)

// Stream is an open stream of one session. It is safe for concurrent use, but calls of Append must not
// overlap. Each method checks the user's current permissions.
type Stream interface {
	// Append publishes entries in order, and does not retain them. It blocks under the same conditions as a
	// publish. Unless it returns an error, c receives one outcome for all entries. A non-empty reference (the
	// publisher's name) enables deduplication: an entry whose ID is not above all earlier IDs of that
	// reference is confirmed but dropped. After one failure every later Append fails too, because storing a
	// higher ID would make the failed entries look like duplicates when they are resent.
	Append(ctx context.Context, reference string, entries []StreamEntry, c Confirmer, tag uint64) error
	// Sequence returns the highest publishing ID of a reference, including this node's earlier appends.
	Sequence(ctx context.Context, reference string) (id uint64, known bool, err error)
	// StoreOffset stores an offset under a name. It does not wait for the commit.
	StoreOffset(ctx context.Context, name string, offset uint64) error
	// StoredOffset returns the offset of a name, including this node's earlier stores.
	StoredOffset(ctx context.Context, name string) (offset uint64, known bool, err error)
	// Stats returns the stream's statistics, which include every confirmed message.
	Stats(ctx context.Context) (StreamStats, error)
	// Resolve returns the offset at which a reader would start.
	Resolve(ctx context.Context, start StreamStart) (uint64, error)
	// Read starts a reader. Its start is resolved when Read returns.
	Read(ctx context.Context, spec StreamReadSpec) (StreamCursor, error)
	// Done is closed when the stream is deleted, and by Close.
	Done() <-chan struct{}
	Close()
}

// StreamEntry is one entry of a publish.
type StreamEntry struct {
	ID     uint64 // the publishing ID
	Filter []byte // nil if there is no filter value
	Entry  chunk.Entry
}

// StreamStats holds the statistics of a stream. The stream is empty if First equals Next.
type StreamStats struct {
	First, Next     uint64 // offsets
	LastChunk       uint64 // the first offset of the last chunk
	FirstMs, LastMs int64  // the times of the first and the last chunk
	Bytes           int64  // the size of one replica's files
	Segments        int
	LastGap         *StreamGap `json:",omitempty"` // nil if the offsets are consecutive
}

// StreamStartKind selects where a reader starts.
type StreamStartKind uint8

const (
	StartNext   StreamStartKind = iota // after the last message
	StartFirst                         // at the oldest retained message
	StartLast                          // at the last chunk
	StartOffset                        // at Offset, or at the nearer end of the stream
	StartTime                          // at the first chunk that is not older than TimeMs
)

// StreamStart is the start of a reader.
type StreamStart struct {
	Kind   StreamStartKind
	Offset uint64
	TimeMs int64
}

// StreamReadSpec holds the parameters of a reader.
type StreamReadSpec struct {
	Start  StreamStart
	Filter chunk.Filter
	Name   string // shown to operators
}

// StreamCursor reads a stream in order, from any replica. One goroutine at a time may call Next.
type StreamCursor interface {
	// Start returns the resolved start. The first chunk may begin before it.
	Start() uint64
	// Next waits for the next chunk that the filter selects, which is valid until the next call. If retention
	// has deleted the reader's position, the reader continues at the first retained chunk. Next returns
	// NotFound once the stream is deleted. It may be called again after it has returned ctx's error.
	Next(ctx context.Context) (chunk.Chunk, error)
	// Close ends the reader. Next must have returned.
	Close()
}
