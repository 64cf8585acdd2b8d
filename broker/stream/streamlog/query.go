package streamlog

import (
	"errors"

	"warren/fsm/stream"
	"warren/internal/fields"
	"warren/mq"
)

// Query asks a stream's leader for its statistics, and for the publishing ID and offset stored under one
// name. It is the body of a peer.CallStream, after the stream's ID.
type Query struct{ Name string }

// Response is the result of a Query.
type Response struct {
	Stats                  mq.StreamStats
	Sequence, Offset       uint64 // the publishing ID and the consumer offset stored under Query.Name
	HasSequence, HasOffset bool
	Imported               stream.ImportProgress
	Applied                uint64 // the index of the last applied entry; restoring a snapshot does not raise it
}

var errMalformedQuery = errors.New("query of a stream is malformed")

// Append appends the encoded query to dst.
func (q Query) Append(dst []byte) []byte { return fields.AppendString(dst, q.Name) }

// Serve returns the encoded Response to an encoded Query.
func (r *Replica) Serve(id mq.QueueID, query *fields.Reader) ([]byte, error) {
	name := query.Text()
	if query.Err() != nil {
		return nil, errMalformedQuery
	}
	var resp Response
	r.Inspect(id, func(st *stream.Stream) {
		resp.Stats, resp.Applied = st.Stats(), r.applied
		if st != nil {
			resp.Sequence, resp.HasSequence = st.Sequence(name)
			resp.Offset, resp.HasOffset = st.Offset(name)
			resp.Imported = st.ImportProgress()
		}
	})
	var b []byte
	for _, v := range [...]uint64{resp.Stats.First, resp.Stats.Next, resp.Stats.LastChunk, uint64(resp.Stats.Segments), resp.Sequence, resp.Offset, resp.Applied} {
		b = fields.AppendUint(b, v)
	}
	b = fields.AppendUint(fields.AppendUint(fields.AppendUint(b, resp.Imported.Source), resp.Imported.Steps), resp.Imported.Next)
	b = fields.AppendInt(fields.AppendInt(fields.AppendInt(b, resp.Stats.FirstMs), resp.Stats.LastMs), resp.Stats.Bytes)
	b = fields.AppendBool(fields.AppendBool(b, resp.HasSequence), resp.HasOffset)
	return stream.AppendGaps(b, resp.Stats.LastGap), nil
}

// ParseResponse reads the result of Serve.
func ParseResponse(b []byte) (resp Response, err error) {
	p := fields.Read(b)
	resp.Stats = mq.StreamStats{First: p.Uint(), Next: p.Uint(), LastChunk: p.Uint(), Segments: int(p.Uint())}
	resp.Sequence, resp.Offset, resp.Applied = p.Uint(), p.Uint(), p.Uint()
	resp.Imported = stream.ImportProgress{Source: p.Uint(), Steps: p.Uint(), Next: p.Uint()}
	resp.Stats.FirstMs, resp.Stats.LastMs, resp.Stats.Bytes = p.Int(), p.Int(), p.Int()
	resp.HasSequence, resp.HasOffset = p.Bool(), p.Bool()
	resp.Stats.LastGap = stream.ReadGaps(&p)
	return resp, p.Err()
}
