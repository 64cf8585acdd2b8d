package browse

import (
	"bytes"
	"fmt"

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
	// Bare requests only positions and states, so no message is read.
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

// Append encodes the query.
func (q *Query) Append(b []byte) []byte {
	b = fields.AppendBool(fields.AppendUint(b, uint64(q.From)), q.Newest)
	b = fields.AppendUint(fields.AppendUint(fields.AppendUint(b, q.Skip), q.Count), q.BodyBytes)
	b = fields.AppendBool(fields.AppendBool(fields.AppendString(b, q.Search), q.Bare), q.ByDue)
	return fields.AppendBool(fields.AppendBool(b, q.Stored), q.Acknowledged)
}

// ReadQuery decodes the output of Query.Append.
func ReadQuery(p *fields.Reader) Query {
	q := Query{From: mq.Seq(p.Uint()), Newest: p.Bool(), Skip: p.Uint(), Count: p.Uint(), BodyBytes: p.Uint(), Search: p.Text()}
	q.Bare, q.ByDue, q.Stored, q.Acknowledged = p.Bool(), p.Bool(), p.Bool(), p.Bool()
	return q
}

// State is the state of a message in a queue.
type State uint8

const (
	Ready        State = iota
	Unacked            // delivered to a consumer
	Leaving            // acknowledged, expired or dead-lettered, but the removal is not committed yet
	Waiting            // waiting for a retry
	Acknowledged       // kept for a replay
)

// String returns the name shown to operators.
func (s State) String() string {
	return [...]string{"ready", "unacknowledged", "leaving", "waiting", "acknowledged"}[min(s, Acknowledged)]
}

// Message is one message of a queue.
type Message struct {
	Seq         mq.Seq // its position
	State       State
	Redelivered bool   // the redelivered flag of its current or next delivery
	Deliveries  uint32 // a lower bound: only some queues count every delivery
	DueMs       int64  // time of its next attempt; 0 if none or unknown
	AckedMs     int64  // the latest time at which it may have been acknowledged; set only in that state
	BodyBytes   int    // size of the whole body
	DeadLetter  bool   // the broker, not a publisher, wrote its x-death header; set only with Query.Stored
	Content     mq.Content
}

// Flags in the encoded state byte.
const (
	stateDue        = 0x80 // the due time follows
	stateDeadLetter = 0x40
)

// Append encodes the message, with at most bodyBytes of its body.
func (m *Message) Append(b []byte, bodyBytes uint64) []byte {
	b = fields.AppendUint(b, uint64(m.Seq))
	state := byte(m.State)
	if m.DeadLetter {
		state |= stateDeadLetter
	}
	if m.DueMs != 0 {
		b = fields.AppendUint(append(b, state|stateDue), uint64(m.DueMs))
	} else {
		b = append(b, state)
	}
	if m.State == Acknowledged {
		b = fields.AppendInt(b, m.AckedMs)
	}
	b = fields.AppendBool(b, m.Redelivered)
	b = fields.AppendUint(fields.AppendUint(b, uint64(m.Deliveries)), uint64(m.BodyBytes))
	end := len(m.Content) - m.BodyBytes + int(min(bodyBytes, uint64(m.BodyBytes)))
	return fields.AppendBytes(b, m.Content[:end])
}

// Page is the response to a Query.
type Page struct {
	Messages []Message
	Next     mq.Seq // From for the next query; 0 at the end
	Scanned  uint64 // number of messages examined
}

// ReadPage decodes a response: Next, Scanned and the messages.
func ReadPage(b []byte) (page Page, err error) {
	p := fields.Read(b)
	page.Next, page.Scanned = mq.Seq(p.Uint()), p.Uint()
	for p.More() && p.Err() == nil {
		m := Message{Seq: mq.Seq(p.Uint()), State: State(p.Byte())}
		m.State, m.DeadLetter = m.State&^stateDeadLetter, m.State&stateDeadLetter != 0
		if m.State&stateDue != 0 {
			m.State, m.DueMs = m.State&^stateDue, int64(p.Uint())
		}
		if m.State == Acknowledged {
			m.AckedMs = p.Int()
		}
		m.Redelivered, m.Deliveries, m.BodyBytes = p.Bool(), uint32(p.Uint()), int(p.Uint())
		c, valid := mq.ParseContent(p.Bytes())
		if !valid {
			return page, fmt.Errorf("message %d of an answer is malformed", m.Seq)
		}
		m.Content = c
		page.Messages = append(page.Messages, m)
	}
	return page, p.Err()
}

// Match reports whether text occurs in a message's routing key, properties, headers or body. It is
// case-sensitive.
func Match(c mq.Content, text string) bool {
	b := []byte(text)
	return len(b) == 0 || bytes.Contains(c.RoutingKey(), b) || bytes.Contains(c.Body(), b) || format.Contains(c, text)
}
