package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/internal/jsonnumber"
	"warren/mq"
)

// Properties encodes a field table as a JSON object. It accepts every field type: values that JSON cannot
// represent become strings.
func Properties(t mq.Table) json.RawMessage {
	b, err := json.Marshal(toJSONValue(t))
	if err != nil { // unreachable: every field type is encodable
		return json.RawMessage("{}")
	}
	return b
}

// Object converts a field table to a map of JSON values. Values that JSON cannot represent become strings.
func Object(t mq.Table) map[string]any { return toJSONValue(t).(map[string]any) }

func toJSONValue(v any) any {
	switch v := v.(type) {
	case mq.Table:
		out := make(map[string]any, len(v))
		for _, f := range v {
			if _, duplicate := out[f.Key]; !duplicate { // the first occurrence wins, as in Table.Get
				out[f.Key] = toJSONValue(f.Value)
			}
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = toJSONValue(v[i])
		}
		return out
	case float32:
		return toJSONValue(float64(v))
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Sprint(v)
		}
		if v == math.Trunc(v) && math.Abs(v) < 1e21 { // other values are encoded with a decimal point or an exponent anyway
			return json.Number(strconv.FormatFloat(v, 'f', 1, 64)) // keep the point: header matching distinguishes 5.0 from 5
		}
		return v
	case []byte:
		return string(v)
	case time.Time:
		return v.Unix()
	case mq.Decimal:
		return float64(v.Value) / math.Pow10(int(v.Scale))
	}
	return v
}

// Arguments returns ArgumentList encoded as JSON.
func Arguments(t mq.Table) json.RawMessage {
	b, err := json.Marshal(ArgumentList(t))
	if err != nil { // see Properties
		return json.RawMessage("[]")
	}
	return b
}

// ArgumentList returns a table in rabbitmqctl's format: a list of key, type and value.
func ArgumentList(t mq.Table) [][3]any {
	out := [][3]any{}
	t, _ = meta.CutGiven(t)
	for _, f := range t {
		out = append(out, [3]any{f.Key, meta.TypeName(f.Value), toJSONValue(f.Value)})
	}
	return out
}

// TableValue converts a JSON value that was decoded with json.Number to the value of an mq.Table.
func TableValue(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64() // 5.0 stays a float: it does not match the integer header 5
		return f
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = TableValue(v[i])
		}
		return out
	case map[string]any:
		var out mq.Table
		for key, value := range v {
			out = append(out, mq.Field{Key: key, Value: TableValue(value)})
		}
		slices.SortFunc(out, func(a, b mq.Field) int { return strings.Compare(a.Key, b.Key) })
		return out
	}
	return v
}

// TableField converts a member of a JSON object of arguments or headers, as TableValue does. Names that begin with
// "x-" are the broker's, which expects integers, so a whole number is an integer there whatever its spelling.
func TableField(name string, v any) mq.Field {
	if n, isNumber := v.(json.Number); isNumber && strings.HasPrefix(name, "x-") {
		v = json.Number(jsonnumber.Normalize(string(n)))
	}
	return mq.Field{Key: name, Value: TableValue(v)}
}

// EditTable returns a copy of t with some fields set to JSON values that were decoded with json.Number. The
// other fields keep their positions, types and values. A number keeps the type of the number that it
// replaces, and is rejected if it does not fit.
func EditTable(t mq.Table, set map[string]any) (mq.Table, error) {
	t = slices.Clone(t)
	positions := make(map[string]int, len(t))
	for i, f := range slices.Backward(t) { // the first occurrence wins, as in Table.Get
		positions[f.Key] = i
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		if len(key) > 255 {
			return nil, fmt.Errorf("the name '%.32s...' has more than 255 bytes", key)
		}
		index, found := positions[key]
		if !found {
			index, t = len(t), append(t, mq.Field{Key: key})
		}
		var err error
		if t[index].Value, err = editValue(t[index].Value, set[key]); err != nil {
			return nil, fmt.Errorf("'%s': %w", key, err)
		}
	}
	return t, nil
}

// editValue converts a JSON value that replaces old.
func editValue(old, v any) (_ any, err error) {
	switch v := v.(type) {
	case json.Number:
		return editNumber(old, v)
	case string:
		if oldJSON, err := json.Marshal(toJSONValue(old)); err == nil && bytes.HasPrefix(oldJSON, []byte(`"`)) {
			var text string // as displayed: JSON cannot hold invalid UTF-8 or NaN
			if json.Unmarshal(oldJSON, &text) == nil && text == v {
				return old, nil
			}
		}
		if _, ok := old.([]byte); ok {
			return []byte(v), nil
		}
	case []any:
		oldItems, _ := old.([]any)
		out := make([]any, len(v))
		copy(out, oldItems)
		for i := 0; i < len(v) && err == nil; i++ {
			out[i], err = editValue(out[i], v[i])
		}
		return out, err
	case map[string]any:
		oldTable, _ := old.(mq.Table)
		return EditTable(slices.DeleteFunc(slices.Clone(oldTable), func(f mq.Field) bool { _, kept := v[f.Key]; return !kept }), v)
	}
	return v, nil
}

func editNumber(old any, n json.Number) (any, error) {
	f, err := n.Float64()
	integer, intErr := jsonnumber.ParseInt(string(n))
	var v any
	fits := intErr == nil
	switch old := old.(type) {
	case int8:
		v = int8(integer)
	case uint8:
		v = uint8(integer)
	case int16:
		v = int16(integer)
	case uint16:
		v = uint16(integer)
	case int32:
		v = int32(integer)
	case uint32:
		v = uint32(integer)
	case int64, uint64:
		v = integer
	case time.Time:
		v = time.Unix(integer, 0).UTC()
	case float32:
		v, fits = float32(f), math.Abs(f) <= math.MaxFloat32
	case float64:
		v, fits = f, err == nil
	case mq.Decimal:
		v = mq.Decimal{Scale: old.Scale, Value: uint32(math.Round(f * math.Pow10(int(old.Scale))))}
		fits = toJSONValue(v) == f
	default:
		if err != nil || !fits && !strings.ContainsAny(string(n), ".eE") {
			return nil, fmt.Errorf("%s does not fit into 64 bits", n)
		}
		return TableValue(n), nil
	}
	if got, isInt := mq.Int(v); !fits || isInt && got != integer {
		return nil, fmt.Errorf("%s does not fit the type %s; use a value of that type", n, mq.TypeName(old))
	}
	return v, nil
}
