package tail

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// Limits of one tap.
const (
	BodyBytesMax       = 8 << 10  // how much of each body is kept and searched
	propertiesBytesMax = 16 << 10 // larger properties are omitted

	// Between two reads, a tap keeps and searches at most this much. It skips further messages.
	batchMax         = 250
	batchBytesMax    = 512 << 10
	searchedBytesMax = 16 << 20
)

// State is the result of routing a message.
type State string

// The states. A queue's tail has only Enqueued, and an exchange's has the others.
const (
	Enqueued   State = "enqueued"
	Routed     State = "routed"
	Unroutable State = "unroutable" // it reached no queue, or matched no binding of this exchange
	Alternate  State = "alternate"  // it matched no binding, and went to the alternate exchange
	Delayed    State = "delayed"    // it appears again when its delay is over
)

// Message is the copy of a message that a tap keeps.
type Message struct {
	TimeMs       int64      `json:"time"`
	Seq          mq.Seq     `json:"seq,omitempty"` // in its queue
	State        State      `json:"state"`
	BodyBytes    int        `json:"body_bytes"` // size of the whole body
	NoProperties bool       `json:"no_properties,omitempty"`
	Content      mq.Content `json:"content"` // without a BCC header, and with at most BodyBytesMax of its body
}

// Batch is the result of one read.
type Batch struct {
	Messages []Message `json:"messages,omitempty"`
	// Skipped counts the messages with a matching routing key that exceeded the limits.
	Skipped uint64 `json:"skipped,omitempty"`
	// Continues reports that no messages were missed since the read that returned the request's token.
	Continues bool   `json:"continues,omitempty"`
	Token     uint64 `json:"token,omitempty"` // for the next read
}

// tap collects the messages of one tail on one node.
type tap struct {
	subject Subject
	filter  Filter
	matcher Matcher

	// Guarded by Hub.mu.
	leaseTimer *time.Timer
	expiresAt  time.Time
	lastToken  uint64 // the token of the last read
	lastBatch  Batch  // the last read's result, in case the reader did not receive it

	full          atomic.Bool
	searchedBytes atomic.Int64
	skippedCount  atomic.Uint64

	mu       sync.Mutex // held only to append to messages, or to swap it
	messages []Message
	bytes    int
}

// offer keeps a copy of c if it passes the filter. c may be pooled memory.
func (t *tap) offer(c mq.Content, seq mq.Seq, state State, nowMs func() int64) {
	if !t.matcher.matchKey(c.RoutingKey()) {
		return
	}
	if t.full.Load() {
		t.skippedCount.Add(1)
		return
	}
	m := Message{Seq: seq, State: state, BodyBytes: len(c.Body())}
	m.Content, m.NoProperties = visiblePart(c)
	if t.filter.Text != "" && t.searchedBytes.Add(int64(len(m.Content))) > searchedBytesMax {
		t.full.Store(true)
	}
	if !t.matcher.matchText(m.Content) {
		return
	}
	m.TimeMs, m.Content = nowMs(), slices.Clone(m.Content)

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.atLimit() { // a concurrent publisher filled the batch
		t.skippedCount.Add(1)
		return
	}
	t.messages, t.bytes = append(t.messages, m), t.bytes+len(m.Content)
	if t.atLimit() {
		t.full.Store(true)
	}
}

func (t *tap) atLimit() bool { return len(t.messages) >= batchMax || t.bytes >= batchBytesMax }

// visiblePart returns the part of a message that is searched and kept. It may share c's memory.
func visiblePart(c mq.Content) (part mq.Content, noProperties bool) {
	body := c.Body()[:min(len(c.Body()), BodyBytesMax)]
	if format.PropertiesBytes(c) > propertiesBytesMax {
		return format.Encode(string(c.Exchange()), string(c.RoutingKey()), basic.Properties{}, body), true
	}
	return format.HideBlindKeys(c[:len(c.Head())+len(body)]), false
}

// read returns the messages since the last read. A repeated token returns the last result again.
func (t *tap) read(token uint64) Batch {
	if token == t.lastToken {
		return t.lastBatch
	}
	b := Batch{Continues: token == t.lastBatch.Token, Token: t.lastBatch.Token + 1}
	t.mu.Lock()
	b.Messages, t.messages, t.bytes = t.messages, nil, 0
	t.searchedBytes.Store(0)
	t.full.Store(false)
	t.mu.Unlock()
	b.Skipped = t.skippedCount.Swap(0)
	t.lastToken, t.lastBatch = token, b
	return b
}
