package definitions

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"

	"warren/management/api"
	"warren/mq"
	"warren/mq/fieldtable"
)

// JSON has no timestamps, decimals, integer widths or binary strings. A binding whose arguments lose these
// types matches different messages, and its client cannot unbind it. A backup therefore also stores the
// encoded field table wherever the JSON would not round-trip. Exported files omit the encoded table, because
// people edit them.

// arguments holds the arguments of a queue, an exchange or a binding, as written to a file.
type arguments struct {
	Arguments json.RawMessage `json:"arguments"`
	Encoded   []byte          `json:"amqp_arguments,omitempty"`
}

func (d *File) exportArguments(t mq.Table) arguments {
	a := arguments{Arguments: api.Properties(t)}
	if d.isBackup && len(t) > 0 && !parsesAs(a.Arguments, t) {
		a.Encoded = fieldtable.Append(nil, t)
	}
	return a
}

// parsesAs reports whether an import parses a JSON object as t, ignoring the order of keys.
func parsesAs(object json.RawMessage, t mq.Table) bool {
	p, err := readJSON(string(object))
	if err != nil {
		return false
	}
	r := record{fields: map[string]jsonValue{"arguments": p}, errs: &errorList{}}
	want := slices.SortedStableFunc(slices.Values(t), func(a, b mq.Field) int { return strings.Compare(a.Key, b.Key) })
	return bytes.Equal(fieldtable.Append(nil, r.table("arguments")), fieldtable.Append(nil, want))
}

func (p *Plan) readArguments(r *record) mq.Table {
	const encodedKey = "amqp_arguments"
	if !p.isBackup || !r.has(encodedKey) {
		return r.table("arguments")
	}
	if b, err := base64.StdEncoding.DecodeString(r.text(encodedKey, "")); err == nil {
		if t, rest, err := fieldtable.Parse(b); err == nil && len(rest) == 0 {
			return t
		}
	}
	r.addTypeError(encodedKey, "a field table in base64")
	return nil
}
