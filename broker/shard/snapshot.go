package shard

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"warren/broker/backup"
	"warren/broker/consistency"
	"warren/broker/grouplog"
	"warren/internal/fields"
	"warren/mq"
	"warren/storage/segment"
)

// A shard's snapshot is its state, and the bodies of what is live in it. In
// version 1, which is written where no files can be linked, these follow:
//
//	u8 version | u64 bytes | state
//	{ uvarint queue | uvarint seq | u8 flags | u8 priority | varint ExpiryMs | uvarint bytes | body }*
//	uvarint 0
//
// In version 2 they are in segment files that the snapshot links, and a manifest
// says where:
//
//	u8 version | u64 bytes | state
//	uvarint queues that some message stated a priority in, each: uvarint id
//	u64 bytes | manifest of the segments
//	the segments, one after the other, if they could not be linked: it was sent
//
// Where bodies are is a matter of this node: the state knows nothing of it.
const (
	captureVersion       = 1
	captureVersionLinked = 2
)

// linker is a snapshot being written that takes files as they are: the first
// bytes of the one at path, which are durable and never change.
type linker interface {
	Link(name, path string, bytes int64, id string) error
}

// captured is a shard's state at one moment.
type captured struct {
	shard       *Replica
	state       [][]byte // in pieces: see queue.State.Capture
	prioritized []mq.QueueID
	bodies      *segment.View
}

// LinkedBytes is how much is in segments that some paged-out message is in.
func (s *Replica) LinkedBytes() int64 {
	if s.folder == nil {
		return 0
	}
	return s.folder.Bytes()
}

// BodyBytes is how much the bodies of all live messages take, wherever they are.
func (s *Replica) BodyBytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bodies.Total()
}

// Snapshot captures the shard as it is now.
func (s *Replica) Snapshot() (grouplog.Snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.sound(); err != nil {
		return nil, err
	}
	c := &captured{shard: s, state: s.state.Capture(), bodies: s.bodies.View()}
	for id := range s.prioritized {
		c.prioritized = append(c.prioritized, id)
	}
	return c, nil
}

// Capture is what is in the queues now, for a backup. The leader alone answers, while nobody
// else can lead: it has all that was confirmed. Its View may be old, so it captures every whole
// queue that may live here. The backup's reader decides between two groups by current metadata.
func (s *Replica) Capture() (*backup.Capture, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead == nil || !s.log.Lease() {
		return nil, backup.ErrNotLead
	}
	if err := s.sound(); err != nil {
		return nil, err
	}
	v := s.host.View()
	lives := func(id mq.QueueID) bool { return !s.state.Queue(id).Arriving() && !s.elsewhere(v, id) }
	return backup.Of(s.applied, s.state, lives, s.bodies, func(err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		pages{s}.Damaged(err)
	}), nil
}

// WriteTo writes the captured state, in the background. That of a damaged
// replica is refused: the snapshot before, and the log after it, may still have
// what is lost.
func (c *captured) WriteTo(w io.Writer) (n int64, err error) {
	if err := c.shard.Damaged(); err != nil {
		return 0, fmt.Errorf("this replica is damaged: %w", err)
	}
	count := &countingWriter{w: w}
	out := bufio.NewWriterSize(count, 64<<10)
	if l, ok := w.(linker); ok && c.shard.folder != nil {
		err = c.writeLinked(out, l)
	} else {
		err = c.writeBodies(out)
	}
	if errors.Is(err, segment.ErrDamaged) {
		c.shard.mu.Lock()
		pages{c.shard}.Damaged(err)
		c.shard.mu.Unlock()
	}
	if err == nil {
		err = out.Flush()
	}
	return count.n, err
}

// writeState writes what both versions begin with. bufio keeps the first error
// for Flush.
func (c *captured) writeState(out *bufio.Writer, version byte) {
	n := 0
	for _, b := range c.state {
		n += len(b)
	}
	out.Write(binary.BigEndian.AppendUint64([]byte{version}, uint64(n)))
	for _, b := range c.state {
		out.Write(b)
	}
}

// writeLinked writes bodies to segments that are not on disk yet, links all of
// them, and writes where they are. Once they are linked, the Pager may do with
// the segments what it likes.
func (c *captured) writeLinked(out *bufio.Writer, l linker) error {
	if err := c.bodies.Save(); err != nil {
		return fmt.Errorf("save bodies: %w", err)
	}
	for _, f := range c.bodies.Files() {
		if err := l.Link(f.Name, f.Path, f.Bytes, f.ID); err != nil {
			return err
		}
	}
	c.writeState(out, captureVersionLinked)
	slices.Sort(c.prioritized)
	b := fields.AppendUint(nil, uint64(len(c.prioritized)))
	for _, id := range c.prioritized {
		b = fields.AppendUint(b, uint64(id))
	}
	out.Write(b)
	b = c.bodies.AppendTo(make([]byte, 8, 1<<16))
	binary.BigEndian.PutUint64(b, uint64(len(b)-8))
	_, err := out.Write(b)
	return err
}

func (c *captured) writeBodies(out *bufio.Writer) error {
	c.writeState(out, captureVersion)
	var b []byte
	err := c.bodies.Each(func(q, seq uint64, r segment.Record) error {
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

// Release lets go of the captured bodies.
func (c *captured) Release() { c.bodies.Release() }

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

// reach takes the digest of the state as it is before the entry at index is applied. Runs with mu held.
func (s *Replica) reach(index uint64) {
	if at, known := s.digests.Pass(index); known {
		s.digests.Add(consistency.Digest{Index: at, Sum: s.state.Digest()})
	}
}

// Consistency implements consistency.Replica.
func (s *Replica) Consistency() consistency.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := consistency.State{Led: s.led}
	if s.lead != nil {
		st.Leads = s.lead.term
	}
	if s.damaged == nil {
		st.Digests = slices.Clone(s.digests.All)
	}
	return st
}

// Differs implements consistency.Replica.
func (s *Replica) Differs(at consistency.Digest, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.digests.All, at) { // else it was restored meanwhile
		pages{s}.Damaged(err)
	}
}

// sound is nil if the state may go into a snapshot. What is wrong here must
// not outlive the log that could put it right. Runs with mu held.
func (s *Replica) sound() error {
	if err := s.state.Audit(); err != nil {
		pages{s}.Damaged(err)
	}
	if s.damaged != nil {
		return fmt.Errorf("no snapshot of a damaged replica: %w", s.damaged)
	}
	return nil
}
