package brokertest

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
)

// Confirms records publish outcomes.
type Confirms struct {
	mu       sync.Mutex
	outcomes map[uint64]mq.Outcome
	Changed  chan struct{}
}

// NewConfirms returns a Confirms without outcomes.
func NewConfirms() *Confirms {
	return &Confirms{outcomes: map[uint64]mq.Outcome{}, Changed: make(chan struct{}, 1)}
}

// Confirm implements mq.Confirmer. It panics if a tag is confirmed twice.
func (c *Confirms) Confirm(tag uint64, o mq.Outcome) {
	c.mu.Lock()
	if _, duplicate := c.outcomes[tag]; duplicate {
		panic("confirmed twice")
	}
	c.outcomes[tag] = o
	c.mu.Unlock()
	select {
	case c.Changed <- struct{}{}:
	default:
	}
}

// Outcome returns the outcome of a publish, or the zero value if it has none yet.
func (c *Confirms) Outcome(tag uint64) mq.Outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outcomes[tag]
}

// Count returns the number of outcomes.
func (c *Confirms) Count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.outcomes)
}

// MustPublish publishes to a queue, and does not wait for the confirm.
func (s *Client) MustPublish(t *testing.T, queue, body string, c mq.Confirmer, tag uint64) {
	t.Helper()
	p := &mq.Publish{Content: append(mq.NewContent("", queue, []byte{0, 0}, len(body)), body...), ExpirationMs: -1, Confirm: c, Tag: tag}
	if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Pending {
		t.Fatalf("publish to %q: %v, %v", queue, o, err)
	}
	s.Flush()
}

// EncodeMessage returns a message for the queue "q".
func EncodeMessage(body string) []byte {
	return append(mq.NewContent("", "q", []byte{0, 0}, len(body)), body...)
}

// PublishAll publishes the messages in one batch and returns their outcomes.
func (s *Client) PublishAll(t *testing.T, exchange, key string, bodies ...string) []mq.Outcome {
	t.Helper()
	acks := NewConfirms()
	for i, body := range bodies {
		content := append(mq.NewContent(exchange, key, []byte{0, 0}, len(body)), body...)
		o, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: acks, Tag: uint64(i)})
		if err != nil || o != mq.Pending {
			t.Fatalf("publish: %v, %v", o, err)
		}
	}
	s.Flush()
	testwait.For(t, "all confirms", func() bool { return acks.Count() == len(bodies) })
	out := make([]mq.Outcome, len(bodies))
	for i := range out {
		out[i] = acks.Outcome(uint64(i))
	}
	return out
}

// PublishAsync starts a publish that is expected to block. done receives its result.
func (s *Client) PublishAsync(ctx context.Context, queue string) (blockReason chan string, done chan error) {
	blockReason, done = make(chan string, 1), make(chan error, 1)
	go func() {
		p := &mq.Publish{
			Content: mq.NewContent("", queue, []byte{0, 0}, 0), ExpirationMs: -1, Confirm: NewConfirms(),
			Waits: func(reason string) { blockReason <- reason },
		}
		_, err := s.Publish(ctx, p)
		s.Flush()
		done <- err
	}()
	return blockReason, done
}

// KeyList returns routing keys as the value of a CC or BCC header.
func KeyList(keys ...string) (a []any) {
	for _, k := range keys {
		a = append(a, k)
	}
	return a
}

// PublishAndReject publishes n messages to "q", and rejects each without requeueing.
func (s *Client) PublishAndReject(t *testing.T, n int) {
	t.Helper()
	for i := range n {
		s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
	}
}

// PublishWithHeaders publishes a message with headers and waits for its confirm.
func (s *Client) PublishWithHeaders(t *testing.T, exchange, key, body string, headers mq.Table) {
	t.Helper()
	acks := NewConfirms()
	properties := basic.Append(nil, basic.Properties{Present: basic.HasHeaders, Headers: headers})
	content := append(mq.NewContent(exchange, key, properties, len(body)), body...)
	o, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: acks, Tag: 1})
	if err != nil {
		t.Fatal(err)
	}
	s.Flush()
	if o == mq.Pending {
		testwait.For(t, "confirm", func() bool { return acks.Outcome(1) == mq.Confirmed })
	}
}

