package queue

import (
	"errors"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// A leader delivers no message above the delivered high-water mark of its queue, so a later leader knows which
// messages are certainly new. A queue with priorities delivers out of the order of seqs, and therefore has a mark for
// each rank of priority. The leaders decide which rank a message has.
//
// The highest mark is valid for all ranks. So a reader that knows no ranks, such as a backup or a standby, only takes
// more messages for delivered.

// ranksMax bounds the marks of a queue.
const ranksMax = 256

// Marks are the delivered high-water marks of a queue. A value is immutable.
type Marks struct {
	highest mq.Seq
	byRank  []mq.Seq // nil if all ranks have the same mark
}

// SameMark returns the marks that are seq for all ranks.
func SameMark(seq mq.Seq) Marks { return Marks{highest: seq} }

// RankMarks returns the given mark for each rank. It keeps the slice, which must not be empty.
func RankMarks(byRank []mq.Seq) Marks {
	highest := slices.Max(byRank)
	if slices.Min(byRank) == highest {
		return SameMark(highest)
	}
	return Marks{highest, byRank}
}

// Highest returns the highest of the marks.
func (m Marks) Highest() mq.Seq { return m.highest }

// DiffersByRank reports whether some rank has a lower mark than Highest.
func (m Marks) DiffersByRank() bool { return m.byRank != nil }

// Ranks returns the number of ranks for which the marks were made, or 0 if they are the same for all.
func (m Marks) Ranks() int { return len(m.byRank) }

// Of returns the mark of a rank.
func (m Marks) Of(rank int) mq.Seq {
	if rank >= len(m.byRank) {
		return m.highest
	}
	return m.byRank[rank]
}

// Exceeds reports whether the mark of any rank is higher than in other.
func (m Marks) Exceeds(other Marks) bool {
	for rank := range max(len(m.byRank), len(other.byRank)) {
		if m.Of(rank) > other.Of(rank) {
			return true
		}
	}
	return m.highest > other.highest
}

// Max returns the higher mark of each rank.
func (m Marks) Max(other Marks) Marks {
	return m.combine(other, func(a, b mq.Seq) mq.Seq { return max(a, b) })
}

// Min returns the lower mark of each rank.
func (m Marks) Min(other Marks) Marks {
	return m.combine(other, func(a, b mq.Seq) mq.Seq { return min(a, b) })
}

func (m Marks) combine(other Marks, choose func(a, b mq.Seq) mq.Seq) Marks {
	ranks := max(len(m.byRank), len(other.byRank))
	if ranks == 0 {
		return SameMark(choose(m.highest, other.highest))
	}

	byRank := make([]mq.Seq, ranks)
	for rank := range byRank {
		byRank[rank] = choose(m.Of(rank), other.Of(rank))
	}
	return RankMarks(byRank)
}

// HighWater returns the highest of the queue's Marks. No leader has delivered a live message with a higher seq.
func (q *Queue) HighWater() mq.Seq { return q.highWater }

// Marks returns the queue's delivered high-water marks.
func (q *Queue) Marks() Marks {
	if q.extra == nil {
		return SameMark(q.highWater)
	}
	return Marks{q.highWater, q.extra.rankMarks}
}

func (q *Queue) setMarks(m Marks) {
	q.highWater = m.highest
	switch {
	case m.DiffersByRank() && !q.hasEpoch(): // an epoch changes the ranks of the messages
		q.ensureExtra().rankMarks = m.byRank
	case q.extra != nil:
		q.extra.rankMarks = nil
	}
}

func (q *Queue) raiseMarks(m Marks) { q.setMarks(q.Marks().Max(m)) }

// withMarks returns a copy of q that has other marks.
func (q *Queue) withMarks(m Marks) *Queue {
	changed := *q
	if q.extra != nil {
		changed.extra = new(*q.extra)
	}
	changed.setMarks(m)
	return &changed
}

// AppendReserve appends a reservation, which raises the delivered high-water mark of q to at least upTo.
func AppendReserve(dst []byte, q mq.QueueID, upTo mq.Seq) []byte {
	return appendQueueNumber(dst, partReserve, q, uint64(upTo))
}

// AppendUnreserve appends an operation that lowers the delivered high-water mark of q to at most upTo. It has no
// effect if it is logged in a later term, because that term's leader may have delivered more.
func AppendUnreserve(dst []byte, q mq.QueueID, upTo mq.Seq) []byte {
	return appendQueueNumber(dst, partUnreserve, q, uint64(upTo))
}

// AppendReserveMarks is AppendReserve for each rank.
func AppendReserveMarks(dst []byte, q mq.QueueID, m Marks) []byte {
	if !m.DiffersByRank() {
		return AppendReserve(dst, q, m.highest)
	}
	return appendRankPart(dst, partReserveRanks, q, m)
}

// AppendUnreserveMarks is AppendUnreserve for each rank.
func AppendUnreserveMarks(dst []byte, q mq.QueueID, m Marks) []byte {
	if !m.DiffersByRank() {
		return AppendUnreserve(dst, q, m.highest)
	}
	return appendRankPart(dst, partUnreserveRanks, q, m)
}

func appendRankPart(dst []byte, opcode byte, q mq.QueueID, m Marks) []byte {
	payload := m.appendRanks(fields.AppendUint(nil, uint64(q)))
	return fields.AppendBytes(append(dst, opcode), payload)
}

// appendRanks appends the marks, if they differ by rank:
//
//	uvarint n | n x uvarint mark
func (m Marks) appendRanks(dst []byte) []byte {
	dst = fields.AppendUint(dst, uint64(len(m.byRank)))
	for _, mark := range m.byRank {
		dst = fields.AppendUint(dst, uint64(mark))
	}
	return dst
}

func readRanks(p *fields.Reader) (byRank []mq.Seq) {
	for range p.UpTo(ranksMax) {
		byRank = append(byRank, mq.Seq(p.Uint()))
	}
	return byRank
}

// parseMarks parses the payload of a part that raises or lowers marks.
func parseMarks(opcode byte, payload []byte) (mq.QueueID, Marks, error) {
	if opcode == partReserve || opcode == partUnreserve {
		id, upTo, err := parseQueueNumber(payload)
		return id, SameMark(mq.Seq(upTo)), err
	}

	p := fields.Read(payload)
	id, byRank := mq.QueueID(p.Uint()), readRanks(&p)
	if p.Err() != nil || p.More() || len(byRank) == 0 {
		return 0, Marks{}, errors.New("high-water marks are malformed")
	}
	return id, RankMarks(byRank), nil
}

func (s *State) reserve(id mq.QueueID, m Marks, fx *Effects) {
	s.admitMarks(m)
	q := s.ensureQueue(id)
	if q.phase == phaseResident {
		q.raiseMarks(m)
		fx.Reserved = append(fx.Reserved, Reserved{id, q.highWater})
	}
}

func (s *State) unreserve(id mq.QueueID, m Marks) {
	s.admitMarks(m)
	q := s.mutableQueue(id)
	if q != nil {
		q.setMarks(q.Marks().Min(m))
	}
}

// admitMarks sets the state that a snapshot with marks by rank implies.
func (s *State) admitMarks(m Marks) {
	if m.DiffersByRank() {
		s.startCounting()
		s.keepTurns()
	}
}

// restoreRankMarks reads the marks of the ranks in a snapshot. It returns nil if b is malformed.
func (q *Queue) restoreRankMarks(b []byte) []byte {
	p := fields.Read(b)
	byRank := readRanks(&p)
	if p.Err() != nil {
		return nil
	}
	if len(byRank) == 0 {
		return p.Rest()
	}

	m := RankMarks(byRank)
	if m.highest != q.highWater || !m.DiffersByRank() || q.hasEpoch() {
		return nil
	}
	q.setMarks(m)
	return p.Rest()
}
