package jsonline

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"warren/internal/jsonnumber"
	"warren/mq"
	"warren/mq/fieldtable"
)

const (
	// exactIntegerMax is the greatest integer that a JSON tool cannot confuse with its neighbours.
	exactIntegerMax = 1<<53 - 1
	// nestingMax bounds the recursion. fieldtable.CheckLimits applies the exact limit.
	nestingMax = 128

	// The NaNs that are written without their bits.
	quietNaN32 = 0x7fc00000
	quietNaN64 = 0x7ff8000000000000
)

// appendField appends a value of a field table. types is its entry in header_types, or nil if the JSON value
// implies the type.
func appendField(dst []byte, v any) (_, types []byte) {
	name := ""
	switch v := v.(type) {
	case nil:
		dst = append(dst, "null"...)
	case bool:
		dst = strconv.AppendBool(dst, v)
	case string:
		if utf8.ValidString(v) {
			return appendString(dst, v), nil
		}
		dst, name = appendBase64(dst, []byte(v)), "string_base64"
	case []byte:
		dst, name = appendBase64(dst, v), "bytes_base64"
	case int8, uint8, int16, uint16, int32, uint32:
		dst, name = fmt.Append(dst, v), fmt.Sprintf("%T", v)
	case int64:
		if dst = appendInteger(dst, v); !isExact(v) {
			name = "int64"
		}
	case float32:
		dst, name = appendFloat(dst, float64(v), uint64(math.Float32bits(v)), 32), "float32"
	case float64:
		if dst = appendFloat(dst, v, math.Float64bits(v), 64); v == math.Trunc(v) || math.IsNaN(v) {
			name = "float64"
		}
	case mq.Decimal:
		dst, name = appendString(dst, formatDecimal(v)), "decimal"
	case time.Time:
		dst, name = appendInteger(dst, v.Unix()), "timestamp"
	case []any:
		return appendArray(dst, v)
	case mq.Table:
		if fitsObject(v) {
			return appendTable(dst, v)
		}
		dst, name = appendBase64(dst, fieldtable.Append(nil, v)[4:]), "table_base64"
	}
	if name == "" {
		return dst, nil
	}
	return dst, appendString(nil, name)
}

// fitsObject reports whether the names of a table are distinct and UTF-8.
func fitsObject(t mq.Table) bool {
	seen := make(map[string]bool, len(t))
	for _, f := range t {
		if seen[f.Key] || !utf8.ValidString(f.Key) {
			return false
		}
		seen[f.Key] = true
	}
	return true
}

func appendTable(dst []byte, t mq.Table) (_, types []byte) {
	dst, types = append(dst, '{'), []byte{'{'}
	for _, f := range t {
		var fieldTypes []byte
		if dst, fieldTypes = appendField(appendName(dst, f.Key), f.Value); fieldTypes != nil {
			types = append(appendName(types, f.Key), fieldTypes...)
		}
	}
	if len(types) == 1 {
		return append(dst, '}'), nil
	}
	return append(dst, '}'), append(types, '}')
}

func appendArray(dst []byte, items []any) (_, types []byte) {
	dst, types = append(dst, '['), []byte{'['}
	isImplied := true
	for _, item := range items {
		var itemTypes []byte
		if dst, itemTypes = appendField(appendComma(dst), item); itemTypes == nil {
			itemTypes = []byte("null")
		} else {
			isImplied = false
		}
		types = append(appendComma(types), itemTypes...)
	}
	if isImplied {
		return append(dst, ']'), nil
	}
	return append(dst, ']'), append(types, ']')
}

func isExact(n int64) bool { return -exactIntegerMax <= n && n <= exactIntegerMax }

func appendInteger(dst []byte, n int64) []byte {
	if isExact(n) {
		return strconv.AppendInt(dst, n, 10)
	}
	return appendString(dst, strconv.FormatInt(n, 10))
}

// appendFloat appends a number, or a string for the values that JSON lacks or that its tools change.
func appendFloat(dst []byte, f float64, bits uint64, size int) []byte {
	switch {
	case math.IsNaN(f) && bits != quietNaN32 && bits != quietNaN64:
		return fmt.Appendf(dst, `"NaN:%x"`, bits)
	case math.IsNaN(f) || math.IsInf(f, 0) || f == 0 && math.Signbit(f):
		return appendString(dst, strconv.FormatFloat(f, 'g', -1, size))
	}
	return strconv.AppendFloat(dst, f, 'g', -1, size)
}

// formatDecimal writes as many digits after the point as the scale says.
func formatDecimal(d mq.Decimal) string {
	digits := fmt.Sprintf("%0*d", int(d.Scale)+1, d.Value)
	point := len(digits) - int(d.Scale)
	return strings.TrimSuffix(digits[:point]+"."+digits[point:], ".")
}

// ParseHeader parses the JSON value of a header, and gives it the type that the value implies.
func ParseHeader(name, text string) (any, error) {
	v, err := parseJSON([]byte(text))
	if err != nil {
		return nil, err
	}
	return parseField(withBrokersNumber(name, v), nil, 1)
}

// withBrokersNumber spells a whole number as an integer if the header is the broker's, which expects one. In any other
// header, 2.0 is a float. That is the rule of the HTTP API, so a binding matches the same text from both.
func withBrokersNumber(name string, v value) value {
	if !strings.HasPrefix(name, "x-") {
		return v
	}
	return value(jsonnumber.Normalize(string(v)))
}