// Reply publishes a direct reply.
func (s *Client) Reply(t *testing.T, name, body string, mandatory bool) mq.Outcome {
	t.Helper()
	o, err := s.Publish(t.Context(), &mq.Publish{
		Content: append(mq.NewContent("", name, []byte{0, 0}, len(body)), body...), ExpirationMs: -1, Mandatory: mandatory,
	})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// Message is a message without its body.
type Message struct {
	Exchange, Key string
	Properties    basic.Properties
}

// Publish publishes the message and waits for its confirm.
func (p Message) Publish(t *testing.T, s *Client, body string) (mq.Outcome, error) {
	t.Helper()
	acks := NewConfirms()
	properties := basic.Append(nil, p.Properties)
	m := &mq.Publish{
		Content:      append(mq.NewContent(p.Exchange, p.Key, properties, len(body)), body...),
		ExpirationMs: -1, Confirm: acks,
	}
	o, err := s.Publish(t.Context(), m)
	s.Flush()
	if err == nil && o == mq.Pending {
		testwait.For(t, "confirm", func() bool { return acks.Count() == 1 })
	}
	return o, err
}

// MustPublish is Publish, and fails the test on an error.
func (p Message) MustPublish(t *testing.T, s *Client, body string) mq.Outcome {
	t.Helper()
	o, err := p.Publish(t, s, body)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// WithHeaders returns properties whose headers are the alternating keys and values.
func WithHeaders(kv ...any) basic.Properties {
	p := basic.Properties{Present: basic.HasHeaders}
	for i := 0; i < len(kv); i += 2 {
		p.Headers = append(p.Headers, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return p
}

// PublishTo sends a message to an exchange, with its own time to live in
// milliseconds if that is not negative, and waits for the confirm.
func (s *Client) PublishTo(t *testing.T, exchange, key, body string, ttlMs int64) {
	t.Helper()
	acks := NewConfirms()

	var properties basic.Properties
	if ttlMs >= 0 { // the leader reads the TTL from the message, when it commits
		properties = basic.Properties{Present: basic.HasExpiration, Expiration: strconv.FormatInt(ttlMs, 10)}
	}

	content := append(mq.NewContent(exchange, key, basic.Append(nil, properties), len(body)), body...)
	o, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: ttlMs, Confirm: acks, Tag: 1})
	if err != nil || o != mq.Pending {
		t.Fatalf("publish: %v, %v", o, err)
	}
	s.Flush()
	testwait.For(t, "confirm", func() bool { return acks.Outcome(1) == mq.Confirmed })
}

// PublishBacklog publishes count messages of about 200 bytes and waits for their confirms. Each body starts
// with the message's number.
func (s *Client) PublishBacklog(t *testing.T, queue string, count int) {
	t.Helper()
	acks := NewConfirms()
	pad := strings.Repeat("x", 200)
	for i := range count {
		p := &mq.Publish{Content: append(mq.NewContent("", queue, []byte{0, 0}, 210), fmt.Sprintf("%d %s", i, pad)...), ExpirationMs: -1, Confirm: acks, Tag: uint64(i + 1)}
		if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Pending {
			t.Fatalf("publish: %v, %v", o, err)
		}
	}
	s.Flush()
	testwait.For(t, "confirms", func() bool { return acks.Count() == count })
}

// PublishPriority publishes a message and waits for its confirm. A negative priority means none.
func (s *Client) PublishPriority(t *testing.T, queue, body string, priority int, ttlMs int64) {
	t.Helper()
	acks := NewConfirms()
	p := &mq.Publish{ExpirationMs: ttlMs, Confirm: acks, Tag: 1}
	properties := []byte{0, 0}
	if priority >= 0 {
		p.Priority = uint8(priority)
		properties = []byte{0x08, 0, p.Priority}
	}
	p.Content = append(mq.NewContent("", queue, properties, len(body)), body...)
	if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Pending {
		t.Fatalf("publish: %v, %v", o, err)
	}
	s.Flush()
	testwait.For(t, "confirm", func() bool { return acks.Outcome(1) == mq.Confirmed })
}

// PublishNumbers publishes the numbers below n, waits for their confirms and returns them.
func (s *Client) PublishNumbers(t *testing.T, queue string, n int) (bodies []string) {
	t.Helper()
	acks := NewConfirms()
	for i := range n {
		bodies = append(bodies, strconv.Itoa(i))
		s.MustPublish(t, queue, bodies[i], acks, uint64(i+1))
	}
	testwait.For(t, "confirms", func() bool { return acks.Count() == n })
	return bodies
}
