package browse

import (
	"bytes"
	"fmt"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
)

// Question is what is asked of a queue's messages. None of them changes for it.
type Question struct {
	From      mq.Seq // the first that may be answered; with Newest the last
	Newest    bool   // the last one first
	Skip      uint64 // so many that are ready are passed over
	Count     uint64 // messages at most
	BodyBytes uint64 // of each body at most
	Search    string // in key, properties and body; "" finds all
	// Bare asks for positions and states alone: no message is read for it. Nodes that do
	// not know that answer more.
	Bare bool
	// ByDue asks for what waits for its next attempt, by when that is. From is then how many
	// of these are passed over. Nodes that do not know that answer by position, without times.
	ByDue bool
	// ToldDue says that the asker can read when a message is due. ReadQuestion sets it.
	ToldDue bool
	// Stored asks for what a move is checked by: the BCC header, which no user may be shown, and
	// Message.DeadLetter. Nodes that do not know that answer without either.
	Stored bool
}

// Append writes it into a frame.
func (q *Question) Append(b []byte) []byte {
	b = fields.AppendBool(fields.AppendUint(b, uint64(q.From)), q.Newest)
	b = fields.AppendUint(fields.AppendUint(fields.AppendUint(b, q.Skip), q.Count), q.BodyBytes)
	b = fields.AppendBool(fields.AppendBool(fields.AppendString(b, q.Search), q.Bare), q.ByDue)
	return fields.AppendBool(b, q.Stored)
}

// ReadQuestion reads what Append wrote.
func ReadQuestion(p *fields.Reader) Question {
	q := Question{From: mq.Seq(p.Uint()), Newest: p.Bool(), Skip: p.Uint(), Count: p.Uint(), BodyBytes: p.Uint(), Search: p.Text()}
	q.Bare = p.More() && p.Bool()
	q.ToldDue = p.More()
	q.ByDue = q.ToldDue && p.Bool()
	q.Stored = p.More() && p.Bool()
	return q
}

// State is what is with a message that is in a queue.
type State uint8

// The states.
const (
	Ready   State = iota
	Unacked       // a consumer has it
	Leaving       // acknowledged, expired or dead-lettered, and that is not committed yet
	Waiting       // for its next attempt
)

// String is the state as operators see it.
func (s State) String() string {
	return [...]string{"ready", "unacknowledged", "leaving", "waiting"}[min(s, Waiting)]
}

// Message is one message of a queue.
type Message struct {
	Seq         mq.Seq // its position
	State       State
	Redelivered bool   // as its consumer was told, or will be
	Deliveries  uint32 // at least: only some queues count all
	DueMs       int64  // when its next attempt is, if it waits for that; 0 if nobody says
	BodyBytes   int    // of all its body
	DeadLetter  bool   // the broker wrote its x-death header, not a publisher; only with Question.Stored
	Content     mq.Content
}

// The flags in the state of a message.
const (
	stateDue        = 0x80 // it is followed by when it is due
	stateDeadLetter = 0x40
)

// Append writes it into a frame, with so much of its body.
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
	b = fields.AppendBool(b, m.Redelivered)
	b = fields.AppendUint(fields.AppendUint(b, uint64(m.Deliveries)), uint64(m.BodyBytes))
	cut := len(m.Content) - m.BodyBytes + int(min(bodyBytes, uint64(m.BodyBytes)))
	return fields.AppendBytes(b, m.Content[:cut])
}

// Page is an answer: some messages, and where to go on.
type Page struct {
	Messages []Message
	Next     mq.Seq // the From of the next question; 0 if there is nothing more
	Scanned  uint64 // messages that were looked at
}

// ReadPage reads an answer: Next, Scanned and the messages.
func ReadPage(b []byte) (g Page, err error) {
	p := fields.Read(b)
	g.Next, g.Scanned = mq.Seq(p.Uint()), p.Uint()
	for p.More() && p.Err() == nil {
		m := Message{Seq: mq.Seq(p.Uint()), State: State(p.Byte())}
		m.State, m.DeadLetter = m.State&^stateDeadLetter, m.State&stateDeadLetter != 0
		if m.State&stateDue != 0 {
			m.State, m.DueMs = m.State&^stateDue, int64(p.Uint())
		}
		m.Redelivered, m.Deliveries, m.BodyBytes = p.Bool(), uint32(p.Uint()), int(p.Uint())
		c, valid := mq.ParseContent(p.Bytes())
		if !valid {
			return g, fmt.Errorf("message %d of an answer is malformed", m.Seq)
		}
		m.Content = c
		g.Messages = append(g.Messages, m)
	}
	return g, p.Err()
}

// Match reports whether a text is in a message's routing key, in its properties with
// their headers, or in its body. Capitals count.
func Match(c mq.Content, text string) bool {
	b := []byte(text)
	return len(b) == 0 || bytes.Contains(c.RoutingKey(), b) || bytes.Contains(c.Body(), b) || format.Contains(c, text)
}
