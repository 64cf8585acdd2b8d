package api

import (
	"encoding/base64"
	"strconv"
	"unicode/utf8"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// Browse is what an operator wants to see of the messages in a queue.
type Browse struct {
	From      uint64 // position of the first one; 0 is the oldest, or with Newest the newest
	Newest    bool   // the newest first
	ByDue     bool   // only what waits for its next attempt, by when that is; From are passed over
	Skip      uint64 // so many that are ready are passed over
	Count     int    // messages at most
	BodyBytes int    // of each payload at most
	Search    string // in routing key, properties and payload
}

// Browsed is what there is, and where to go on.
type Browsed struct {
	Items   []Message `json:"items"`
	Next    *uint64   `json:"next"` // position; nil if there is nothing more
	Scanned uint64    `json:"scanned"`
	QueueID string    `json:"queue_id"`
}

// QueueID identifies a queue in the API. A queue that is deleted and declared again has a new ID, and reuses positions.
func QueueID(q *meta.Queue) string { return strconv.FormatUint(uint64(q.ID), 10) }

// Message is a message that is in a queue.
type Message struct {
	Position        uint64         `json:"position"`
	Exchange        string         `json:"exchange"`
	RoutingKey      string         `json:"routing_key"`
	Redelivered     bool           `json:"redelivered"`
	State           string         `json:"state"`
	Deliveries      uint32         `json:"deliveries"`
	DueMs           int64          `json:"due,omitempty"` // of its next attempt, if it waits for that
	Properties      map[string]any `json:"properties"`
	PayloadBytes    int            `json:"payload_bytes"`
	Payload         string         `json:"payload"`
	PayloadEncoding string         `json:"payload_encoding"`
	Truncated       bool           `json:"truncated"`
	Deaths          []any          `json:"deaths"` // x-death, the latest first

	Body    []byte     `json:"-"` // what Payload is of
	Content mq.Content `json:"-"` // the message, with Body
}

// Show fills in what a message's content says, of whose body there is a part.
func (m *Message) Show(c mq.Content) {
	m.Exchange, m.RoutingKey, m.Properties = string(c.Exchange()), string(c.RoutingKey()), MessageProperties(c)
	m.Content, m.Body, m.Deaths = c, c.Body(), []any{}
	m.Truncated = len(m.Body) < m.PayloadBytes
	m.Payload, m.PayloadEncoding = PayloadStart(m.Body, m.PayloadBytes)
	headers, _ := m.Properties["headers"].(map[string]any)
	if deaths, ok := headers["x-death"].([]any); ok {
		m.Deaths = deaths
	}
}

// PayloadStart is Payload for the beginning of a body of size bytes, which may end within a character.
func PayloadStart(start []byte, size int) (payload, encoding string) {
	text := start
	if len(start) < size {
		text = trimPartialRune(text)
	}
	if !utf8.Valid(text) {
		return Payload(start, false)
	}
	return Payload(text, true)
}

// trimPartialRune is a text without the beginning of a letter at its end.
func trimPartialRune(b []byte) []byte {
	for cut := 1; cut < utf8.UTFMax && cut <= len(b); cut++ {
		if at := len(b) - cut; utf8.RuneStart(b[at]) {
			if !utf8.FullRune(b[at:]) {
				return b[:at]
			}
			break
		}
	}
	return b
}

// Payload is a message's body in JSON, and its encoding: as text if that is wanted and it
// is one, else in base64.
func Payload(body []byte, inText bool) (payload, encoding string) {
	if inText && utf8.Valid(body) {
		return string(body), "string"
	}
	return base64.StdEncoding.EncodeToString(body), "base64"
}

// MessageProperties returns the properties of a message as RabbitMQ's API shows them.
func MessageProperties(c mq.Content) map[string]any {
	p, _ := format.Decode(c) // checked when the message was published
	return Object(p.Table())
}
