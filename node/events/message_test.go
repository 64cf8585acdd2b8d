package events

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/mq"
	"warren/mq/format"
	"warren/node/settings"
)

func TestErlangTermsMatchRabbitMQ(t *testing.T) {
	got := erlangTerms(mq.Table{
		{Key: "x-max-length", Value: int32(5)}, {Key: "a", Value: "b"},
		{Key: "capabilities", Value: mq.Table{{Key: "basic.nack", Value: true}, {Key: "list", Value: []any{int64(1), nil}}}},
	})
	want := []any{
		`{<<"x-max-length">>,signedint,5}`, `{<<"a">>,longstr,<<"b">>}`,
		`{<<"capabilities">>,table,[{<<"basic.nack">>,bool,true},{<<"list">>,array,[{long,1},{void,undefined}]}]}`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for host, want := range map[string]string{"127.0.0.1": "{127,0,0,1}", "fe80::1": "{65152,0,0,0,0,0,0,1}", "pipe": "pipe"} {
		if got := hostTerm(host); got != want {
			t.Errorf("host %s: got %s, want %s", host, got, want)
		}
	}
}

func TestSecretsInTablesAreMasked(t *testing.T) {
	table := mq.Table{
		{Key: "uri", Value: "amqp://u:s3cret@host"}, {Key: "bytes", Value: []byte("amqp://u:s3cret@host")},
		{Key: "nested", Value: []any{mq.Table{{Key: "api_token", Value: "s3cret"}}}},
	}
	if event := encode("k", headers{"arguments": erlangTerms(table), "definition": table}, time.Now()); bytes.Contains(event, []byte("s3cret")) {
		t.Errorf("the event has the secret: %q", event)
	}
}

func TestOversizedEventDropsLargestHeaders(t *testing.T) {
	large := strings.Repeat("x", eventBytesMax)
	p, err := format.Decode(encode("k", headers{"a": large, "name": "q", "z": large}, time.UnixMilli(7)))
	want := mq.Table{{Key: "name", Value: "q"}, {Key: "timestamp_in_ms", Value: int64(7)}, {Key: "truncated", Value: true}}
	if err != nil || !slices.Equal(p.Headers, want) {
		t.Errorf("got %v, %v, want %v", p.Headers, err, want)
	}
}

func TestWaitingEventsAreBounded(t *testing.T) {
	const events = 3000
	p := &Publisher{Config: func() *settings.Config { return &settings.Config{} }, draining: true} // as if routing were stalled
	for range events {
		p.publish("k", headers{"name": strings.Repeat("x", 4000)})
	}
	if p.pendingBytes > pendingBytesMax || p.Dropped() == 0 || len(p.pending)+int(p.Dropped()) != events {
		t.Errorf("pending = %d events of %d bytes, dropped = %d; want the excess over pendingBytesMax dropped", len(p.pending), p.pendingBytes, p.Dropped())
	}
}
