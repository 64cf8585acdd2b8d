package queue

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"iter"

	"warren/mq"
)

// A message that leaves for other queues (as a dead letter, after a delay, or moved by an operator) stays
// live until those queues have it. The state records each stage of such a handover, so that a later leader
// finishes it instead of delivering the message again:
//   - rejected: a consumer has rejected the message, and no leader has yet decided whether to drop or
//     dead-letter it.
//   - begun: the address, which describes where the message goes, is fixed. Neither a later policy nor the
//     deletion of the queue affects the handover.
//   - routed: the address lists the destination queues, and the handover has a ticket. A leader sends the
//     message only after this is committed, so every leader sends it to the same queues under the same
//     identity (receipt.go).

// Ticket identifies a routed handover within a group. Tickets increase monotonically.
type Ticket uint64

// A ticket is at least its entry's term shifted left by ticketTermBits. This prevents the reuse of tickets
// after `warren recover`, which can take a group back to an older state. Recovery raises the term by 2^20, so
// new tickets start 2^44 above those of the lost part of the log.
const ticketTermBits = 24

// Handover is the record of a live message that is leaving its queue.
type Handover struct {
	Queue   mq.QueueID
	Seq     mq.Seq
	Ticket  Ticket // 0 until it is routed
	Address []byte // nil while the message is only rejected; opaque, shared, and never changed
	// Turn increases in the order in which messages were rejected or begun, so that a later leader routes them in
	// that order. It is 0 in a routed record, and if it is unknown; see State.KeepsTurns.
	Turn uint64
}

// Stage is a kind of change to a message's handover, which a leader proposes.
type Stage uint8

const (
	Begin    Stage = iota // sets the address of a message that has none yet
	Route                 // replaces the address and issues a new ticket
	Abandon               // ends a routed or begun handover: the message stays in its queue
	Rejected              // appears in effects only: a Reject operation was applied
	// Narrow revokes the ticket of a routed handover, and replaces its address by one with the queues that lack the
	// message. Only older logs have it.
	Narrow
)

// Staged reports that a Stage was applied to one message, and holds the message's record after the change.
type Staged struct {
	Stage Stage
	Handover
}

// HandoverOp changes the handovers of some messages of one queue.
type HandoverOp struct {
	Stage Stage
	Queue mq.QueueID
	Seqs  []mq.Seq // ascending
	// Ticket is the messages' current ticket. Route, Narrow and Abandon skip messages with another ticket, which
	// makes them idempotent.
	Ticket  Ticket
	Address []byte // not for Abandon
	// Source, in a Route, becomes the group's ID if the group has none yet; see State.Source.
	Source uint64
}

// AppendHandover appends op. It takes effect only in the term in which it was decided, because a later leader
// may have delivered the messages to a consumer.
//
//	u8 stage | uvarint queue | uvarint ticket | uvarint source | uvarint len | address | n x uvarint seq distance
func AppendHandover(dst []byte, op *HandoverOp) []byte {
	head := binary.AppendUvarint([]byte{byte(op.Stage)}, uint64(op.Queue))
	head = binary.AppendUvarint(binary.AppendUvarint(head, uint64(op.Ticket)), op.Source)
	head = append(binary.AppendUvarint(head, uint64(len(op.Address))), op.Address...)
	return appendSeqs(dst, partHandover, head, op.Seqs)
}

var errHandover = errors.New("handover is malformed")

func parseHandover(b []byte) (op HandoverOp, err error) {
	if len(b) == 0 || Stage(b[0]) > Narrow || Stage(b[0]) == Rejected {
		return op, errHandover
	}
	op.Stage = Stage(b[0])
	id, b := uvarint(b[1:])
	ticket, b := uvarint(b)
	op.Source, b = uvarint(b)
	n, b := uvarint(b)
	if b == nil || n > uint64(len(b)) || (n == 0) != (op.Stage == Abandon) || op.Stage == Route && op.Source == 0 {
		return op, errHandover
	}
	op.Queue, op.Ticket, op.Address, b = mq.QueueID(id), Ticket(ticket), b[:n], b[n:]
	var ok bool
	if op.Seqs, ok = parseSeqs(b); !ok {
		return op, errHandover
	}
	return op, nil
}

func appendSeqs(dst []byte, opcode byte, payload []byte, seqs []mq.Seq) []byte {
	prev := mq.Seq(0)
	for _, seq := range seqs {
		payload = binary.AppendUvarint(payload, uint64(seq-prev))
		prev = seq
	}
	dst = binary.AppendUvarint(append(dst, opcode), uint64(len(payload)))
	return append(dst, payload...)
}

// parseSeqs decodes the seqs that appendSeqs wrote, which take all of b. b is nil after a failed read.
func parseSeqs(b []byte) (seqs []mq.Seq, ok bool) {
	for seq := uint64(0); len(b) > 0; {
		var distance uint64
		if distance, b = uvarint(b); distance == 0 || seq+distance < seq {
			return nil, false
		}
		seq += distance
		seqs = append(seqs, mq.Seq(seq))
	}
	return seqs, b != nil
}

