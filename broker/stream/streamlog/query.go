package streamlog

import (
	"warren/broker/peer"
	"warren/fsm/stream"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// CallQuery asks a stream's leader for its statistics, and for the publishing ID and offset stored under one name.
var CallQuery = remote.New(peer.KindStream, fields.Text[string], (*Response).layout)

// Response is the result of a query.
type Response struct {
	Stats                  mq.StreamStats
	Sequence, Offset       uint64 // the publishing ID and the consumer offset stored under the name
	HasSequence, HasOffset bool
	Imported               stream.ImportProgress
	Applied                uint64 // the index of the last applied entry; restoring a snapshot does not raise it
}

func (r *Response) layout(c *fields.Codec) {
	c.Uint(&r.Stats.First, &r.Stats.Next, &r.Stats.LastChunk)
	c.Uint(&r.Stats.Segments)
	c.Uint(&r.Sequence, &r.Offset, &r.Applied)
	r.Imported.Layout(c)
	c.Int(&r.Stats.FirstMs, &r.Stats.LastMs, &r.Stats.Bytes)
	c.Bool(&r.HasSequence, &r.HasOffset)
	stream.GapsLayout(&r.Stats.LastGap, c)
}

// Query returns the response to a CallQuery.
func (r *Replica) Query(id mq.QueueID, name string) (resp Response) {
	r.Inspect(id, func(st *stream.Stream) {
		resp.Stats, resp.Applied = st.Stats(), r.applied
		if st != nil {
			resp.Sequence, resp.HasSequence = st.Sequence(name)
			resp.Offset, resp.HasOffset = st.Offset(name)
			resp.Imported = st.ImportProgress()
		}
	})
	return resp
}
