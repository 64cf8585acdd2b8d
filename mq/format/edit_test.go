package format

import (
	"bytes"
	"reflect"
	"testing"

	"warren/mq"
	"warren/mq/basic"
)

func TestEditsPreserveOtherFieldBytes(t *testing.T) {
	// Decoding and encoding would change the letter L to l, and the boolean 7 to 1.
	const nonCanonical = "\x01aL\x00\x00\x00\x00\x00\x00\x00\x05\x01bt\x07"
	c := append(mq.NewContent("x", "k", []byte("\xa0\x10\x01t\x00\x00\x00\x0f"+nonCanonical+"\x02me"), 4), "body"...)
	for name, edited := range map[string]mq.Content{
		"WithHeader":      WithHeader(c, "new", "v"),
		"WithHeaderEntry": WithHeaderEntry(c, "new", mq.Table{{Key: "k", Value: "v"}}),
		"WithoutCopies":   WithoutCopies(WithHeader(c, "CC", []any{"q"})),
		"WithoutProperty": WithoutProperty(c, basic.HasUserID),
		"WithOverrides":   WithOverrides(c, basic.Properties{Present: basic.HasPriority, Priority: 3}),
	} {
		p, err := Decode(edited)
		if err != nil || p.ContentType != "t" || !bytes.Contains(edited.Properties(), []byte(nonCanonical)) || string(edited.Body()) != "body" {
			t.Errorf("%s = %q, %v; want the other fields unchanged", name, edited, err)
		}
	}
}

func TestEditedProperties(t *testing.T) {
	withHeaders := func(headers ...mq.Field) basic.Properties {
		return basic.Properties{Present: basic.HasHeaders | basic.HasUserID, Headers: headers, UserID: "me"}
	}
	message := func(p basic.Properties) mq.Content { return Encode("x", "k", p, []byte("body")) }
	field := func(key string, value any) mq.Field { return mq.Field{Key: key, Value: value} }
	noHeaders, entry := message(basic.Properties{Present: basic.HasUserID, UserID: "me"}), mq.Table{field("k", "v")}
	for name, x := range map[string]struct {
		got  mq.Content
		want basic.Properties
	}{
		"first header":       {WithHeader(noHeaders, "a", "1"), withHeaders(field("a", "1"))},
		"replaced header":    {WithHeader(message(withHeaders(field("a", "0"), field("b", "2"))), "a", "1"), withHeaders(field("b", "2"), field("a", "1"))},
		"removed header":     {WithoutHeader(message(withHeaders(field("a", "0"), field("b", "a"))), "a"), withHeaders(field("b", "a"))},
		"second entry":       {WithHeaderEntry(message(withHeaders(field("a", []any{"old"}))), "a", entry), withHeaders(field("a", []any{entry, "old"}))},
		"not an array":       {WithHeaderEntry(message(withHeaders(field("a", "old"))), "a", entry), withHeaders(field("a", []any{entry, "old"}))},
		"CC and BCC removed": {WithoutCopies(message(withHeaders(field("CC", []any{"q"}), field("BCC", []any{"r"})))), withHeaders(field("x-original-cc", []any{"q"}))},
		"user-id removed":    {WithoutProperty(noHeaders, basic.HasUserID), basic.Properties{}},
		"overrides": {WithOverrides(noHeaders, basic.Properties{Present: basic.HasUserID | basic.HasType, UserID: "you", Type: "t"}),
			basic.Properties{Present: basic.HasUserID | basic.HasType, UserID: "you", Type: "t"}},
	} {
		if got, err := Decode(x.got); err != nil || !reflect.DeepEqual(got, x.want) {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, x.want)
		}
	}
}

func TestMalformedPropertiesAreNotEdited(t *testing.T) {
	for _, list := range []string{"", "\x80\x00\x09short", "\x20\x00\x00\x00\x00\x03\x01a?"} {
		c := mq.NewContent("x", "k", []byte(list), 0)
		if got := WithHeader(c, "a", "1"); !bytes.Equal(got, c) {
			t.Errorf("WithHeader(%q) = %q, want it unchanged", c, got)
		}
	}
}
