package peer

import (
	"math"

	"warren/internal/fields"
	"warren/mq"
)

// LateSettlement ends a FrameResponded if the client has settled deliveries that had timed out. An older leader
// does not read it, and only resumes the consumer.
type LateSettlement struct {
	Verdict mq.Verdict
	Overdue uint32 // see dispatch.Consumer
	Seqs    []mq.Seq
}

// Append encodes the settlement.
func (s LateSettlement) Append(b []byte) []byte {
	b = fields.AppendUint(append(b, byte(s.Verdict)), uint64(s.Overdue))
	b = fields.AppendUint(b, uint64(len(s.Seqs)))
	for _, seq := range s.Seqs {
		b = fields.AppendUint(b, uint64(seq))
	}
	return b
}

// ReadLateSettlement decodes the output of Append, if the frame has it.
func ReadLateSettlement(p *fields.Reader) (s LateSettlement) {
	if !p.More() {
		return s
	}
	s.Verdict, s.Overdue = mq.Verdict(p.Byte()), uint32(p.UpTo(math.MaxInt32))
	for range p.Count() {
		s.Seqs = append(s.Seqs, mq.Seq(p.Uint()))
	}
	return s
}