// applyHandover applies op, which was logged in term.
func (s *State) applyHandover(op *HandoverOp, term uint64, fx *Effects) {
	q := s.mutableQueue(op.Queue)
	if q == nil || s.isOfEarlierRecall(op) {
		return
	}
	address := bytes.Clone(op.Address) // the entry's buffer is reused
	for _, seq := range op.Seqs {
		h, _ := q.Handover(seq)
		hasAddress := h.Address != nil
		switch {
		case op.Stage == Begin && !hasAddress && q.Live(seq):
			h.Address, h.Turn = address, s.nextTurn()
			q.putHandover(h)
		case op.Stage == Route && hasAddress && h.Ticket == op.Ticket:
			s.sourceID = cmp.Or(s.sourceID, op.Source)
			s.lastTicket = max(s.lastTicket+1, Ticket(term<<ticketTermBits))
			h.Ticket, h.Address, h.Turn = s.lastTicket, address, 0
			q.putHandover(h)
		case op.Stage == Narrow && h.Ticket != 0 && h.Ticket == op.Ticket:
			h.Ticket, h.Address, h.Turn = 0, address, s.nextTurn()
			q.putHandover(h)
		case op.Stage == Abandon && hasAddress && h.Ticket == op.Ticket:
			q.forgetHandovers(seq, seq)
		default:
			continue
		}
		fx.Staged = append(fx.Staged, Staged{op.Stage, h})
	}
}

// reject records that a consumer has rejected the live messages of first..last.
func (s *State) reject(id mq.QueueID, first, last mq.Seq, fx *Effects) {
	q := s.mutableQueue(id)
	if q == nil {
		return
	}
	for seq, ok := q.Next(first); ok && seq <= last; seq, ok = q.Next(seq + 1) {
		if h, hasRecord := q.Handover(seq); !hasRecord {
			h.Turn = s.nextTurn()
			q.putHandover(h)
			fx.Staged = append(fx.Staged, Staged{Rejected, h})
		}
	}
}

func (s *State) nextTurn() uint64 {
	s.lastTurn++
	return s.lastTurn
}

// KeepsTurns reports whether snapshots contain Handover.Turn. Until then, a replica forgets the turns when it restores
// a snapshot. That is safe, because neither Apply nor a digest reads them.
func (s *State) KeepsTurns() bool { return s.keepsTurns }

// AppendKeepTurns appends the operation that sets State.KeepsTurns.
func AppendKeepTurns(dst []byte) []byte { return append(dst, partKeepTurns, 0) }

// keepTurns first forgets the present turns, which may differ between replicas.
func (s *State) keepTurns() {
	if s.keepsTurns {
		return
	}
	s.keepsTurns, s.lastTurn = true, 0
	for _, q := range s.sortedQueues {
		if !q.HasHandovers() {
			continue
		}
		records := newHandovers()
		for h := range q.Handovers() {
			h.Turn = 0
			records.put(h)
		}
		q.extra.handovers = records
	}
}

// Source returns the ID by which destination queues know this group, or 0 before the first Route. The ID is
// random instead of the group's number, because a group that has lost all its replicas restarts with the same
// number and would reuse its tickets.
func (s *State) Source() uint64 { return s.sourceID }

func (h *Handover) digest() uint64 {
	return mix(mix(mix(seedNote, uint64(h.Seq)), uint64(h.Ticket)), uint64(crc32.Checksum(h.Address, castagnoli)))
}

// HasHandovers reports whether any message of the queue has a handover record.
func (q *Queue) HasHandovers() bool { return q.extra != nil && q.extra.handovers != nil }

// HandoverCount returns the number of messages that have a handover record.
func (q *Queue) HandoverCount() int {
	if !q.HasHandovers() {
		return 0
	}
	return q.extra.handovers.count
}

// Handover returns the handover record of a message. If there is none, it returns an empty record and false.
func (q *Queue) Handover(seq mq.Seq) (Handover, bool) {
	if !q.HasHandovers() {
		return Handover{Queue: q.id, Seq: seq}, false
	}
	t := q.extra.handovers
	return t.page(seq).get(q.id, seq, t.addresses.all)
}

// Handovers iterates over the records in the order of seqs.
func (q *Queue) Handovers() iter.Seq[Handover] {
	if !q.HasHandovers() {
		return func(func(Handover) bool) {}
	}
	return func(yield func(Handover) bool) {
		t := q.extra.handovers
		for p, r := range t.runs() {
			for seq := p.seqAt(r.first); seq <= p.seqAt(r.last); seq++ {
				if !yield(r.record(q.id, seq, t.addresses.all)) {
					return
				}
			}
		}
	}
}

// rangesBetweenHandovers returns the ranges of seqs that contain no message whose handover has begun.
func (q *Queue) rangesBetweenHandovers() (ranges []Range) {
	from := mq.Seq(1)
	for h := range q.Handovers() {
		if h.Address == nil {
			continue
		}
		if next, _ := q.Next(from); next < h.Seq {
			ranges = append(ranges, Range{q.id, from, h.Seq - 1})
		}
		from = h.Seq + 1
	}
	return append(ranges, Range{q.id, from, q.lastSeq})
}

// isKeyReleased reports whether deduplication key k of w is ignored because its message is being handed over.
// A message with that key may then be published again, including by the handover itself. If the handover is
// abandoned first, the key blocks duplicates again. The result depends only on replicated state.
func (q *Queue) isKeyReleased(w *window, k Key) bool {
	if w.id != OwnWindow {
		return false
	}
	_, hasRecord := q.Handover(w.entries[w.byKey[k]-w.base].seq)
	return hasRecord
}

func (q *Queue) putHandover(h Handover) {
	if !q.HasHandovers() {
		q.ensureExtra().handovers = newHandovers()
	}
	q.extra.handovers.put(h)
}

// forgetHandovers drops the records of first..last. The queue must have at least one record.
func (q *Queue) forgetHandovers(first, last mq.Seq) {
	q.extra.handovers.remove(q.id, first, last)
	if q.extra.handovers.count == 0 {
		q.extra.handovers = nil
	}
}
