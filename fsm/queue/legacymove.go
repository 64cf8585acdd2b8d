package queue

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"warren/mq"
)

// Before there were handovers, the source group logged an operator's move as a partMove with its destination. No
// leader delivers such a message, and every leader keeps sending it until the destination has it.

const destinationBytesMax = 1 << 10

// move is a live message that is being moved.
type move struct {
	queue       mq.QueueID
	seq         mq.Seq
	destination []byte // shared and immutable
}

func (m move) compare(o move) int {
	return cmp.Or(cmp.Compare(m.queue, o.queue), cmp.Compare(m.seq, o.seq))
}

func (m *move) digest() uint64 {
	return mix(mix(mix(seedNote, uint64(m.queue)), uint64(m.seq)), uint64(crc32.Checksum(m.destination, castagnoli))+1)
}

// AppendCancelMove appends the cancellation of moves. It takes effect only in the term in which it was decided,
// because a later leader may already have sent the messages.
func AppendCancelMove(dst []byte, q mq.QueueID, seqs []mq.Seq) []byte {
	return appendSeqs(dst, partCancelMove, binary.AppendUvarint(nil, uint64(q)), seqs)
}

var errMove = errors.New("move is malformed")

// movePart is the payload of a partMove or partCancelMove. seqs is a sequence of valid uvarints.
type movePart struct {
	queue    mq.QueueID
	to, seqs []byte
}

func parseMove(b []byte, isMove bool) (m movePart, err error) {
	id, b := uvarint(b)
	m.queue = mq.QueueID(id)
	if isMove {
		var n uint64
		if n, b = uvarint(b); b == nil || n == 0 || n > destinationBytesMax || n > uint64(len(b)) {
			return m, errMove
		}
		m.to, b = b[:n], b[n:]
	}
	if m.seqs = b; b == nil {
		return m, errMove
	}
	for seq := uint64(0); len(b) > 0; {
		var distance uint64
		if distance, b = uvarint(b); b == nil || distance == 0 || seq+distance < seq {
			return m, errMove
		}
		seq += distance
	}
	return m, nil
}

// applyMove applies a partMove or a partCancelMove.
func (s *State) applyMove(m movePart, isMove bool, fx *Effects) {
	q := s.Queue(m.queue)
	if q == nil || q.phase != phaseResident {
		return
	}
	var to []byte
	if isMove {
		to = bytes.Clone(m.to) // must outlive the entry
	}
	x := move{queue: m.queue, destination: to}
	for b := m.seqs; len(b) > 0; {
		var distance uint64
		distance, b = uvarint(b)
		x.seq += mq.Seq(distance)
		at, found := slices.BinarySearchFunc(s.moves, x, move.compare)
		switch {
		case found == isMove || !q.Live(x.seq):
			continue
		case isMove:
			s.moves = slices.Insert(s.moves, at, x)
		default:
			s.moves = slices.Delete(s.moves, at, at+1)
		}
		fx.Moving = append(fx.Moving, Moving{x.queue, x.seq, to})
	}
}

// forgetMoves drops the moves of the removed messages first..last.
func (s *State) forgetMoves(id mq.QueueID, first, last mq.Seq) {
	from, _ := slices.BinarySearchFunc(s.moves, move{queue: id, seq: first}, move.compare)
	to := from
	for to < len(s.moves) && s.moves[to].queue == id && s.moves[to].seq <= last {
		to++
	}
	if s.moves = slices.Delete(s.moves, from, to); len(s.moves) == 0 {
		s.moves = nil
	}
}

// EachMove calls f for every pending move.
func (s *State) EachMove(f func(m Moving)) {
	for _, m := range s.moves {
		f(Moving{m.queue, m.seq, m.destination})
	}
}

// IsMoving reports whether a message has a pending move.
func (s *State) IsMoving(id mq.QueueID, seq mq.Seq) bool {
	if len(s.moves) == 0 {
		return false
	}
	_, found := slices.BinarySearchFunc(s.moves, move{queue: id, seq: seq}, move.compare)
	return found
}

// HasMoves reports whether any message of a queue has a pending move.
func (s *State) HasMoves(id mq.QueueID) bool {
	at, _ := slices.BinarySearchFunc(s.moves, move{queue: id}, move.compare)
	return at < len(s.moves) && s.moves[at].queue == id
}

// appendMoves appends the pending moves:
//
//	uvarint n, each: uvarint queue | uvarint seq | uvarint len | destination
func (s *State) appendMoves(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s.moves)))
	for _, m := range s.moves {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(m.queue)), uint64(m.seq))
		dst = append(binary.AppendUvarint(dst, uint64(len(m.destination))), m.destination...)
	}
	return dst
}

func (s *State) restoreMoves(b []byte) ([]byte, error) {
	count, b := uvarint(b)
	for range count {
		var id, seq, n uint64
		id, b = uvarint(b)
		seq, b = uvarint(b)
		n, b = uvarint(b)
		if b == nil || n == 0 || n > destinationBytesMax || n > uint64(len(b)) {
			return nil, errSnapshot
		}
		m := move{mq.QueueID(id), mq.Seq(seq), bytes.Clone(b[:n])}
		b = b[n:]
		if k := len(s.moves); k > 0 && s.moves[k-1].compare(m) >= 0 || s.byID[m.queue] == nil || !s.byID[m.queue].Live(m.seq) {
			return nil, errSnapshot
		}
		s.moves = append(s.moves, m)
	}
	if b == nil {
		return nil, errSnapshot
	}
	return b, nil
}
