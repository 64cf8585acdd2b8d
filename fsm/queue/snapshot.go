package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// The snapshot format. Equal states have equal bytes on every replica.
//
//	u8 version | uvarint source | uvarint last ticket | uvarint last turn
//	uvarint nodes, each: uvarint number | uvarint incarnation | uvarint last | refusals
//	uvarint queues, each: Queue.appendInVersion | the index of a compacted queue
//	relocation state | closures | mirror | lineage | dependencies | terms | bases of patches | kept seqs of the mirror
//	moves | sizes of partial messages | their bytes
//
// The version implies that the group counts removals and keeps turns, as it does from a leader's first entry on.
// legacysnapshot.go has the older versions.
const snapshotVersion = 21

const (
	runFull   = 0 // all of the chunk's seqs between the queue's front and its last seq are live
	runEmpty  = 1
	runBitmap = 2
)

// Limits that Restore enforces. seqMax keeps seqs from overflowing. chunksMax (1 GiB of chunks) keeps a few
// bytes of input from allocating unbounded memory.
const (
	seqMax    = 1 << 62
	chunksMax = 1 << 26
)

// AppendTo appends the state.
func (s *State) AppendTo(dst []byte) []byte {
	dst = s.appendHead(dst, appendWholeIndex)
	for _, b := range s.partialBuffers() {
		dst = append(dst, b...)
	}
	return dst
}

// indexAppender appends the index of a compacted queue.
type indexAppender func(dst []byte, x *Index) []byte

func appendWholeIndex(dst []byte, x *Index) []byte {
	dst, _ = x.appendTo(dst)
	return dst
}

// Captured is a State at one moment. Later entries do not affect it, and another goroutine may encode it.
type Captured struct {
	pieces  [][]byte       // partial messages alias the state; see stagingBuffer
	indexes map[int]*Index // by the position of their piece, which is nil
}

// Capture captures the state. It copies neither partial messages nor the indexes of compacted queues.
func (s *State) Capture() *Captured {
	c := &Captured{indexes: map[int]*Index{}}
	last := s.appendHead(nil, func(dst []byte, x *Index) []byte {
		c.pieces = append(c.pieces, dst, nil)
		c.indexes[len(c.pieces)-1] = x.Clone()
		return nil
	})
	c.pieces = append(append(c.pieces, last), s.partialBuffers()...)
	return c
}

// Encode returns the output of AppendTo in pieces. It completes Audit, and its error means the same.
func (c *Captured) Encode() ([][]byte, error) {
	pieces := slices.Clone(c.pieces)
	for i := range pieces {
		if x := c.indexes[i]; x != nil {
			var consistent bool
			if pieces[i], consistent = x.appendTo(nil); !consistent {
				return nil, errors.New("entries of a compacted queue are not what the log has made of them")
			}
		}
	}
	return pieces, nil
}

// appendHead appends everything except the bytes of partial messages.
func (s *State) appendHead(dst []byte, appendIndex indexAppender) []byte {
	if !s.keepsTurns {
		return s.appendHeadWithoutTurns(dst, appendIndex)
	}

	dst = s.appendTickets(append(dst, snapshotVersion))
	dst = binary.AppendUvarint(dst, s.lastTurn)
	dst = s.appendNodes(dst, appendRefusedBatch)
	dst = s.appendQueues(dst, snapshotVersion, appendIndex)
	dst = s.appendClosures(s.appendRelocationState(dst))
	dst = s.appendRecovery(fields.Encode(dst, s.mirrorLayout))
	dst = fields.Encode(dst, s.mirror.keptSeqsLayout)
	return s.appendPartialSizes(s.appendMoves(dst))
}

func (s *State) appendTickets(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, s.sourceID), uint64(s.lastTicket))
}

func (s *State) appendNodes(dst []byte, appendBatch func([]byte, *refusedBatch) []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s.nodes)))
	for _, n := range s.nodes {
		dst = binary.AppendUvarint(dst, uint64(n.number))
		dst = binary.AppendUvarint(dst, uint64(n.incarnation))
		dst = binary.AppendUvarint(dst, n.lastBatch)

		dst = binary.AppendUvarint(dst, uint64(len(n.refusedBatches)))
		for i := range n.refusedBatches {
			batch := &n.refusedBatches[i]
			dst = appendBatch(binary.AppendUvarint(dst, batch.seq), batch)
		}
	}
	return dst
}

