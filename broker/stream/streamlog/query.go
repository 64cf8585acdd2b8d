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

// Response answers a Query.
type Response struct {
	Stats                  mq.StreamStats
	Sequence, Offset       uint64 // of the publisher with that reference, and stored under that name
	HasSequence, HasOffset bool
	Imported               stream.Imported
	Applied                uint64 // the index of the last applied entry, which a snapshot does not raise
}

var errQuery = errors.New("query of a stream is malformed")

// Append appends the query.
func (q Query) Append(dst []byte) []byte { return fields.AppendString(dst, q.Name) }

// Serve returns the encoded Response to an encoded Query.
func (r *Replica) Serve(id mq.QueueID, query *fields.Reader) ([]byte, error) {
	name := query.Text()
	if query.Err() != nil {
		return nil, errQuery
	}
	var x Response
	r.Inspect(id, func(st *stream.Stream) {
		x.Stats, x.Applied = st.Stats(), r.applied
		if st != nil {
			x.Sequence, x.HasSequence = st.Sequence(name)
			x.Offset, x.HasOffset = st.Offset(name)
			x.Imported = st.Imported()
		}
	})
	var b []byte
	for _, v := range [...]uint64{x.Stats.First, x.Stats.Next, x.Stats.LastChunk, uint64(x.Stats.Segments), x.Sequence, x.Offset, x.Applied} {
		b = fields.AppendUint(b, v)
	}
	b = fields.AppendUint(fields.AppendUint(fields.AppendUint(b, x.Imported.Source), x.Imported.Steps), x.Imported.Next)
	b = fields.AppendInt(fields.AppendInt(fields.AppendInt(b, x.Stats.FirstMs), x.Stats.LastMs), x.Stats.Bytes)
	return fields.AppendBool(fields.AppendBool(b, x.HasSequence), x.HasOffset), nil
}

// ParseResponse reads the result of Serve.
func ParseResponse(b []byte) (x Response, err error) {
	p := fields.Read(b)
	x.Stats = mq.StreamStats{First: p.Uint(), Next: p.Uint(), LastChunk: p.Uint(), Segments: int(p.Uint())}
	x.Sequence, x.Offset, x.Applied = p.Uint(), p.Uint(), p.Uint()
	x.Imported = stream.Imported{Source: p.Uint(), Steps: p.Uint(), Next: p.Uint()}
	x.Stats.FirstMs, x.Stats.LastMs, x.Stats.Bytes = p.Int(), p.Int(), p.Int()
	x.HasSequence, x.HasOffset = p.Bool(), p.Bool()
	return x, p.Err()
}
