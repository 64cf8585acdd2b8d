package api

import (
	"encoding/base64"
	"strconv"
	"unicode/utf8"

	"warren/fsm/meta"
	"warren/management/textbody"
	"warren/mq"
	"warren/mq/format"
)

// Browse is a request to read messages of a queue without consuming them.
type Browse struct {
	From      uint64 // first position; 0 starts at the oldest message, or at the newest if Newest is set
	Newest    bool   // newest first
	ByDue     bool   // only messages that wait for a retry, by due time; From is then the number to skip
	Skip      uint64 // number of ready messages to skip
	Count     int    // maximum number of messages
	BodyBytes int    // maximum bytes of each payload
	Search    string // text to find in the routing key, properties or payload
	Header    format.HeaderMatch
	// Acknowledged selects the messages that the queue keeps for a replay, oldest first, instead of its present ones.
	Acknowledged bool
}

// Browsed is the response to a Browse: one page of messages.
type Browsed struct {
	Items   []Message `json:"items"`
	Next    *uint64   `json:"next"`    // position of the next page; nil on the last page
	Scanned uint64    `json:"scanned"` // number of messages examined
	QueueID string    `json:"queue_id"`
}

// QueueID identifies a queue in the API. A queue that is deleted and declared again has a new ID, and reuses positions.
func QueueID(q *meta.Queue) string { return strconv.FormatUint(uint64(q.ID), 10) }

// Message describes a message in a queue.
type Message struct {
	Position        uint64         `json:"position"`
	Exchange        string         `json:"exchange"`
	RoutingKey      string         `json:"routing_key"`
	Redelivered     bool           `json:"redelivered"`
	State           string         `json:"state"`
	Deliveries      uint32         `json:"deliveries"`    // number of times the message was delivered
	DueMs           int64          `json:"due,omitempty"` // set if the message waits for a retry, or is scheduled
	Properties      map[string]any `json:"properties"`
	PayloadBytes    int            `json:"payload_bytes"`
	Payload         string         `json:"payload"`
	PayloadEncoding string         `json:"payload_encoding"`
	PayloadText     *string        `json:"payload_text,omitempty"` // see the function PayloadText
	Truncated       bool           `json:"truncated"`
	Deaths          []any          `json:"deaths"` // x-death, the latest first

	AckedMs int64      `json:"-"` // set in the state acknowledged
	Body    []byte     `json:"-"` // the bytes that Payload encodes
	Content mq.Content `json:"-"` // the message, with Body
}

// Show sets the fields of m that derive from the content c, whose body may be truncated.
func (m *Message) Show(c mq.Content) {
	m.Exchange, m.RoutingKey, m.Properties = string(c.Exchange()), string(c.RoutingKey()), MessageProperties(c)
	m.Content, m.Body, m.Deaths = c, c.Body(), []any{}
	m.Truncated = len(m.Body) < m.PayloadBytes
	m.Payload, m.PayloadEncoding = PayloadStart(m.Body, m.PayloadBytes)
	m.PayloadText = PayloadText(m.Body, m.PayloadBytes)
	headers, _ := m.Properties["headers"].(map[string]any)
	if deaths, ok := headers["x-death"].([]any); ok {
		m.Deaths = deaths
	}
}

// Readable returns the body as text if it has any, and otherwise in base64.
func (m *Message) Readable() (body string, isText bool) {
	if m.PayloadText != nil {
		return *m.PayloadText, true
	}
	return m.Payload, m.PayloadEncoding == "string"
}

// PayloadStart is like Payload, but encodes only start, the first bytes of a body of size bytes. start may
// end in the middle of a UTF-8 character.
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

// PayloadText returns the text in a body that is an encoded AMQP 1.0 value, or nil for any other body. Its arguments
// are those of PayloadStart.
func PayloadText(start []byte, size int) *string {
	content, contentBytes, ok := textbody.Find(start, size)
	if !ok {
		return nil
	}
	text, encoding := PayloadStart(content, contentBytes)
	if encoding != "string" {
		return nil
	}
	return &text
}

// trimPartialRune removes an incomplete UTF-8 sequence from the end of b.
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

// Payload encodes a message body for JSON: as text if preferText is set and the body is valid UTF-8,
// otherwise in base64.
func Payload(body []byte, preferText bool) (payload, encoding string) {
	if preferText && utf8.Valid(body) {
		return string(body), "string"
	}
	return base64.StdEncoding.EncodeToString(body), "base64"
}

// MessageProperties returns the properties of a message as RabbitMQ's API shows them.
func MessageProperties(c mq.Content) map[string]any {
	p, _ := format.Decode(c) // checked when the message was published
	return Object(p.Table())
}
