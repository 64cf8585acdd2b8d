package pipe

import (
	"errors"
	"strings"
	"testing"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func withHeaders(body string, headers ...mq.Field) mq.Content {
	return format.Encode("x", "k", basic.Properties{Present: basic.HasHeaders, Headers: headers}, []byte(body))
}

func TestReportListsFailedAndUnconfirmedLines(t *testing.T) {
	var l ledger
	for i := range int64(9) {
		l.add(uint64(i+1), i+1, withHeaders(""))
	}
	l.apply(client.Confirm{Seq: 7, Outcome: mq.Rejected})
	l.apply(client.Confirm{Seq: 3, Outcome: mq.Confirmed})
	l.apply(client.Confirm{Seq: 1, Outcome: mq.Confirmed})
	l.apply(client.Confirm{Seq: 5, Multiple: true, Outcome: mq.Rejected})
	want := "line 2: " + errNacked.Error() + "\npublished 2 messages from lines 1-9; failed: lines 2, 4-5, 7; " +
		"may or may not have been published: lines 6, 8-9; sent no later line"
	if got := l.report(errors.New("lost")).Error(); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestReturnIsMatchedDespiteChangedHeaders(t *testing.T) {
	eu, us := mq.Field{Key: "region", Value: "eu"}, mq.Field{Key: "region", Value: "us"}
	var l ledger
	l.add(1, 1, withHeaders("other", us))
	l.add(2, 2, withHeaders("same", eu))
	l.add(3, 3, withHeaders("same", us, mq.Field{Key: "BCC", Value: []any{"b"}}))
	l.apply(client.Confirm{Outcome: mq.Unroutable, Returned: withHeaders("same", mq.Field{Key: "x-routed-by", Value: "node1"}, us)})
	l.apply(client.Confirm{Seq: 3, Multiple: true, Outcome: mq.Confirmed})
	if err := l.report(nil); err == nil || !strings.HasPrefix(err.Error(), "line 3: ") || l.published != 2 {
		t.Errorf("got %v", err)
	}
}
