package jsonline

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warren/internal/safetext"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func (m Message) content() mq.Content {
	return format.Encode(m.Exchange, m.RoutingKey, m.Properties, m.Body)
}

func drawText(t *rapid.T) string {
	if rapid.Bool().Draw(t, "is UTF-8") {
		return rapid.StringN(0, 8, -1).Draw(t, "text")
	}
	return string(rapid.SliceOfN(rapid.Byte(), 0, 8).Draw(t, "bytes"))
}

func drawTable(t *rapid.T, depth int) (table mq.Table) {
	for range rapid.IntRange(0, 4).Draw(t, "fields") {
		key := rapid.StringMatching(`[a-z"\\]{0,3}`).Draw(t, "key")
		if rapid.IntRange(0, 15).Draw(t, "odd key") == 7 {
			key = drawText(t)
		}
		table = append(table, mq.Field{Key: key, Value: drawField(t, depth)})
	}
	return table
}

func drawField(t *rapid.T, depth int) any {
	n := rapid.Int64().Draw(t, "bits")
	values := []any{
		nil, n&1 == 0, int8(n), uint8(n), int16(n), uint16(n), int32(n), uint32(n), n,
		math.Float32frombits(uint32(n)), math.Float64frombits(uint64(n)), float64(n), float64(n) / 8,
		math.NaN(), math.Float64frombits(quietNaN64), math.Inf(int(n)), math.Copysign(0, -1), math.Float32frombits(uint32(n) | 0x7f800000),
		mq.Decimal{Scale: uint8(n >> 3), Value: uint32(n)}, time.Unix(n, 0), drawText(t), []byte(drawText(t)),
	}
	if depth < 3 && rapid.IntRange(0, 3).Draw(t, "nested") == 0 {
		values = []any{drawTable(t, depth+1), []any{}, []any{drawField(t, depth+1), drawField(t, depth+1)}}
	}
	return rapid.SampledFrom(values).Draw(t, "value")
}

func drawContent(t *rapid.T) mq.Content {
	p := basic.Properties{
		ContentType: drawText(t), ContentEncoding: drawText(t), Headers: drawTable(t, 0), CorrelationID: drawText(t), ReplyTo: drawText(t),
		DeliveryMode: rapid.Byte().Draw(t, "mode"), Priority: rapid.Byte().Draw(t, "priority"), Expiration: "0100",
		MessageID: drawText(t), Timestamp: time.Unix(rapid.Int64().Draw(t, "time"), 0), Type: drawText(t), UserID: drawText(t), AppID: drawText(t),
	}
	p.SetClusterID(drawText(t))
	p.Present = ^basic.Property(rapid.Uint16().Draw(t, "absent"))
	return format.Encode(drawText(t), drawText(t), p, []byte(drawText(t)))
}

// respell rewrites JSON as a tool would that holds numbers as float64.
func respell(v value) string {
	var parts []string
	if v.startsWith('{') || v.startsWith('[') {
		for i, item := range v.items() {
			separator := " , "
			if v.startsWith('{') && i%2 == 1 {
				separator = " : "
			}
			parts = append(parts, separator, respell(item))
		}
		return string(v[:1]) + strings.TrimPrefix(strings.Join(parts, ""), " ,") + string(v[len(v)-1:])
	}
	var scalar any
	_ = json.Unmarshal(v, &scalar)
	text, _ := json.Marshal(scalar)
	return string(text)
}

func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for range 20 {
			c := drawContent(t)
			line, err := Append(nil, c, true)
			if err != nil || bytes.ContainsAny(line, "\r\n") {
				t.Fatalf("%v: %s", err, line)
			}
			for _, line := range [][]byte{line, safetext.Escape(line), []byte(respell(line))} {
				if m, err := Parse(line); err != nil || !bytes.Equal(m.content(), c) {
					t.Fatalf("%v: %s\n got %q\nwant %q", err, line, m.content(), c)
				}
			}
		}
	})
}

func TestFormat(t *testing.T) {
	p := basic.Properties{Present: basic.HasHeaders | basic.HasMessageID | basic.HasType, MessageID: "\xff", Headers: mq.Table{
		{Key: "s", Value: "é\n"}, {Key: "n", Value: int64(1)}, {Key: "i", Value: int32(2)}, {Key: "f", Value: 2.0},
		{Key: "a", Value: []any{0.5, mq.Table{{Key: "t", Value: time.Unix(9, 0)}}}}, {Key: "d", Value: mq.Decimal{Scale: 2, Value: 50}},
	}}
	const want = `{"exchange":"","routing_key":"q","redelivered":false,` +
		`"properties":{"headers":{"s":"é\n","n":1,"i":2,"f":2,"a":[0.5,{"t":9}],"d":"0.50"},"message_id_base64":"/w==","type":""},` +
		`"header_types":{"i":"int32","f":"float64","a":[null,{"t":"timestamp"}],"d":"decimal"},"body":"<b>"}`
	if got, err := Append(nil, format.Encode("", "q", p, []byte("<b>")), false); err != nil || string(got) != want {
		t.Errorf("%v:\n got %s\nwant %s", err, got, want)
	}
}

