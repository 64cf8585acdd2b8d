package format

import (
	"reflect"
	"testing"
	"time"

	"warren/mq"
)

func TestWithReplyToPreservesOtherProperties(t *testing.T) {
	allProperties := Properties{
		Present: 0xfffc, ContentType: "text", ContentEncoding: "gzip", Headers: mq.Table{{Key: "k", Value: "v"}},
		DeliveryMode: 2, Priority: 3, CorrelationID: "c", ReplyTo: "here", Expiration: "4", MessageID: "m",
		Timestamp: time.Unix(5, 0).UTC(), Type: "t", UserID: "u", AppID: "a",
	}
	allProperties.SetClusterID("r")
	for name, p := range map[string]Properties{
		"all properties":  allProperties,
		"only reply-to":   {Present: HasReplyTo, ReplyTo: "here"},
		"some properties": {Present: HasHeaders | HasPriority | HasReplyTo | HasTimestamp, Priority: 1, ReplyTo: "here", Timestamp: time.Unix(5, 0).UTC()},
	} {
		b := AppendProperties(nil, p)
		if got := string(PeekReplyTo(b)); got != "here" {
			t.Errorf("%s: PeekReplyTo = %q, want here", name, got)
		}
		got, err := ParseProperties(WithReplyTo(b, "there, and longer"))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		want := p
		want.ReplyTo = "there, and longer"
		if want.Headers == nil && got.Has(HasHeaders) {
			got.Headers = nil
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v want %+v", name, got, want)
		}
	}
	if got := PeekReplyTo(AppendProperties(nil, Properties{Present: HasCorrelationID, CorrelationID: "c"})); got != nil {
		t.Errorf("got %q without a reply-to property, want nil", got)
	}
}
