package format

import (
	"bytes"
	"testing"

	"warren/mq"
)

func TestWithStreamOffsetMatchesWithHeader(t *testing.T) {
	for _, p := range []Properties{
		{},
		{Present: HasContentType | HasContentEncoding | HasMessageID, ContentType: "a", ContentEncoding: "b", MessageID: "c"},
		{Present: HasContentEncoding | HasHeaders | HasPriority, ContentEncoding: "b", Headers: mq.Table{{Key: "k", Value: "BCC"}}, Priority: 3},
		{Present: HasHeaders, Headers: mq.Table{{Key: mq.StreamOffsetHeader, Value: "forged"}, {Key: "BCC", Value: []any{"k"}}, {Key: "k"}}},
	} {
		c := Encode("x", "key", p, []byte("body"))
		want := WithHeader(WithoutHeader(c, "BCC"), mq.StreamOffsetHeader, int64(1<<40))
		if got := WithStreamOffset(c, 1<<40); !bytes.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