func parseHeaders(v, types value) (mq.Table, error) {
	field, err := parseField(v, types, 0)
	if err != nil {
		return nil, err
	}
	t, isTable := field.(mq.Table)
	if !isTable {
		return nil, errors.New("must be a JSON object")
	}
	return t, fieldtable.CheckLimits(t)
}

// parseField is the inverse of appendField.
func parseField(v, types value, depth int) (any, error) {
	switch {
	case depth > nestingMax:
		return nil, errors.New("is nested too deeply")
	case types.isString():
		field, err := parseTyped(v, types.unquoted())
		if err != nil {
			return nil, fmt.Errorf("has the type %s in header_types: %w", types, err)
		}
		return field, nil
	case v.startsWith('{') && (types.isNull() || types.startsWith('{')):
		return parseTable(v, types, depth)
	case v.startsWith('[') && (types.isNull() || types.startsWith('[')):
		return parseArray(v, types, depth)
	case !types.isNull():
		return nil, errors.New("does not have the shape of its entry in header_types")
	case v.isNull():
		return nil, nil
	case v.isString():
		text, err := v.text()
		return string(text), err
	case v.startsWith('t'), v.startsWith('f'):
		return v.startsWith('t'), nil
	case strings.ContainsAny(string(v), ".eE"):
		return parseTyped(v, "float64")
	}
	return parseTyped(v, "int64")
}

// parseTable ignores the types of absent members, so that a filter can delete a header.
func parseTable(v, types value, depth int) (t mq.Table, _ error) {
	typesByName := map[string]value{}
	if !types.isNull() {
		members, err := types.members()
		if err != nil {
			return nil, err
		}
		for _, f := range members {
			typesByName[f.name] = f.value
		}
	}
	members, err := v.members()
	for _, f := range members {
		if depth == 0 && typesByName[f.name].isNull() {
			f.value = withBrokersNumber(f.name, f.value)
		}

		field, err := parseField(f.value, typesByName[f.name], depth+1)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.name, err)
		}
		t = append(t, mq.Field{Key: f.name, Value: field})
	}
	return t, err
}

func parseArray(v, types value, depth int) (_ []any, err error) {
	items := v.items()
	itemTypes := make([]value, len(items))
	if !types.isNull() {
		copy(itemTypes, types.items())
	}
	fields := make([]any, len(items))
	for i, item := range items {
		if fields[i], err = parseField(item, itemTypes[i], depth+1); err != nil {
			return nil, fmt.Errorf("%d: %w", i, err)
		}
	}
	return fields, nil
}

func parseTyped(v value, typeName string) (any, error) {
	switch text := v.unquoted(); typeName {
	case "int8":
		return parseInteger[int8](text)
	case "uint8":
		return parseInteger[uint8](text)
	case "int16":
		return parseInteger[int16](text)
	case "uint16":
		return parseInteger[uint16](text)
	case "int32":
		return parseInteger[int32](text)
	case "uint32":
		return parseInteger[uint32](text)
	case "int64":
		return parseInteger[int64](text)
	case "float32":
		return parseFloat(text, 32, quietNaN32, func(bits uint64) float32 { return math.Float32frombits(uint32(bits)) })
	case "float64":
		return parseFloat(text, 64, quietNaN64, math.Float64frombits)
	case "decimal":
		return parseDecimal(text)
	case "timestamp":
		return parseTimestamp(text)
	case "bytes_base64":
		return v.base64()
	case "string_base64":
		b, err := v.base64()
		return string(b), err
	case "table_base64":
		b, err := v.base64()
		if err != nil {
			return nil, err
		}
		t, fault := fieldtable.Decode(b)
		if fault != "" {
			return nil, errors.New("is not a field table: " + fault)
		}
		return t, nil
	}
	return nil, errors.New("no such type: `warren consume --help` lists them")
}

func parseInteger[T int8 | uint8 | int16 | uint16 | int32 | uint32 | int64](text string) (T, error) {
	n, err := jsonnumber.ParseInt(text)
	if err != nil || int64(T(n)) != n {
		return 0, fmt.Errorf("must be a whole number in the range of %T", T(0))
	}
	return T(n), nil
}

func parseFloat[T float32 | float64](text string, size int, quietNaN uint64, fromBits func(uint64) T) (T, error) {
	if hex, hasBits := strings.CutPrefix(text, "NaN:"); hasBits {
		if bits, err := strconv.ParseUint(hex, 16, size); err == nil && math.IsNaN(float64(fromBits(bits))) {
			return fromBits(bits), nil
		}
	}
	f, err := strconv.ParseFloat(text, size)
	switch {
	case err != nil:
		return 0, fmt.Errorf("must be a number in the range of %T", T(0))
	case math.IsNaN(f):
		return fromBits(quietNaN), nil
	}
	return T(f), nil
}

func parseDecimal(text string) (mq.Decimal, error) {
	whole, fraction, _ := strings.Cut(text, ".")
	n, err := strconv.ParseUint(whole+fraction, 10, 32)
	if err != nil || len(fraction) > math.MaxUint8 {
		return mq.Decimal{}, errors.New(`must be like "12.50", with digits that fit a uint32`)
	}
	return mq.Decimal{Scale: uint8(len(fraction)), Value: uint32(n)}, nil
}
