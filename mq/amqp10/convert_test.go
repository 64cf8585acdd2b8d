package amqp10

import (
	"bytes"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
)

func encodeCompound(code byte, items ...[]byte) []byte {
	b, start := codec.Begin(nil, code)
	return codec.Finish(append(b, slices.Concat(items...)...), start, len(items))
}

func encodeSection(descriptor byte, v []byte) []byte {
	return append(codec.AppendDescriptor(nil, uint64(descriptor)), v...)
}
func encodeString(s string) []byte { return codec.AppendBytes(nil, codec.String, s) }
func encodeSymbol(s string) []byte { return codec.AppendBytes(nil, codec.Symbol, s) }

func encode091(exchange, key string, p basic.Properties, body []byte) mq.Content {
	return append(mq.NewContent(exchange, key, basic.Append(nil, p), len(body)), body...)
}

var bodySection = encodeSection(sectionData, codec.AppendBytes(nil, codec.Binary, "body"))

func messageWithAnnotations(entries ...[]byte) []byte {
	return append(encodeSection(sectionAnnotations, encodeCompound(codec.Map, entries...)), bodySection...)
}

// checkPublishable fails unless a broker would accept c from a publisher, and returns its properties.
func checkPublishable(t *testing.T, c mq.Content) basic.Properties {
	t.Helper()
	if _, ok := mq.ParseContent(c); !ok {
		t.Fatalf("malformed content %q", c)
	}
	p, err := basic.Parse(c.Properties())
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range p.Headers {
		if _, isArray := f.Value.([]any); (f.Key == "CC" || f.Key == "BCC") && !isArray {
			t.Fatalf("%s is no array: %v", f.Key, f.Value)
		}
	}
	if _, err := strconv.ParseUint(p.Expiration, 10, 32); p.Has(basic.HasExpiration) && err != nil {
		t.Fatalf("invalid expiration %q", p.Expiration)
	}
	if size := len(c.Properties()); size > 127<<10 {
		t.Fatalf("properties of %d bytes do not fit in a frame of 128 KiB", size)
	}
	return p
}

