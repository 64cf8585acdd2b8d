package format

import (
	"bytes"
	"testing"
	"time"

	"warren/mq"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

func TestPeekEachProperty(t *testing.T) {
	allProperties := basic.Properties{
		Present: 0xfffc, ContentType: "ct", ContentEncoding: "ce", Headers: sampleTable, DeliveryMode: 2, Priority: 9,
		CorrelationID: "ci", ReplyTo: "rt", Expiration: "100", MessageID: "mi",
		Timestamp: time.Unix(5, 0).UTC(), Type: "ty", UserID: "ui", AppID: "ai",
	}
	want := map[basic.Property]string{
		basic.HasContentType: "ct", basic.HasContentEncoding: "ce", basic.HasHeaders: string(fieldtable.Append(nil, sampleTable)), basic.HasDeliveryMode: "\x02",
		basic.HasPriority: "\x09", basic.HasCorrelationID: "ci", basic.HasReplyTo: "rt", basic.HasExpiration: "100", basic.HasMessageID: "mi",
		basic.HasTimestamp: "\x00\x00\x00\x00\x00\x00\x00\x05", basic.HasType: "ty", basic.HasUserID: "ui", basic.HasAppID: "ai",
	}
	for flag, text := range want {
		if got := basic.Peek(basic.Append(nil, allProperties), flag); string(got) != text {
			t.Errorf("%04x: got %q, want %q", flag, got, text)
		}
		withoutFlag := allProperties
		withoutFlag.Present &^= flag
		if got := basic.Peek(basic.Append(nil, withoutFlag), flag); got != nil {
			t.Errorf("%04x: got %q for an absent property, want nil", flag, got)
		}
		onlyFlag := allProperties
		onlyFlag.Present = flag
		b := basic.Append(nil, onlyFlag)
		if got := basic.Peek(b, flag); string(got) != text {
			t.Errorf("%04x alone: got %q, want %q", flag, got, text)
		}
	}
}

func TestWithoutHeaderPreservesOtherBytes(t *testing.T) {
	headers := func(keys ...string) (t mq.Table) {
		for _, k := range keys {
			t = append(t, mq.Field{Key: k, Value: []any{"x", k}})
		}
		return t
	}
	for _, c := range []struct{ input, want mq.Table }{
		{headers("a", "BCC", "b"), headers("a", "b")},
		{headers("BCC"), nil},
		{headers("BCC", "a", "BCC"), headers("a")},
		{headers("CC", "bcc"), headers("CC", "bcc")},
		{nil, nil},
	} {
		p := basic.Properties{Present: basic.HasContentType | basic.HasHeaders | basic.HasAppID, ContentType: "t", Headers: c.input, AppID: "me"}
		b := basic.Append(nil, p)
		original := bytes.Clone(b)
		p.Headers = c.want
		if got, want := basic.WithoutHeader(b, "BCC"), basic.Append(nil, p); !bytes.Equal(got, want) {
			t.Errorf("%v: got %x, want %x", c.input, got, want)
		}
		if !bytes.Equal(b, original) {
			t.Error("the input was modified")
		}
	}
	// fieldtable.Append would encode this number with 'l', so 'L' shows that it is not re-encoded.
	nonCanonical := []byte("\x20\x00\x00\x00\x00\x11\x01nL\x00\x00\x00\x00\x00\x00\x00\x07\x03BCCV")
	want := []byte("\x20\x00\x00\x00\x00\x0b\x01nL\x00\x00\x00\x00\x00\x00\x00\x07")
	nonCanonical[5] = byte(len(nonCanonical) - 6)
	if got := basic.WithoutHeader(nonCanonical, "BCC"); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
	if got := basic.WithoutHeader([]byte{0, 0}, "BCC"); !bytes.Equal(got, []byte{0, 0}) {
		t.Errorf("got %x for empty properties, want 0000", got)
	}
}
