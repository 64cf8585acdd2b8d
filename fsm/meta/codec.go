package meta

import (
	"slices"
	"strings"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/fieldtable"
)

// record is a stored value with a layout.
type record interface{ layout(c *fields.Codec) }

// recordOf lets a function create the record that its caller expects.
type recordOf[T any] interface {
	*T
	record
}

func encodeRecord(r record) []byte { return fields.Encode(nil, r.layout) }

func decodeRecord[T any, R recordOf[T]](d *fields.Reader) R {
	r := R(new(T))
	d.Decode(r.layout)
	return r
}

func tableLayout(t *mq.Table, c *fields.Codec) { c.Field(t, appendTable, readTable) }

// appendTable uses the AMQP encoding, which preserves the numeric types that the client declared.
func appendTable(dst []byte, t mq.Table) []byte { return fieldtable.Append(dst, t) }

func readTable(d *fields.Reader) mq.Table {
	t, rest, err := fieldtable.Parse(d.Rest())
	if err != nil {
		d.Fail()
		return nil
	}

	d.Skip(rest)
	if len(t) == 0 {
		return nil // canonical form of an empty table
	}
	return t
}

// sortedArgs orders a binding's arguments by key, as RabbitMQ does: their
// order is not part of a binding's identity.
func sortedArgs(t mq.Table) mq.Table {
	byKey := func(a, b mq.Field) int { return strings.Compare(a.Key, b.Key) }
	if slices.IsSortedFunc(t, byKey) {
		return t
	}
	t = slices.Clone(t)
	slices.SortStableFunc(t, byKey)
	return t
}

// originalValuesKey is the key of an annotation that records a table's values as the client gave them, such as a
// number given as text. The values themselves are stored normalized, and the annotation never affects the
// result of an operation.
const originalValuesKey = "x-warren-as-given"

// WithGiven returns t with an annotation that holds originals, the values in the form that the client sent.
// If originals is empty, it returns t.
func WithGiven(t, originals mq.Table) mq.Table {
	if len(originals) == 0 {
		return t
	}
	return append(slices.Clip(t), mq.Field{Key: originalValuesKey, Value: originals})
}

// CutGiven is the inverse of WithGiven: it returns t without the annotation, and the original values. The
// annotation may also have been sent by a client.
func CutGiven(t mq.Table) (rest, given mq.Table) {
	for i, f := range t {
		if given, ok := f.Value.(mq.Table); ok && f.Key == originalValuesKey && len(given) > 0 {
			return slices.Concat(t[:i], t[i+1:]), given
		}
	}
	return t, nil
}
