package browse

import (
	"bytes"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
)

// Query selects messages of a queue to read. It does not change them.
type Query struct {
	From      mq.Seq // the first position to return; with Newest, the last
	Newest    bool   // return messages in descending order
	Skip      uint64 // number of ready messages to skip
	Count     uint64 // maximum number of messages
	BodyBytes uint64 // maximum bytes of each body
	Search    string // text to find in the key, properties or body; "" matches all
	// Header selects messages too. It needs meta.LevelByHeader.
	Header format.HeaderMatch
	// CountBy names the header by which a Tally counts the selected messages. Count and BodyBytes are then ignored.
	CountBy string
	// Bare requests only positions, states and estimated sizes, so no message is read.
	Bare bool
	// ByDue requests the messages that wait for a retry, ordered by due time. From is then the number to
	// skip.
	ByDue bool
	// Stored requests the data needed to authorize a move: the BCC header, which must not be shown to users,
	// and Message.DeadLetter.
	Stored bool
	// Acknowledged requests the acknowledged messages that the queue keeps, instead of its present ones.
	Acknowledged bool
}

// Layout lists the fields of the request.
func (q *Query) Layout(c *fields.Codec) {
	c.Uint(&q.From)
	c.Bool(&q.Newest)
	c.Uint(&q.Skip, &q.Count, &q.BodyBytes)
	c.Text(&q.Search)
	c.Bool(&q.Bare, &q.ByDue, &q.Stored, &q.Acknowledged)
	if c.Follows(q.ReadsHeaders()) {
		c.Text(&q.Header.Name, &q.Header.Value, &q.CountBy)
	}
}

// ReadsHeaders reports whether the query selects or counts by a header.
func (q *Query) ReadsHeaders() bool { return q.Header.IsSet() || q.CountBy != "" }

// IsSelective reports whether a message may be examined without becoming part of a Page.
func (q *Query) IsSelective() bool { return q.Search != "" || q.ReadsHeaders() }

// State is the state of a message in a queue.
type State uint8

const (
	Ready        State = iota
	Unacked            // delivered to a consumer
	Leaving            // acknowledged, expired or dead-lettered, but the removal is not committed yet
	Waiting            // waiting for a retry
	Acknowledged       // kept for a replay
	Scheduled          // not due yet
)

// String returns the name shown to operators.
func (s State) String() string {
	return [...]string{"ready", "unacknowledged", "leaving", "waiting", "acknowledged", "scheduled"}[min(s, Scheduled)]
}

// Message is one message of a queue.
type Message struct {
	Seq         mq.Seq // its position
	State       State
	Redelivered bool       // the redelivered flag of its current or next delivery
	Deliveries  uint32     // a lower bound: only some queues count every delivery
	DueMs       int64      // time of its next attempt; 0 if none or unknown
	AckedMs     int64      // the latest time at which it may have been acknowledged; set only in that state
	BodyBytes   int        // size of the whole body
	DeadLetter  bool       // the broker, not a publisher, wrote its x-death header; set only with Query.Stored
	Content     mq.Content // with at most Query.BodyBytes of its body
}

// Flags in the encoded state byte.
const (
	stateDue        = 0x80 // the due time follows
	stateDeadLetter = 0x40
)

func (m *Message) layout(c *fields.Codec) {
	state := byte(m.State)
	if m.DeadLetter {
		state |= stateDeadLetter
	}
	if m.DueMs != 0 {
		state |= stateDue
	}

	c.Uint(&m.Seq)
	c.Byte(&state)
	if c.IsDecoding() {
		m.State, m.DeadLetter = State(state&^(stateDue|stateDeadLetter)), state&stateDeadLetter != 0
	}
	if state&stateDue != 0 {
		c.Uint(&m.DueMs)
	}
	if m.State == Acknowledged {
		c.Int(&m.AckedMs)
	}

	c.Bool(&m.Redelivered)
	c.Uint(&m.Deliveries)
	c.Uint(&m.BodyBytes)
	m.Content.Layout(c)
}

// Page is the response to a Query.
type Page struct {
	Messages []Message
	Next     mq.Seq // From for the next query; 0 at the end
	Scanned  uint64 // number of messages examined
}

// Layout lists the fields of the response.
func (p *Page) Layout(c *fields.Codec) {
	c.Uint(&p.Next)
	c.Uint(&p.Scanned)
	c.ToEnd(&p.Messages, (*Message).layout)
}

// Match reports whether text occurs in a message's routing key, properties, headers or body. It is
// case-sensitive.
func Match(c mq.Content, text string) bool {
	b := []byte(text)
	return len(b) == 0 || bytes.Contains(c.RoutingKey(), b) || bodyContains(c.Body(), b) || format.Contains(c, text)
}
