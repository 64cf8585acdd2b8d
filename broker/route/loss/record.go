package loss

import (
	"iter"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
)

// Record describes a lost message. Its encoding is stored on disk: the fields in this order, as a uvarint and four
// byte strings with their lengths.
type Record struct {
	AfterMs                  int64 // since Batch.FirstMs
	Exchange, RoutingKey     []byte
	MessageID, CorrelationID []byte
}

func appendRecord(b []byte, afterMs int64, c mq.Content) []byte {
	b = fields.AppendUint(b, uint64(afterMs))
	b = fields.AppendBytes(b, c.Exchange())
	b = fields.AppendBytes(b, c.RoutingKey())
	b = fields.AppendBytes(b, format.MessageID(c))
	return fields.AppendBytes(b, format.CorrelationID(c))
}

// ReadRecords yields the records of a Batch, which refer to b.
func ReadRecords(b []byte) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		p := fields.Read(b)
		for p.More() {
			r := Record{
				AfterMs:       int64(p.Uint()),
				Exchange:      p.Bytes(),
				RoutingKey:    p.Bytes(),
				MessageID:     p.Bytes(),
				CorrelationID: p.Bytes(),
			}
			if p.Err() != nil || !yield(r) {
				return
			}
		}
	}
}
