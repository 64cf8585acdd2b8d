package format

import (
	"bytes"
	"testing"

	"warren/mq"
	"warren/mq/basic"
)

func TestWithStreamOffsetMatchesWithHeader(t *testing.T) {
	for _, p := range []basic.Properties{
		{},
		{Present: basic.HasContentType | basic.HasContentEncoding | basic.HasMessageID, ContentType: "a", ContentEncoding: "b", MessageID: "c"},
		{Present: basic.HasContentEncoding | basic.HasHeaders | basic.HasPriority, ContentEncoding: "b", Headers: mq.Table{{Key: "k", Value: "BCC"}}, Priority: 3},
		{Present: basic.HasHeaders, Headers: mq.Table{{Key: mq.StreamOffsetHeader, Value: "forged"}, {Key: "BCC", Value: []any{"k"}}, {Key: "k"}}},
	} {
		c := Encode("x", "key", p, []byte("body"))
		want := WithHeader(WithoutHeader(c, "BCC"), mq.StreamOffsetHeader, int64(1<<40))
		if got := WithStreamOffset(c, 1<<40); !bytes.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
