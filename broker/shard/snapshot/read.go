package snapshot

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// Reader reads one snapshot. The caller sets the first three fields, and closes Bodies after an error.
type Reader struct {
	Folder    *segment.Folder // nil if bodies stay in memory
	Owner     segment.Owner
	NewBodies func() *segment.Store

	State       *queue.State
	Bodies      *segment.Store
	Prioritized map[mq.QueueID]bool

	source  io.Reader
	in      *bufio.Reader
	version byte
}

// ReadState reads the beginning of a snapshot into State.
func (r *Reader) ReadState(source io.Reader) (err error) {
	r.source, r.in = source, bufio.NewReaderSize(source, 1<<20)
	if r.version, err = r.in.ReadByte(); err != nil {
		return fmt.Errorf("snapshot's head: %w", err)
	}
	if r.version < VersionInline || r.version > versionStreams {
		return fmt.Errorf("the snapshot has format version %d, but this version of Warren reads only %d to %d", r.version, VersionInline, versionStreams)
	}
	raw, err := readSized(r.in)
	if err != nil {
		return err
	}
	r.State, r.Prioritized = queue.New(), map[mq.QueueID]bool{}
	return r.State.Restore(raw)
}

// ReadBodies reads the rest into Bodies and Prioritized. The caller does not hold the Owner's lock.
func (r *Reader) ReadBodies() (err error) {
	switch r.version {
	case VersionInline:
		err = r.readInline()
	case versionLinked:
		err = r.openLinked()
	default:
		err = errors.New("the snapshot is of a stream group, and this is a queue group")
	}
	if err != nil {
		return err
	}

	r.markKept()
	_, err = io.Copy(io.Discard, r.in) // read to the end to detect corruption
	return err
}

// markKept tells the store which of its messages are kept, because only the state records that.
func (r *Reader) markKept() {
	for q := range r.State.KeepingQueues() {
		runs := q.KeptRuns()

		r.Owner.Lock()
		for _, run := range runs {
			r.Bodies.Keep(uint64(run.Queue), uint64(run.First), uint64(run.Last))
		}
		r.Owner.Unlock()
	}
}

// storedMessages tells which messages of a state need a body.
type storedMessages struct {
	state    *queue.State
	keptRuns map[mq.QueueID][]queue.Range
}

func newStoredMessages(state *queue.State) storedMessages {
	m := storedMessages{state, map[mq.QueueID][]queue.Range{}}
	for q := range state.KeepingQueues() {
		m.keptRuns[q.ID()] = q.KeptRuns()
	}
	return m
}

func (m storedMessages) has(id mq.QueueID, seq mq.Seq) bool {
	if q := m.state.Queue(id); q == nil || q.Live(seq) {
		return q != nil
	}

	runs := m.keptRuns[id]
	i, _ := slices.BinarySearchFunc(runs, seq, func(r queue.Range, seq mq.Seq) int { return cmp.Compare(r.Last, seq) })
	return i < len(runs) && runs[i].First <= seq
}

func (m storedMessages) count(id mq.QueueID) uint64 {
	n := m.state.Queue(id).Count()
	for _, r := range m.keptRuns[id] {
		n += uint64(r.Last-r.First) + 1
	}
	return n
}

// readInline reads bodies no faster than they can be paged out, if they exceed the memory limit.
func (r *Reader) readInline() error {
	r.Bodies = r.NewBodies()
	stored := newStoredMessages(r.State)
	for {
		q, err := binary.ReadUvarint(r.in)
		if err != nil {
			return fmt.Errorf("body in snapshot: %w", err)
		}
		if q == 0 {
			return nil
		}
		if err := r.readBody(q, stored); err != nil {
			return fmt.Errorf("body in snapshot: %w", err)
		}
		if r.Folder != nil {
			r.Folder.WaitForPageOut()
		}
	}
}

// readSized reads a length-prefixed section. Memory grows with the bytes read, not with the stated length.
func readSized(in *bufio.Reader) ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, fmt.Errorf("snapshot's head: %w", err)
	}
	n := binary.BigEndian.Uint64(head[:])
	raw, err := io.ReadAll(io.LimitReader(in, int64(min(n, math.MaxInt64))))
	if err == nil && uint64(len(raw)) != n {
		err = io.ErrUnexpectedEOF
	}
	return raw, err
}

// linkedFolder returns the folder of the snapshot's files; it is empty if there are none.
func (r *Reader) linkedFolder() string {
	if f, ok := r.source.(interface{ Folder() string }); ok {
		return f.Folder()
	}
	return ""
}

// openLinked opens the segments of a snapshot. It reads no body, so corruption is detected only when a body
// is needed.
func (r *Reader) openLinked() error {
	if r.Folder == nil {
		return errors.New("snapshot with segments, and this shard has no folder for them")
	}
	n, err := binary.ReadUvarint(r.in)
	for ; err == nil && n > 0; n-- {
		var id uint64
		if id, err = binary.ReadUvarint(r.in); err == nil {
			r.Prioritized[mq.QueueID(id)] = true
		}
	}
	if err != nil {
		return fmt.Errorf("priorities in snapshot: %w", err)
	}
	manifest, err := readSized(r.in)
	if err != nil {
		return err
	}
	bodies, err := r.Folder.Restore(r.Owner, manifest, r.linkedFolder())
	if err != nil {
		return err
	}
	r.Bodies = bodies
	return CheckBodies(r.State, bodies)
}

// CheckBodies checks that every live or kept message has a body, and that there are no others. This must hold
// because the state and the bodies were captured together.
func CheckBodies(state *queue.State, bodies *segment.Store) (err error) {
	stored, missingBodies := newStoredMessages(state), map[mq.QueueID]uint64{}
	for _, id := range state.Queues() {
		missingBodies[id] = stored.count(id)
	}
	bodies.Live(func(q, first, last uint64) bool {
		for seq := first; seq <= last; seq++ {
			if !stored.has(mq.QueueID(q), mq.Seq(seq)) {
				err = fmt.Errorf("snapshot has a body of message %d of queue %d, which its state does not have", seq, q)
				return false
			}
		}
		missingBodies[mq.QueueID(q)] -= last - first + 1
		return true
	})
	for id, n := range missingBodies {
		if n != 0 && err == nil {
			err = fmt.Errorf("snapshot lacks the bodies of %d messages of queue %d", n, id)
		}
	}
	return err
}

// readBody reads one body, and stores it only if its message is live or kept, because a snapshot may contain the
// bodies of messages that were just settled.
func (r *Reader) readBody(q uint64, stored storedMessages) error {
	seq, seqErr := binary.ReadUvarint(r.in)
	flags, flagsErr := r.in.ReadByte()
	priority, priorityErr := r.in.ReadByte()
	expiry, expiryErr := binary.ReadVarint(r.in)
	if err := cmp.Or(seqErr, flagsErr, priorityErr, expiryErr); err != nil {
		return err
	}
	n, err := binary.ReadUvarint(r.in)
	if err != nil || n > math.MaxInt32 {
		return fmt.Errorf("body of %d bytes: %w", n, peer.ErrFrame)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r.in, body); err != nil {
		return err
	}
	if stored.has(mq.QueueID(q), mq.Seq(seq)) {
		r.Owner.Lock() // the Pager relies on this lock; the state is still private
		r.Bodies.Put(q, seq, flags, priority, expiry, body)
		r.Owner.Unlock()
		if queue.HasPriority(flags, priority) {
			r.Prioritized[mq.QueueID(q)] = true
		}
	}
	return nil
}
