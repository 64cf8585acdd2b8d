package peer

import (
	"math"

	"warren/internal/fields"
	"warren/mq"
)

// Response ends a FrameResponded.
type Response struct {
	Verdict     mq.Verdict // on Late
	Overdue     uint32     // see dispatch.Response
	Late        []mq.Seq   // the deliveries that had timed out; empty if the client has settled another one in time
	LastTimeout uint32     // see dispatch.Response
}

// Append encodes the response.
func (r Response) Append(b []byte) []byte {
	b = fields.AppendUint(append(b, byte(r.Verdict)), uint64(r.Overdue))
	b = fields.AppendUint(b, uint64(len(r.Late)))
	for _, seq := range r.Late {
		b = fields.AppendUint(b, uint64(seq))
	}
	return fields.AppendUint(b, uint64(r.LastTimeout))
}

// ReadResponse decodes the output of Append.
func ReadResponse(p *fields.Reader) (r Response) {
	r.Verdict, r.Overdue = mq.Verdict(p.Byte()), uint32(p.UpTo(math.MaxInt32))
	for range p.Count() {
		r.Late = append(r.Late, mq.Seq(p.Uint()))
	}
	r.LastTimeout = uint32(p.UpTo(math.MaxUint32))
	return r
}
