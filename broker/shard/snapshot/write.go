// Package snapshot writes and reads a shard's snapshots: its state, and the bodies of its live
// messages. It does not know the log or the leader. Version 1 is written where no files can be linked:
//
//	u8 version | u64 bytes | state
//	{ uvarint queue | uvarint seq | u8 flags | u8 priority | varint ExpiryMs | uvarint bytes | body }*
//	uvarint 0
//
// In version 2 the bodies are in segment files that the snapshot links, and a manifest
// locates them:
//
//	u8 version | u64 bytes | state
//	uvarint count of queues with prioritized messages, then for each: uvarint id
//	u64 bytes | manifest of the segments
//	the segments, concatenated, if the snapshot was sent and they could not be linked
//
// Version 3 is that of a stream group, and links the segments of its streams:
//
//	u8 version | u64 bytes | state | u64 bytes | state of the streams
//
// The location of bodies is local to a node, and not part of the state.
package snapshot

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"warren/internal/fields"
	"warren/mq"
	"warren/storage/segment"
)

// Format versions.
const (
	VersionInline  = 1
	versionLinked  = 2
	versionStreams = 3
)

// linker is a snapshot writer that can link a file instead of copying it. The first bytes of the file at path
// must be durable and immutable.
type linker interface {
	Link(name, path string, bytes int64, id string) error
}

// Capture is a shard's state at one moment.
type Capture struct {
	State       [][]byte // in pieces: see queue.Captured.Encode
	Prioritized []mq.QueueID
	Bodies      *segment.View
}

// Write writes a snapshot. It links the segment files if the bodies are paged and w can link.
func (c *Capture) Write(w io.Writer, paged bool) (n int64, err error) {
	count := &countingWriter{w: w}
	out := bufio.NewWriterSize(count, 64<<10)
	if l, ok := w.(linker); ok && paged {
		err = c.writeLinked(out, l)
	} else {
		err = c.writeBodies(out)
	}
	if err == nil {
		err = out.Flush()
	}
	return count.n, err
}

// writeState writes the beginning of a snapshot. bufio keeps the first error for Flush.
func (c *Capture) writeState(out *bufio.Writer, version byte) {
	out.WriteByte(version)
	writeSized(out, c.State...)
}

// writeSized writes the total length of pieces, followed by the pieces.
func writeSized(out *bufio.Writer, pieces ...[]byte) {
	n := 0
	for _, b := range pieces {
		n += len(b)
	}
	out.Write(binary.BigEndian.AppendUint64(nil, uint64(n)))
	for _, b := range pieces {
		out.Write(b)
	}
}

// writeLinked saves the in-memory bodies to segments, links all segments, and writes the manifest. Once they
// are linked, the Pager is free to change or remove its segments.
func (c *Capture) writeLinked(out *bufio.Writer, l linker) error {
	if err := c.Bodies.Save(); err != nil {
		return fmt.Errorf("save bodies: %w", err)
	}
	for _, f := range c.Bodies.Files() {
		if err := l.Link(f.Name, f.Path, f.Bytes, f.ID); err != nil {
			return err
		}
	}
	c.writeState(out, versionLinked)
	slices.Sort(c.Prioritized)
	b := fields.AppendUint(nil, uint64(len(c.Prioritized)))
	for _, id := range c.Prioritized {
		b = fields.AppendUint(b, uint64(id))
	}
	out.Write(b)
	b = c.Bodies.AppendTo(make([]byte, 8, 1<<16))
	binary.BigEndian.PutUint64(b, uint64(len(b)-8))
	_, err := out.Write(b)
	return err
}

func (c *Capture) writeBodies(out *bufio.Writer) error {
	c.writeState(out, VersionInline)
	var b []byte
	err := c.Bodies.Each(func(q, seq uint64, r segment.Record) error {
		b = fields.AppendUint(fields.AppendUint(b[:0], q), seq)
		b = append(b, r.Flags, r.Priority)
		b = fields.AppendInt(b, r.ExpiryMs)
		out.Write(fields.AppendUint(b, uint64(len(r.Body))))
		_, err := out.Write(r.Body)
		return err
	})
	if err == nil {
		err = out.WriteByte(0)
	}
	return err
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}
