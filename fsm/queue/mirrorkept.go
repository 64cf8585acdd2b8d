package queue

import (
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

// keptSeqsLayout lists nothing if m is nil.
func (m *mirror) keptSeqsLayout(c *fields.Codec) {
	if m != nil {
		c.SortedMap(&m.keptSeqs, func(s *SeqSet, c *fields.Codec) { s.layout(c, seqMax/2) })
	}
}
