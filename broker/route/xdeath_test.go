package route

import (
	"reflect"
	"testing"
	"time"

	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

const deathMs = 1_700_000_000_999

var deathTime = time.Unix(1_700_000_000, 0).UTC()

// deathEntry returns an x-death entry in RabbitMQ's format.
func deathEntry(count int64, why, queue, exchange string, keys ...any) mq.Table {
	return args("count", count, "reason", why, "queue", queue, "time", deathTime, "exchange", exchange, "routing-keys", keys)
}

func deadLetterQueue(name string, extraArgs ...any) *meta.Queue {
	return &meta.Queue{VHost: "/", Name: name, Args: args(append([]any{"x-dead-letter-exchange", "dlx"}, extraArgs...)...)}
}

func newContent(exchange, key string, p basic.Properties) mq.Content {
	return append(mq.NewContent(exchange, key, basic.Append(nil, p), 4), "body"...)
}

func withHeaders(kv ...any) basic.Properties {
	return basic.Properties{Present: basic.HasHeaders, Headers: args(kv...)}
}

func TestBuildDeadLetter(t *testing.T) {
	trustedFlags := queue.TrustedDeathHeaders | queue.Persistent
	firstDeathHeaders := func(q, why, x string) []any {
		return []any{"x-first-death-queue", q, "x-first-death-reason", why, "x-first-death-exchange", x,
			"x-last-death-queue", q, "x-last-death-reason", why, "x-last-death-exchange", x}
	}
	for _, c := range []struct {
		name    string
		queue   *meta.Queue
		why     address.Reason
		flags   uint8
		content mq.Content
		key     string
		keys    []string
		headers mq.Table
		present basic.Property
	}{
		{
			name: "first death", queue: deadLetterQueue("q"), why: address.Rejected,
			content: newContent("x", "k", basic.Properties{}),
			key:     "k", keys: []string{"k"},
			headers: args(append(firstDeathHeaders("q", "rejected", "x"), "x-death", []any{deathEntry(1, "rejected", "q", "x", "k")})...),
			present: basic.HasHeaders,
		},
		{
			name: "other properties stay, expiration is recorded", queue: deadLetterQueue("q"), why: address.TimedOut,
			content: newContent("", "q", basic.Properties{
				Present: basic.HasExpiration | basic.HasHeaders | basic.HasPriority, Expiration: "250", Priority: 3, Headers: args("mine", "yes"),
			}),
			key: "q", keys: []string{"q"},
			headers: args(append(append([]any{"mine", "yes"}, firstDeathHeaders("q", "expired", "")...), "x-death",
				[]any{append(args("original-expiration", "250"), deathEntry(1, "expired", "q", "", "q")...)})...),
			present: basic.HasHeaders | basic.HasPriority,
		},
		{
			name: "CC and BCC route, and x-death shows CC only", queue: deadLetterQueue("q"), why: address.MaxLength,
			content: newContent("x", "k", withHeaders("CC", []any{"c1", "c2"}, "BCC", []any{"b"})),
			key:     "k", keys: []string{"k", "c1", "c2", "b"},
			headers: args(append(append([]any{"CC", []any{"c1", "c2"}, "BCC", []any{"b"}}, firstDeathHeaders("q", "maxlen", "x")...), "x-death",
				[]any{deathEntry(1, "maxlen", "q", "x", "k", "c1", "c2")})...),
			present: basic.HasHeaders,
		},
		{
			name: "dead-letter routing key replaces all keys", queue: deadLetterQueue("q", "x-dead-letter-routing-key", "dead"), why: address.Rejected,
			content: newContent("x", "k", withHeaders("CC", []any{"c1"}, "BCC", []any{"b"})),
			key:     "dead", keys: []string{"dead"},
			headers: args(append(firstDeathHeaders("q", "rejected", "x"), "x-death", []any{deathEntry(1, "rejected", "q", "x", "k", "c1")})...),
			present: basic.HasHeaders,
		},
		{
			name: "death in a second queue is listed first", queue: deadLetterQueue("r"), why: address.TimedOut, flags: trustedFlags,
			content: newContent("dlx", "k", withHeaders(append(firstDeathHeaders("q", "rejected", "x"), "x-death", []any{deathEntry(2, "rejected", "q", "x", "k")})...)),
			key:     "k", keys: []string{"k"},
			headers: args("x-first-death-queue", "q", "x-first-death-reason", "rejected", "x-first-death-exchange", "x",
				"x-last-death-queue", "r", "x-last-death-reason", "expired", "x-last-death-exchange", "dlx",
				"x-death", []any{deathEntry(1, "expired", "r", "dlx", "k"), deathEntry(2, "rejected", "q", "x", "k")}),
			present: basic.HasHeaders,
		},
		{
			name: "repeated death increments its count and moves to the front", queue: deadLetterQueue("q"), why: address.Rejected, flags: trustedFlags,
			content: newContent("back", "k2", withHeaders(append(firstDeathHeaders("q", "rejected", "x"), "x-death",
				[]any{deathEntry(1, "expired", "r", "dlx", "k"), deathEntry(2, "rejected", "q", "x", "k")})...)),
			key: "k2", keys: []string{"k2"},
			headers: args("x-first-death-queue", "q", "x-first-death-reason", "rejected", "x-first-death-exchange", "x",
				"x-last-death-queue", "q", "x-last-death-reason", "rejected", "x-last-death-exchange", "back",
				"x-death", []any{deathEntry(3, "rejected", "q", "x", "k"), deathEntry(1, "expired", "r", "dlx", "k")}),
			present: basic.HasHeaders,
		},
		{
			name: "different reason in the same queue adds an entry", queue: deadLetterQueue("q"), why: address.TimedOut, flags: trustedFlags,
			content: newContent("x", "k", withHeaders(append(firstDeathHeaders("q", "rejected", "x"), "x-death", []any{deathEntry(1, "rejected", "q", "x", "k")})...)),
			key:     "k", keys: []string{"k"},
			headers: args("x-first-death-queue", "q", "x-first-death-reason", "rejected", "x-first-death-exchange", "x",
				"x-last-death-queue", "q", "x-last-death-reason", "expired", "x-last-death-exchange", "x",
				"x-death", []any{deathEntry(1, "expired", "q", "x", "k"), deathEntry(1, "rejected", "q", "x", "k")}),
			present: basic.HasHeaders,
		},
		{
			name: "client-supplied x-death is not trusted", queue: deadLetterQueue("q"), why: address.TimedOut,
			content: newContent("x", "k", withHeaders("x-death", []any{deathEntry(9, "expired", "q", "x", "k")}, "x-first-death-queue", "forged", "x-last-death-queue", "forged")),
			key:     "k", keys: []string{"k"},
			headers: args(append(firstDeathHeaders("q", "expired", "x"), "x-death", []any{deathEntry(1, "expired", "q", "x", "k")})...),
			present: basic.HasHeaders,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := buildDeadLetter(address.DeadLetter(c.queue, c.why), c.flags, c.content, deathMs)
			if err != nil {
				t.Fatal(err)
			}
			if _, valid := mq.ParseContent(got.content); !valid {
				t.Fatal("malformed content")
			}
			if b, x, k := string(got.content.Body()), string(got.content.Exchange()), string(got.content.RoutingKey()); b != "body" || x != "dlx" || k != c.key {
				t.Errorf("body %q, exchange %q, key %q; want body, dlx and %q", b, x, k, c.key)
			}
			var keys []string
			for _, k := range got.keys {
				keys = append(keys, string(k))
			}
			if !reflect.DeepEqual(keys, c.keys) {
				t.Errorf("routed by %q, want %q", keys, c.keys)
			}
			p, err := format.Decode(got.content)
			if err != nil {
				t.Fatal(err)
			}
			if p.Present != c.present || !reflect.DeepEqual(p.Headers, c.headers) {
				t.Errorf("flags %x, headers\n%v\nwant %x\n%v", p.Present, p.Headers, c.present, c.headers)
			}
			if m := got.toMessage(3); m.Flags&^queue.Persistent != queue.TrustedDeathHeaders || m.Flags&queue.Persistent != c.flags&queue.Persistent || m.TTLMs >= 0 {
				t.Errorf("outgoing message has flags %d, ttl %d", m.Flags, m.TTLMs)
			}
		})
	}
}

