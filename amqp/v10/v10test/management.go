package v10test

import (
	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

// The descriptors of the sections that these helpers encode.
const propertiesSection, valueSection = 0x73, 0x77

// Addressing holds the properties of a message that the broker acts on. An empty field is null.
type Addressing struct{ MessageID, UserID, To, Subject, ReplyTo string }

// Section returns a properties section.
func (a Addressing) Section() []byte {
	fields := []string{a.MessageID, a.UserID, a.To, a.Subject, a.ReplyTo}
	b, start := codec.Begin(codec.AppendDescriptor(nil, propertiesSection), codec.List)
	for i, text := range fields {
		switch {
		case text == "":
			b = append(b, codec.Null)
		case i == amqp10.FieldUserID:
			b = codec.AppendBytes(b, codec.Binary, text)
		default:
			b = codec.AppendString(b, text)
		}
	}
	return codec.Finish(b, start, len(fields))
}

// Request returns a management request whose message-id is its path. body is a mq.Table, a []byte, or nil for no
// body section.
func Request(method, path string, body any) []byte {
	b := Addressing{MessageID: path, To: path, Subject: method, ReplyTo: "$me"}.Section()
	switch body := body.(type) {
	case mq.Table:
		return amqp10.AppendArguments(codec.AppendDescriptor(b, valueSection), body)
	case []byte:
		return codec.AppendBytes(codec.AppendDescriptor(b, valueSection), codec.Binary, body)
	}
	return b
}

// Management is a pair of management links.
type Management struct {
	*Session
	Requests, Responses uint32 // the handles
}

// AttachManagement attaches a pair of management links. It grants no credit.
func (s *Session) AttachManagement() Management {
	s.t.Helper()
	node := wire.Terminus{Address: "/management"}
	paired := codec.ValueOf(amqp10.AppendArguments(nil, mq.Table{{Key: "paired", Value: true}}))
	attach := func(role wire.Role) uint32 {
		a := &wire.Attach{
			Name: "management", Role: role, SenderSettleMode: wire.SenderSettled, Properties: paired,
			Source: &wire.Source{Terminus: node}, Target: &wire.Target{Terminus: node},
		}
		if s.Attach(a).Target == nil {
			s.t.Fatalf("attach to the management node: %v", Expect[*wire.Detach](s).Error)
		}
		return a.Handle
	}
	return Management{s, attach(wire.Sender), attach(wire.Receiver)}
}

// Post sends a request, without granting credit for its response.
func (m Management) Post(method, path string, body any) {
	m.t.Helper()
	m.Transfer(wire.Transfer{Handle: m.Requests, Settled: true}, Request(method, path, body))
}

// Response returns the next response.
func (m Management) Response() (correlationID, status string, body codec.Value) {
	m.t.Helper()
	_, payload := m.Receive()
	var response amqp10.Message
	if err := response.Parse(payload); err != nil {
		m.t.Fatalf("parse the response: %v", err)
	}
	return string(response.Property(amqp10.FieldCorrelationID).Data), string(response.Property(amqp10.FieldSubject).Data), response.Value()
}

// Call sends a request, and returns the body of its response, which must have the given status.
func (m Management) Call(method, path string, body any, wantStatus string) codec.Value {
	m.t.Helper()
	m.Grant(m.Responses, 1)
	m.Post(method, path, body)
	id, status, result := m.Response()
	if id != path || status != wantStatus {
		m.t.Fatalf("%s %s: the response to %q has status %s, want %s: %q", method, path, id, status, wantStatus, result.Data)
	}
	return result
}
