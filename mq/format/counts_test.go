package format

import (
	"bytes"
	"testing"

	"warren/mq"
	"warren/mq/basic"
)

func TestCountsReplaceClientHeaders(t *testing.T) {
	p := basic.Properties{Present: basic.HasHeaders | basic.HasMessageID, MessageID: "id", Headers: makeTable(deliveryCountHeader, "mine", "other", int32(1), acquiredCountHeader, int32(9))}
	c := Encode("x", "key", p, []byte("body"))
	for failed, headers := range map[uint32]mq.Table{
		2: makeTable("other", int32(1), "x-delivery-count", int64(2), "x-acquired-count", int64(3)),
		0: makeTable("other", int32(1), "x-acquired-count", int64(3)),
	} {
		p.Headers = headers
		if got, want := WithCounts(c, failed, 3), Encode("x", "key", p, []byte("body")); !bytes.Equal(got, want) {
			t.Errorf("%d failures: got %q, want %q", failed, got, want)
		}
	}
	if got := WithCounts(c, 0, 0); &got[0] != &c[0] {
		t.Error("a message without counts was copied")
	}
}

func TestWithCountsOnHeadMatchesWholeMessage(t *testing.T) {
	c := Encode("x", "key", basic.Properties{}, []byte("body"))
	head, whole := WithCounts(c.Head(), 1, 2), WithCounts(c, 1, 2)
	if !bytes.Equal(whole.Head(), head) || !bytes.Equal(whole.Body(), c.Body()) {
		t.Errorf("edited head = %q, want the head of %q", head, whole)
	}
}
