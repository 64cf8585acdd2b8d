package meta

import (
	"slices"
	"strings"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/fieldtable"
)

func appendStrings(dst []byte, ss []string) []byte {
	dst = fields.AppendUint(dst, uint64(len(ss)))
	for _, s := range ss {
		dst = fields.AppendString(dst, s)
	}
	return dst
}

func appendNodeIDs(dst []byte, ids []mq.NodeID) []byte {
	dst = fields.AppendUint(dst, uint64(len(ids)))
	for _, id := range ids {
		dst = fields.AppendString(dst, string(id))
	}
	return dst
}

// appendFlags packs at most eight flags into a byte, the first one lowest.
func appendFlags(dst []byte, flags ...bool) []byte {
	var b byte
	for i, f := range flags {
		if f {
			b |= 1 << i
		}
	}
	return append(dst, b)
}

// appendTable uses the AMQP encoding, which preserves the numeric types that the client declared.
func appendTable(dst []byte, t mq.Table) []byte { return fieldtable.Append(dst, t) }

// decoder reads what the append functions wrote.
type decoder struct{ fields.Reader }

func (d *decoder) stringList() []string {
	n := d.Count()
	if n == 0 {
		return nil
	}
	ss := make([]string, 0, n)
	for range n {
		ss = append(ss, d.Text())
	}
	return ss
}

func (d *decoder) nodeIDs() []mq.NodeID {
	n := d.Count()
	if n == 0 {
		return nil
	}
	ids := make([]mq.NodeID, 0, n)
	for range n {
		ids = append(ids, mq.NodeID(d.Text()))
	}
	return ids
}

func (d *decoder) flags(flags ...*bool) {
	b := d.Byte()
	if b>>len(flags) != 0 {
		d.Fail()
		return
	}
	for i, f := range flags {
		*f = b>>i&1 != 0
	}
}

func (d *decoder) table() mq.Table {
	if d.Err() != nil {
		return nil
	}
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

func (d *decoder) nodeID() mq.NodeID               { return mq.NodeID(d.Text()) }
func (d *decoder) incarnationID() mq.IncarnationID { return mq.IncarnationID(d.Uint()) }
func (d *decoder) queueID() mq.QueueID             { return mq.QueueID(d.Uint()) }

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
