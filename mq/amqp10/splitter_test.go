package amqp10

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
)

func splitInPieces(payload []byte, pieceBytes int) (mq.Content, error) {
	var body bytes.Buffer
	s := Splitter{Body: &body}
	for piece := range slices.Chunk(payload, pieceBytes) {
		if _, err := s.Write(piece); err != nil {
			return nil, err
		}
	}
	return s.Finish(body.Bytes())
}

// forwarded returns the message that a destination parses when a link publishes c.
func forwarded(t *testing.T, c mq.Content, o Overrides) (m Message) {
	t.Helper()
	p := NewPayload(c.Head(), io.NewSectionReader(bytes.NewReader(c.Body()), 0, int64(len(c.Body()))), o)
	size := p.Len()
	encoded, err := io.ReadAll(iotest.HalfReader(p))
	if err != nil || len(encoded) != size {
		t.Fatalf("read %d of %d bytes: %v", len(encoded), size, err)
	}
	if err := m.Parse(encoded); err != nil {
		t.Fatal(err)
	}
	return m
}

func FuzzSplitAndForward(f *testing.F) {
	data := func(n int) []byte { return append(appendDataPrefix(nil, n), make([]byte, n)...) }
	properties := encodeSection(sectionProperties, encodeCompound(codec.List, encodeString("id")))
	value, sequence := encodeSection(sectionValue, encodeString("text")), encodeSection(sectionSequence, []byte{codec.List0})
	footer := encodeSection(sectionFooter, encodeCompound(codec.Map, encodeSymbol("x-sum"), encodeString("1")))
	for _, sections := range [][][]byte{
		{}, {properties}, {footer}, {properties, data(300), data(0), data(3), footer}, {value, footer}, {sequence, sequence},
		{messageWithAnnotations(encodeSymbol(annotationRoutingKey), encodeString("key"))},
		{value, value}, {value, properties}, {data(1), value}, {data(1), footer, data(1)}, {data(9)[:7]}, {data(9)[:2]}, {encodeString("bare")},
	} {
		f.Add(slices.Concat(sections...), uint8(0))
		f.Add(slices.Concat(sections...), uint8(200))
	}
	f.Fuzz(func(t *testing.T, payload []byte, pieceBytes uint8) {
		payload = payload[:min(len(payload), prefixBytesMax)]
		var m Message
		got, err := splitInPieces(payload, int(pieceBytes)+1)
		if want := m.Parse(payload); (err == nil) != (want == nil) {
			t.Fatalf("the Splitter returned %v, but Parse returned %v", err, want)
		}
		if err != nil {
			return
		}
		if want := FromStream(nil, payload, ""); !bytes.Equal(AppendMessage(nil, got), AppendMessage(nil, want)) {
			t.Fatalf("stored %x, want %x", got, want)
		}
		bare := func(m Message) []byte { return slices.Concat(m.properties, m.applicationProperties, m.body) }
		if sent := forwarded(t, got, Overrides{}); !bytes.Equal(bare(sent), bare(m)) {
			t.Errorf("forwarded %x, want %x", bare(sent), bare(m))
		}
	})
}

func TestSplitterBoundsTheHead(t *testing.T) {
	for name, payload := range map[string][]byte{
		"descriptors":   bytes.Repeat([]byte{codec.Described, codec.Null}, prefixBytesMax),
		"data sections": bytes.Repeat(appendDataPrefix(nil, 0), HeadBytesMax/4),
		"properties":    encodeSection(sectionProperties, codec.AppendBytes(nil, codec.Binary, make([]byte, HeadBytesMax))),
	} {
		if _, err := (&Splitter{Body: io.Discard}).Write(payload); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestPayloadConvertsLikeADelivery(t *testing.T) {
	p := basic.Properties{Present: basic.HasType | basic.HasMessageID | basic.HasDeliveryMode, Type: encodedType, MessageID: "id", DeliveryMode: 2}
	for _, body := range [][]byte{nil, make([]byte, 300), encodeSection(sectionValue, encodeString("v")), encodeSection(sectionProperties, []byte{codec.List0})} {
		c := encode091("x", "k", p, body)
		sent := forwarded(t, c, Overrides{})
		if got, want := sent.ContentIn(nil, "", ""), mustStore(t, AppendMessage(nil, c), "", ""); !bytes.Equal(got, want) {
			t.Errorf("got %x, want %x", got, want)
		}
	}
}
