package format

import (
	"reflect"
	"testing"
	"time"

	"warren/mq"
	"warren/mq/basic"
)

func TestWithReplyToPreservesOtherProperties(t *testing.T) {
	allProperties := basic.Properties{
		Present: 0xfffc, ContentType: "text", ContentEncoding: "gzip", Headers: mq.Table{{Key: "k", Value: "v"}},
		DeliveryMode: 2, Priority: 3, CorrelationID: "c", ReplyTo: "here", Expiration: "4", MessageID: "m",
		Timestamp: time.Unix(5, 0).UTC(), Type: "t", UserID: "u", AppID: "a",
	}
	allProperties.SetClusterID("r")
	for name, p := range map[string]basic.Properties{
		"all properties":  allProperties,
		"only reply-to":   {Present: basic.HasReplyTo, ReplyTo: "here"},
		"some properties": {Present: basic.HasHeaders | basic.HasPriority | basic.HasReplyTo | basic.HasTimestamp, Priority: 1, ReplyTo: "here", Timestamp: time.Unix(5, 0).UTC()},
	} {
		b := basic.Append(nil, p)
		if got := string(basic.Peek(b, basic.HasReplyTo)); got != "here" {
			t.Errorf("%s: PeekReplyTo = %q, want here", name, got)
		}
		got, err := basic.Parse(basic.WithReplyTo(b, "there, and longer"))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		want := p
		want.ReplyTo = "there, and longer"
		if want.Headers == nil && got.Has(basic.HasHeaders) {
			got.Headers = nil
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v want %+v", name, got, want)
		}
	}
	if got := basic.Peek(basic.Append(nil, basic.Properties{Present: basic.HasCorrelationID, CorrelationID: "c"}), basic.HasReplyTo); got != nil {
		t.Errorf("got %q without a reply-to property, want nil", got)
	}
}