func (s *State) appendQueues(dst []byte, version byte, appendIndex indexAppender) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s.sortedQueues)))
	for _, q := range s.sortedQueues {
		dst = q.appendInVersion(dst, version)
		if q.isCompacted() {
			dst = appendIndex(dst, q.Index())
		}
	}
	return dst
}

func (s *State) appendRecovery(dst []byte) []byte {
	dst = fields.Encode(dst, s.lineageLayout)
	dst = fields.Encode(dst, s.dependenciesLayout)
	return s.mirror.appendBases(dst)
}

// Hash returns a checksum of the snapshot, for comparing replicas.
func (s *State) Hash() uint64 {
	return crc64.Checksum(s.AppendTo(nil), crc64.MakeTable(crc64.ECMA))
}

// Restore replaces the state with a snapshot written by AppendTo. On error the state is unchanged.
func (s *State) Restore(b []byte) error {
	r, err := restore(b)
	if err != nil {
		return fmt.Errorf("restore queue group: %w", err)
	}
	*s = *r
	return nil
}

var errSnapshot = errors.New("snapshot is malformed")

func restore(b []byte) (*State, error) {
	if len(b) == 0 {
		return nil, errSnapshot
	}
	version, b := b[0], b[1:]
	if version == 0 || version > snapshotVersion {
		return nil, fmt.Errorf("snapshot has version %d, known are 1 to %d", version, snapshotVersion)
	}

	s := New()
	if version < snapshotVersion {
		return s, s.restoreOlder(b, version)
	}

	s.countsRemovals, s.keepsTurns = true, true
	s.lastTurn, b = uvarint(s.restoreTickets(b))
	b = s.restoreNodes(b, func(n *homeNode, b []byte) []byte { return n.restoreRefusedBatches(b, (*refusedBatch).restore) })
	b, err := s.restoreQueues(b, version)
	if err != nil {
		return nil, err
	}
	if b, err = s.restoreRelocationState(b); err != nil {
		return nil, err
	}

	b = restoreFields(s.restoreClosures(b), s.mirrorLayout)
	b = restoreFields(s.restoreRecovery(b), s.mirror.keptSeqsLayout)
	if b, err = s.restoreMoves(b); err != nil {
		return nil, err
	}
	return s, s.restorePartials(b)
}

func (s *State) restoreTickets(b []byte) []byte {
	s.sourceID, b = uvarint(b)
	ticket, b := uvarint(b)
	s.lastTicket = Ticket(ticket)
	return b
}

// restoreNodes reads the output of appendNodes. It returns nil if b is malformed.
func (s *State) restoreNodes(b []byte, restoreRefusals func(*homeNode, []byte) []byte) []byte {
	n, b := uvarint(b)
	for range n {
		var number, incarnation, last uint64
		number, b = uvarint(b)
		incarnation, b = uvarint(b)
		last, b = uvarint(b)
		if k := len(s.nodes); b == nil || number > 1<<32-1 || k > 0 && s.nodes[k-1].number >= uint32(number) {
			return nil
		}

		s.nodes = append(s.nodes, homeNode{number: uint32(number), incarnation: mq.IncarnationID(incarnation), lastBatch: last})
		b = restoreRefusals(&s.nodes[len(s.nodes)-1], b)
	}
	return b
}

func (s *State) restoreQueues(b []byte, version byte) ([]byte, error) {
	n, b := uvarint(b)
	if b == nil {
		return nil, errSnapshot
	}

	for range n {
		q, rest, err := restoreQueueInVersion(b, version, indexNow)
		if err != nil {
			return nil, err
		}
		if k := len(s.sortedQueues); k > 0 && s.sortedQueues[k-1].id >= q.id {
			return nil, errSnapshot
		}

		b = rest
		s.digestSum += q.summedDigest
		s.sortedQueues = append(s.sortedQueues, q)
		s.byID[q.id] = q
	}
	return b, nil
}

func (s *State) restoreRecovery(b []byte) []byte {
	b = restoreFields(b, s.lineageLayout)
	b = restoreFields(b, s.dependenciesLayout)
	return s.mirror.restoreBases(b)
}