func TestNonAMQP10BytesBecomeBody(t *testing.T) {
	for name, message := range map[string][]byte{
		"empty":                 {},
		"text":                  []byte("hello"),
		"truncated":             bodySection[:len(bodySection)-1],
		"trailing byte":         append(slices.Clone(bodySection), 0),
		"unknown section":       encodeSection(sectionFooter+1, encodeString("a")),
		"unknown name":          slices.Concat([]byte{codec.Described}, encodeSymbol("other"), encodeString("a")),
		"data of another type":  encodeSection(sectionData, encodeString("a")),
		"properties after body": slices.Concat(bodySection, encodeSection(sectionProperties, encodeCompound(codec.List, encodeString("id")))),
		"size beyond the end":   encodeSection(sectionData, []byte{codec.Binary | codec.Wide, 0xff, 0xff, 0xff, 0xff}),
	} {
		if got, want := ToContent(message, "s"), encode091("", "s", basic.Properties{}, message); !bytes.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// RabbitMQ closes the consumer's connection for most of these annotations. The conversion must convert or
// omit them.
func TestUnusualAnnotations(t *testing.T) {
	deeplyNested := encodeString("a")
	for range depthMax {
		deeplyNested = encodeCompound(codec.List, deeplyNested)
	}
	omitted := new(int)
	for name, c := range map[string]struct {
		value []byte
		want  any
	}{
		"uuid":            {append([]byte{codec.UUID}, make([]byte, 16)...), "urn:uuid:00000000-0000-0000-0000-000000000000"},
		"char":            {[]byte{codec.Char, 0, 0, 0, 0xe9}, "é"},
		"described":       {encodeSection(1, encodeSection(2, encodeString("a"))), "a"},
		"nested ulong":    {encodeCompound(codec.List, codec.AppendUlong(nil, 1)), []any{int64(1)}},
		"array of true":   {[]byte{codec.Array, 2, 2, codec.True}, []any{true, true}},
		"numeric map key": {encodeCompound(codec.Map, codec.AppendUlong(nil, 1), encodeString("a")), omitted},
		"long map key":    {encodeCompound(codec.Map, encodeString(strings.Repeat("k", 256)), encodeString("a")), omitted},
		"too deep":        {deeplyNested, omitted},
		"too large":       {encodeString(strings.Repeat("a", headerBytesMax)), omitted},
		"endless array":   {[]byte{codec.Array | codec.Wide, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, codec.Null}, omitted},
	} {
		want := mq.Table{{Key: "x-a", Value: c.want}, {Key: "x-b", Value: "kept"}}
		if c.want == omitted {
			want = want[1:]
		}
		content := ToContent(messageWithAnnotations(encodeSymbol("x-b"), encodeString("kept"), encodeSymbol("x-a"), c.value), "s")
		if got := checkPublishable(t, content).Headers; !reflect.DeepEqual(got, want) || string(content.Body()) != "body" {
			t.Errorf("%s: headers %v and body %q, want %v", name, got, content.Body(), want)
		}
	}
}

func TestInvalidPropertiesAreOmitted(t *testing.T) {
	longText := strings.Repeat("a", 256)
	message := slices.Concat(
		encodeSection(sectionAnnotations, encodeCompound(codec.Map,
			encodeSymbol("x-exchange"), encodeString(longText), encodeSymbol("x-routing-key"), encodeString(longText), encodeSymbol("x-basic-type"), encodeString(longText),
			encodeSymbol("x-basic-expiration"), encodeString("-1"), encodeSymbol("x-basic-delivery-mode"), []byte{codec.Ubyte, 9},
			encodeSymbol("x-cc"), encodeString("no array"), encodeSymbol("x-opt-deaths"), encodeCompound(codec.List, encodeString("no map")), encodeSymbol("x-stream-offset"), encodeString("7"))),
		encodeSection(sectionProperties, encodeCompound(codec.List, bytes.Repeat([]byte{codec.Null}, FieldContentType), encodeSymbol(longText), encodeSymbol(longText))),
		bodySection)
	if got, want := ToContent(message, "s"), encode091("", "s", basic.Properties{}, []byte("body")); !bytes.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHeadersLimitedToFrameSize(t *testing.T) {
	entries := [][]byte{encodeSymbol("x-large"), encodeString(strings.Repeat("a", 1<<20))}
	for i := range 5000 {
		entries = append(entries, encodeSymbol("x-"+strconv.Itoa(i)), encodeString(strings.Repeat("a", 50)))
	}
	if n := len(checkPublishable(t, ToContent(messageWithAnnotations(entries...), "s")).Headers); n < 1900 {
		t.Errorf("only %d headers remain, although more fit", n)
	}
}

func TestToContentAllocsAreLinear(t *testing.T) {
	var entries [][]byte
	for range 100 {
		entries = append(entries, encodeSymbol("x-a"), []byte{codec.Array | codec.Wide, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, codec.List0})
	}
	message := messageWithAnnotations(entries...)
	if n := testing.AllocsPerRun(1, func() { ToContent(message, "s") }); n > float64(2*len(message)) {
		t.Errorf("%.0f allocations for a message of %d bytes", n, len(message))
	}
}

func TestBodyCannotOverrideUserID(t *testing.T) {
	forged := append(encodeSection(sectionProperties, encodeCompound(codec.List, []byte{codec.Null}, codec.AppendBytes(nil, codec.Binary, "admin"))), bodySection...)
	for _, b := range [][]byte{forged, slices.Concat(bodySection, forged), {}} {
		c := encode091("", "s", basic.Properties{Present: basic.HasType | basic.HasDeliveryMode, Type: encodedType, DeliveryMode: 2}, b)
		if roundTripped := ToContent(AppendMessage(nil, c), "s"); !bytes.Equal(roundTripped, c) {
			t.Errorf("got %q, want %q", roundTripped, c)
		}
	}
}

func TestSpecialHeadersRoundTrip(t *testing.T) {
	death := func(queue string) mq.Table {
		return mq.Table{
			{Key: "original-expiration", Value: "1000"}, {Key: "count", Value: int64(300)}, {Key: "reason", Value: "expired"}, {Key: "queue", Value: queue},
			{Key: "time", Value: time.Unix(1700000000, 0).UTC()}, {Key: "exchange", Value: ""}, {Key: "routing-keys", Value: []any{"a", "b"}},
		}
	}
	for name, c := range map[string]struct {
		key, annotation string
		value           any
	}{
		"CC":                {"CC", "x-cc", []any{"a"}},
		"deaths":            {"x-death", "x-opt-deaths", []any{death("a"), death("b"), death("c")}},
		"malformed x-death": {"x-death", "x-death", []any{"a"}},
		"decimal":           {"x-a", "", mq.Decimal{Value: 1}},
	} {
		headers := mq.Table{{Key: c.key, Value: c.value}}
		message := AppendMessage(nil, encode091("", "s", basic.Properties{Present: basic.HasHeaders, Headers: headers}, nil))
		if c.annotation == "" {
			headers = nil
		} else if !bytes.Contains(message, encodeSymbol(c.annotation)) {
			t.Errorf("%s: no %s in %q", name, c.annotation, message)
		}
		if got := checkPublishable(t, ToContent(message, "s")).Headers; !reflect.DeepEqual(got, headers) {
			t.Errorf("%s: headers after round trip = %v, want %v", name, got, headers)
		}
	}
}

func TestLongStringEncodedAsBinary(t *testing.T) {
	for size, want := range map[int]byte{4096: codec.String | codec.Wide, 4097: codec.Binary | codec.Wide} {
		if got := appendValue(nil, strings.Repeat("a", size))[0]; got != want {
			t.Errorf("%d bytes have the code %#x, want %#x", size, got, want)
		}
	}
}

func TestLargeExpirationSaturates(t *testing.T) {
	c := encode091("", "s", basic.Properties{Present: basic.HasExpiration, Expiration: "4294967296"}, nil)
	if got := checkPublishable(t, ToContent(AppendMessage(nil, c), "s")).Expiration; got != strconv.Itoa(math.MaxUint32) {
		t.Errorf("TTL = %s, want MaxUint32", got)
	}
}

func FuzzToContent(f *testing.F) {
	for _, row := range readRecording(f, "to-0-9-1.txt") {
		f.Add(unhex(f, row[1]))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		c := ToContent(message, "s")
		checkPublishable(t, c)
		if len(c.Body()) > len(message) {
			t.Fatalf("body has %d bytes, more than the %d of the message", len(c.Body()), len(message))
		}
	})
}

func FuzzAppendMessage(f *testing.F) {
	for _, row := range readRecording(f, "to-1-0.txt") {
		f.Add(unhex(f, row[1]), unhex(f, row[2]))
	}
	f.Fuzz(func(t *testing.T, properties, body []byte) {
		c := append(mq.NewContent("exchange", "key", properties, 0), body...)
		message := AppendMessage(nil, c)
		if !new(Message).split(message) {
			t.Fatalf("malformed message %q", message)
		}
		roundTripped := ToContent(message, "s")
		sent, _ := basic.Parse(c.Properties())
		if p := checkPublishable(t, roundTripped); p.Has(basic.HasUserID) && p.UserID != sent.UserID || p.ReplyTo != sent.ReplyTo {
			t.Fatalf("round trip changed %+v to %+v", sent, p)
		}
		if string(roundTripped.Exchange()) != "exchange" || string(roundTripped.RoutingKey()) != "key" || sent.Type != encodedType && !bytes.Equal(roundTripped.Body(), body) {
			t.Fatalf("round trip changed %q to %q", c, roundTripped)
		}
	})
}

func BenchmarkConversion(b *testing.B) {
	p := basic.Properties{Present: basic.HasDeliveryMode | basic.HasMessageID | basic.HasHeaders, DeliveryMode: 2, MessageID: "id", Headers: mq.Table{{Key: "a", Value: "b"}}}
	c := encode091("", "s", p, make([]byte, 100))
	message := AppendMessage(nil, c)
	var buf []byte
	b.Run("to 1.0", func(b *testing.B) {
		for b.Loop() {
			buf = AppendMessage(buf[:0], c)
		}
	})
	b.Run("to 0-9-1", func(b *testing.B) {
		for b.Loop() {
			buf = ToContentIn(buf, message, "s")
		}
	})
}
