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
	"warren/mq/format"
)

func compound(code byte, items ...[]byte) []byte {
	b, start := beginCompound(nil, code)
	return finishCompound(append(b, slices.Concat(items...)...), start, len(items))
}

func section(descriptor byte, v []byte) []byte {
	return append(appendDescriptor(nil, descriptor), v...)
}
func text(s string) []byte   { return appendBytes(nil, codeString, s) }
func symbol(s string) []byte { return appendBytes(nil, codeSymbol, s) }

var body = section(sectionData, appendBytes(nil, codeBinary, "body"))

func annotated(entries ...[]byte) []byte {
	return append(section(sectionAnnotations, compound(codeMap, entries...)), body...)
}

// checkPublishable fails unless a broker would accept c from a publisher, and returns its properties.
func checkPublishable(t *testing.T, c mq.Content) format.Properties {
	t.Helper()
	if _, ok := mq.ParseContent(c); !ok {
		t.Fatalf("malformed content %q", c)
	}
	p, err := format.Decode(c)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := format.ReadSenderKeys(c); err != nil {
		t.Fatal(err)
	}
	if p.Has(format.HasExpiration) && format.TTL(c) < 0 {
		t.Fatalf("expiration %q", p.Expiration)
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
		"truncated":             body[:len(body)-1],
		"trailing byte":         append(slices.Clone(body), 0),
		"unknown section":       section(sectionFooter+1, text("a")),
		"unknown name":          slices.Concat([]byte{codeDescribed}, symbol("other"), text("a")),
		"data of another type":  section(sectionData, text("a")),
		"properties after body": slices.Concat(body, section(sectionProperties, compound(codeList, text("id")))),
		"size beyond the end":   section(sectionData, []byte{codeBinary | wideBit, 0xff, 0xff, 0xff, 0xff}),
	} {
		if got, want := ToContent(message, "s"), format.Encode("", "s", format.Properties{}, message); !bytes.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// RabbitMQ closes the consumer's connection for most of these annotations. The conversion must convert or
// omit them.
func TestUnusualAnnotations(t *testing.T) {
	deep := text("a")
	for range depthMax {
		deep = compound(codeList, deep)
	}
	omitted := new(int)
	for name, c := range map[string]struct {
		value []byte
		want  any
	}{
		"uuid":            {append([]byte{codeUUID}, make([]byte, 16)...), "urn:uuid:00000000-0000-0000-0000-000000000000"},
		"char":            {[]byte{codeChar, 0, 0, 0, 0xe9}, "é"},
		"described":       {section(1, section(2, text("a"))), "a"},
		"nested ulong":    {compound(codeList, appendUlong(nil, 1)), []any{int64(1)}},
		"array of true":   {[]byte{codeArray, 2, 2, codeTrue}, []any{true, true}},
		"numeric map key": {compound(codeMap, appendUlong(nil, 1), text("a")), omitted},
		"long map key":    {compound(codeMap, text(strings.Repeat("k", 256)), text("a")), omitted},
		"too deep":        {deep, omitted},
		"too large":       {text(strings.Repeat("a", headerBytesMax)), omitted},
		"endless array":   {[]byte{codeArray | wideBit, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, codeNull}, omitted},
	} {
		want := mq.Table{{Key: "x-a", Value: c.want}, {Key: "x-b", Value: "kept"}}
		if c.want == omitted {
			want = want[1:]
		}
		content := ToContent(annotated(symbol("x-b"), text("kept"), symbol("x-a"), c.value), "s")
		if got := checkPublishable(t, content).Headers; !reflect.DeepEqual(got, want) || string(content.Body()) != "body" {
			t.Errorf("%s: headers %v and body %q, want %v", name, got, content.Body(), want)
		}
	}
}

func TestInvalidPropertiesAreOmitted(t *testing.T) {
	long := strings.Repeat("a", 256)
	message := slices.Concat(
		section(sectionAnnotations, compound(codeMap,
			symbol("x-exchange"), text(long), symbol("x-routing-key"), text(long), symbol("x-basic-type"), text(long),
			symbol("x-basic-expiration"), text("-1"), symbol("x-basic-delivery-mode"), []byte{codeUbyte, 9},
			symbol("x-cc"), text("no array"), symbol("x-opt-deaths"), compound(codeList, text("no map")), symbol("x-stream-offset"), text("7"))),
		section(sectionProperties, compound(codeList, bytes.Repeat([]byte{codeNull}, fieldContentType), symbol(long), symbol(long))),
		body)
	if got, want := ToContent(message, "s"), format.Encode("", "s", format.Properties{}, []byte("body")); !bytes.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHeadersLimitedToFrameSize(t *testing.T) {
	entries := [][]byte{symbol("x-large"), text(strings.Repeat("a", 1<<20))}
	for i := range 5000 {
		entries = append(entries, symbol("x-"+strconv.Itoa(i)), text(strings.Repeat("a", 50)))
	}
	if n := len(checkPublishable(t, ToContent(annotated(entries...), "s")).Headers); n < 1900 {
		t.Errorf("only %d headers remain, although more fit", n)
	}
}

func TestToContentAllocsAreLinear(t *testing.T) {
	var entries [][]byte
	for range 100 {
		entries = append(entries, symbol("x-a"), []byte{codeArray | wideBit, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, codeList0})
	}
	message := annotated(entries...)
	if n := testing.AllocsPerRun(1, func() { ToContent(message, "s") }); n > float64(2*len(message)) {
		t.Errorf("%.0f allocations for a message of %d bytes", n, len(message))
	}
}

func TestBodyCannotOverrideUserID(t *testing.T) {
	forged := append(section(sectionProperties, compound(codeList, []byte{codeNull}, appendBytes(nil, codeBinary, "admin"))), body...)
	for _, b := range [][]byte{forged, slices.Concat(body, forged), {}} {
		c := format.Encode("", "s", format.Properties{Present: format.HasType | format.HasDeliveryMode, Type: encodedType, DeliveryMode: 2}, b)
		if back := ToContent(AppendMessage(nil, c), "s"); !bytes.Equal(back, c) {
			t.Errorf("got %q, want %q", back, c)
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
		message := AppendMessage(nil, format.Encode("", "s", format.Properties{Present: format.HasHeaders, Headers: headers}, nil))
		if c.annotation == "" {
			headers = nil
		} else if !bytes.Contains(message, symbol(c.annotation)) {
			t.Errorf("%s: no %s in %q", name, c.annotation, message)
		}
		if got := checkPublishable(t, ToContent(message, "s")).Headers; !reflect.DeepEqual(got, headers) {
			t.Errorf("%s: headers after round trip = %v, want %v", name, got, headers)
		}
	}
}

func TestLongStringEncodedAsBinary(t *testing.T) {
	for size, want := range map[int]byte{4096: codeString | wideBit, 4097: codeBinary | wideBit} {
		if got := appendValue(nil, strings.Repeat("a", size))[0]; got != want {
			t.Errorf("%d bytes have the code %#x, want %#x", size, got, want)
		}
	}
}

func TestLargeExpirationSaturates(t *testing.T) {
	c := format.Encode("", "s", format.Properties{Present: format.HasExpiration, Expiration: "4294967296"}, nil)
	if got := format.TTL(ToContent(AppendMessage(nil, c), "s")); got != math.MaxUint32 {
		t.Errorf("TTL = %d, want MaxUint32", got)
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
			t.Fatalf("a body of %d bytes from a message of %d", len(c.Body()), len(message))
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
		if _, ok := parse(message); !ok {
			t.Fatalf("malformed message %q", message)
		}
		back := ToContent(message, "s")
		sent, _ := format.Decode(c)
		if p := checkPublishable(t, back); p.Has(format.HasUserID) && p.UserID != sent.UserID || p.ReplyTo != sent.ReplyTo {
			t.Fatalf("round trip changed %+v to %+v", sent, p)
		}
		if string(back.Exchange()) != "exchange" || string(back.RoutingKey()) != "key" || sent.Type != encodedType && !bytes.Equal(back.Body(), body) {
			t.Fatalf("round trip changed %q to %q", c, back)
		}
	})
}

func BenchmarkConversion(b *testing.B) {
	p := format.Properties{Present: format.HasDeliveryMode | format.HasMessageID | format.HasHeaders, DeliveryMode: 2, MessageID: "id", Headers: mq.Table{{Key: "a", Value: "b"}}}
	c := format.Encode("", "s", p, make([]byte, 100))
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