func TestHandWrittenLines(t *testing.T) {
	for line, want := range map[string]string{
		` { "body" : {"id": [1, "}"]} } `:                                     `{},"body":"{\"id\": [1, \"}\"]}"}`,
		`{"body":"\ud83d\ude00 \\ud83d","body_base64":null}`:                  `{},"body":"😀 \\ud83d"}`,
		`{"body":7,"properties":{"expiration":60,"type":null}}`:               `{"expiration":"60"},"body":"7"}`,
		`{"body":"","properties":{"timestamp":"1970-01-01T00:01:00Z"}}`:       `{"timestamp":60},"body":""}`,
		`{"body":"","properties":{"headers":{}},"header_types":{"a":"int8"}}`: `{"headers":{}},"body":""}`,
	} {
		m, err := Parse([]byte(line))
		got, _ := Append(nil, m.content(), false)
		if _, rest, _ := strings.Cut(string(got), `"properties":`); err != nil || rest != want {
			t.Errorf("%s: got %s, %v; want %s", line, rest, err, want)
		}
	}
}

func TestWholeNumbersInAnySpelling(t *testing.T) {
	const line = `{"body":"","header_types":{"b":"int8","c":"timestamp","d":"float64"},` +
		`"properties":{"headers":{"x-a":N,"b":N,"c":N,"d":N},"priority":N,"expiration":N,"timestamp":N}}`
	want, err := Parse([]byte(strings.ReplaceAll(line, "N", "10")))
	if err != nil {
		t.Fatal(err)
	}

	for _, number := range []string{"10.0", "1e1", "1.0E+1"} {
		got, err := Parse([]byte(strings.ReplaceAll(line, "N", number)))
		if err != nil || !bytes.Equal(got.content(), want.content()) {
			t.Errorf("%s: got %q, %v; want %q", number, got.content(), err, want.content())
		}
	}
}

func TestMalformedLines(t *testing.T) {
	header := func(v, types string) string {
		return `{"body":"","properties":{"headers":{"h":` + v + `}},"header_types":{"h":` + types + `}}`
	}
	long := strings.Repeat("x", 256)
	for line, want := range map[string]string{
		`{"body":"a"`:                                  "invalid JSON",
		`{"body":"a"} {"body":"b"}`:                    "invalid JSON",
		"{\"body\":\"\xff\"}":                          "invalid UTF-8",
		`"text"`:                                       "must be a JSON object",
		`{"body":null}`:                                "needs a body",
		`{"body":"","headers":{}}`:                     `unknown member "headers"`,
		`{"body":"","body_base64":""}`:                 "only one body",
		`{"body_base64":"*"}`:                          "body_base64: illegal base64",
		`{"body":"\ud83d"}`:                            "surrogate",
		`{"body":"\ude00\ud83d"}`:                      "surrogate",
		`{"body":"","routing_key":"` + long + `"}`:     "routing_key: has 256 bytes",
		`{"body":"","properties":{"colour":"red"}}`:    "colour: no such property",
		`{"body":"","properties":{"priority":256}}`:    "priority: must be a whole number",
		`{"body":"","properties":{"expiration":"1x"}}`: "milliseconds",
		`{"body":"","properties":{"type":[]}}`:         "type: must be a string",
		`{"body":"","properties":{"headers":[]}}`:      "headers: must be a JSON object",
		header("128", `"int8"`):                        "range of int8",
		header("-1", `"uint32"`):                       "range of uint32",
		header("1e39", `"float32"`):                    "range of float32",
		header(`"NaN:0"`, `"float64"`):                 "range of float64",
		header("9223372036854775808", "null"):          "range of int64",
		header(`"-1.5"`, `"decimal"`):                  "12.50",
		header("1", `"int"`):                           "no such type",
		header("1", "{}"):                              "shape",
		header(`"AQ=="`, `"table_base64"`):             "not a field table",
		header(`{"`+long+`":1}`, "null"):               "a key has 256 bytes",
		header(nestedArrays(64), "null"):               "nested",
		header(nestedArrays(5000), "null"):             "nested",
	} {
		if _, err := Parse([]byte(line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.100s: got %v, want %q", line, err, want)
		}
	}
}

func nestedArrays(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"body":"\ud83d\ude00","properties":{"priority":1,"headers":{"a":[1.5,{"b":"AA=="}]}},"header_types":{"a":[null,{"b":"bytes_base64"}]}}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		m, err := Parse(slices.Clip(line))
		if err != nil {
			return
		}
		written, err := Append(nil, m.content(), false)
		if again, parseErr := Parse(written); err != nil || parseErr != nil || !bytes.Equal(again.content(), m.content()) {
			t.Fatalf("%s became %s: %v, %v", line, written, err, parseErr)
		}
	})
}

func TestWholeFloatIsAFloatUnlessTheBrokerReadsIt(t *testing.T) {
	for name, want := range map[string]any{"version": 2.0, "x-delay": int64(2)} {
		if got, err := ParseHeader(name, "2.0"); err != nil || got != want {
			t.Errorf("%s is %#v, %v, want %#v", name, got, err, want)
		}
	}
}
