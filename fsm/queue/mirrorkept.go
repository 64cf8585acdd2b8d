package queue

import (
	"maps"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// A standby receives kept messages like any others, and they are live until their round is committed. MirrorSalvage
// activates a queue without that commit. The standby therefore remembers what each uncommitted image keeps, so that
// a promotion cannot deliver a purged or acknowledged message.

// noteKept records the kept messages of an image that has arrived.
func (s *State) noteKept(final *Queue) {
	if !final.HasKept() {
		return
	}

	s.keepTurns() // the snapshot's version implies it
	m := s.mirror
	if m.keptSeqs == nil {
		m.keptSeqs = map[mq.QueueID]SeqSet{}
	}
	m.keptSeqs[final.id] = newSeqSet(m.keptSeqs[final.id].appendRuns(final.KeptRuns(), final.id))
}

// dropSalvagedKept drops the live messages of a queue that the primary has removed and kept.
func (s *State) dropSalvagedKept(id mq.QueueID, fx *Effects) {
	q := s.Queue(id)
	if q == nil {
		return
	}

	for first, last := range s.mirror.keptSeqs[id].Runs() {
		q.settle(first, last, &s.bitmaps, fx)
	}
}

// appendKeptSeqs appends to a snapshot, if there is a mirror: uvarint n, each: uvarint queue | seqs
func (m *mirror) appendKeptSeqs(dst []byte) []byte {
	if m == nil {
		return dst
	}

	dst = fields.AppendUint(dst, uint64(len(m.keptSeqs)))
	for _, id := range slices.Sorted(maps.Keys(m.keptSeqs)) {
		dst = m.keptSeqs[id].appendTo(fields.AppendUint(dst, uint64(id)))
	}
	return dst
}

// restoreKeptSeqs reads the output of appendKeptSeqs. It returns nil if b is malformed.
func (m *mirror) restoreKeptSeqs(b []byte) []byte {
	if m == nil {
		return b
	}

	p := fields.Read(b)
	m.keptSeqs = map[mq.QueueID]SeqSet{}
	for range p.Count() {
		id := mq.QueueID(p.Uint())
		m.keptSeqs[id] = readSeqSet(&p, seqMax/2)
	}
	return p.Rest()
}