func TestIsCycle(t *testing.T) {
	for _, c := range []struct {
		name   string
		deaths []any
		want   bool
	}{
		{"died only in another queue", []any{deathEntry(1, "expired", "r", "x")}, false},
		{"last expired in q", []any{deathEntry(1, "expired", "q", "x")}, true},
		{"last dropped by q's length limit", []any{deathEntry(1, "maxlen", "q", "x")}, true},
		{"last rejected in q", []any{deathEntry(1, "rejected", "q", "x")}, false},
		{"expired in q, then in another queue", []any{deathEntry(1, "expired", "r", "x"), deathEntry(1, "expired", "q", "x")}, true},
		{"expired in q, then rejected in another queue", []any{deathEntry(1, "rejected", "r", "x"), deathEntry(1, "expired", "q", "x")}, false},
		{"rejected in another queue, then expired in q", []any{deathEntry(1, "expired", "q", "x"), deathEntry(1, "rejected", "r", "x")}, true},
		{"rejected in q, then expired in another queue", []any{deathEntry(1, "expired", "r", "x"), deathEntry(1, "rejected", "q", "x")}, false},
		{"no deaths", nil, false},
	} {
		if got := isCycle(c.deaths, "q"); got != c.want {
			t.Errorf("%s: isCycle = %v, want %v", c.name, got, c.want)
		}
	}
}

func TestDeadLetterKeepsExplicitPriorityZero(t *testing.T) {
	b := rewrittenMessage{flags: queue.Persistent | queue.ExplicitPriority}
	if m := b.toMessage(0); m.Flags&queue.ExplicitPriority == 0 {
		t.Error("ExplicitPriority flag was lost")
	}
}
