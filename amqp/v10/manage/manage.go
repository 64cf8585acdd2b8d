// Package manage answers the requests of RabbitMQ's management link, which carries HTTP over AMQP 1.0. The subject
// of a request is its method, "to" is its path, and its body is an amqp-value. The subject of a response is its
// status code. The package knows no links: its caller pairs them and keeps their credit.
//
//	GET, PUT, DELETE   /queues/Q
//	DELETE             /queues/Q/messages
//	PUT, DELETE        /exchanges/X
//	POST               /bindings
//	GET                /bindings?src=X&dstq=Q&key=K          (dste for an exchange)
//	DELETE             /bindings/src=X;dstq=Q;key=K;args=HASH
//	PUT                /auth/tokens
package manage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"warren/amqp/v10/address"
	"warren/frontend"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

// Address is the address of both links of a pair.
const Address = "/management"

// The status codes.
const (
	statusOK          = "200"
	statusCreated     = "201"
	statusNoContent   = "204"
	statusBadRequest  = "400"
	statusForbidden   = "403"
	statusNotFound    = "404"
	statusConflict    = "409"
	statusUnavailable = "503"
)

// Node serves the requests of one connection.
type Node struct {
	Session frontend.Session
	// Renew replaces the connection's token.
	Renew func(token string) error
	// ClientError is frontend.Conn.ClientError.
	ClientError func(err error, action string) *mq.Error
	// RecordFailure is frontend.Conn.RecordFailure. It may be nil.
	RecordFailure func(e *mq.Error, action string)
}

// Request is a parsed request. It aliases the message.
type Request struct {
	method, path string
	id, body     codec.Value
}

// nullBody is an amqp-value section that holds null. RabbitMQ's Python client sends it before the properties.
const nullBody = "\x00\x53\x77\x40"

// Parse parses the payload of a transfer.
func Parse(payload []byte) (Request, error) {
	var m amqp10.Message
	if err := m.Parse(bytes.TrimPrefix(payload, []byte(nullBody))); err != nil {
		return Request{}, err
	}
	subject, to := m.Property(amqp10.FieldSubject), m.Property(amqp10.FieldTo)
	if !subject.IsText() || !to.IsText() || !m.Property(amqp10.FieldReplyTo).EqualsText("$me") {
		return Request{}, mq.Errorf(mq.InvalidPath, "a management request needs a method in 'subject', a path in 'to', and '$me' in 'reply-to'")
	}
	return Request{string(subject.Data), string(to.Data), m.Property(amqp10.FieldMessageID), m.Value()}, nil
}

// Action names the request in logs and in the audit trail.
func (r Request) Action() string { return fmt.Sprintf("%.16s %.300s", r.method, r.path) }

// response is a status with an encoded body, which is nil for null.
type response struct {
	status string
	body   []byte
}

// statusError is a failure that the client gets as a response.
type statusError struct{ status, text string }

func (e *statusError) Error() string { return e.text }

func badRequest(format string, args ...any) error {
	return &statusError{statusBadRequest, fmt.Sprintf(format, args...)}
}

// Serve executes a request and returns the encoded response. As in RabbitMQ, a missing permission and a refused
// token have no response: Serve returns their errors.
func (n *Node) Serve(ctx context.Context, r Request) ([]byte, error) {
	if r.method == "PUT" && r.path == "/auth/tokens" && (r.body.Kind() == codec.Binary || r.body.IsText()) {
		if err := n.Renew(string(r.body.Data)); err != nil {
			return nil, err
		}
		return encodeResponse(r.id, response{status: statusNoContent}), nil
	}
	result, err := n.route(ctx, r)
	if err != nil {
		failure, hasStatus := errors.AsType[*statusError](err)
		if !hasStatus {
			e := n.ClientError(err, r.Action())
			if e.Code == mq.AccessRefused && e.Object != "" {
				return nil, e
			}
			failure = &statusError{statusOf(e, r.method), e.Text}
			n.recordFailure(r, e)
		} else {
			n.recordFailure(r, mq.Errorf(mq.CommandInvalid, "%s", failure.text))
		}
		result = response{failure.status, codec.AppendString(nil, strings.ToValidUTF8(failure.text, "\uFFFD"))}
	}
	return encodeResponse(r.id, result), nil
}

// recordFailure records the error of a change. A query that finds nothing has its answer.
func (n *Node) recordFailure(r Request, e *mq.Error) {
	if n.RecordFailure != nil && r.method != "GET" {
		n.RecordFailure(e, "management")
	}
}

// statusOf returns RabbitMQ's status for an error of the broker.
func statusOf(e *mq.Error, method string) string {
	switch {
	case e.Code == mq.AccessRefused, e.Cause == mq.QueueLimit:
		return statusForbidden
	case e.Code == mq.NotFound && method != "POST":
		return statusNotFound
	case e.Cause == mq.InvalidProperty:
		return statusBadRequest
	case e.Code == mq.PreconditionFailed && method == "PUT": // also for an argument whose value the queue refuses
		return statusConflict
	case e.Code == mq.InternalError, e.Code == mq.ConnectionForced:
		return statusUnavailable
	}
	return statusBadRequest
}

func (n *Node) route(ctx context.Context, r Request) (response, error) {
	path, query, _ := strings.Cut(r.path, "?")
	segments := strings.SplitN(path, "/", 4)
	segment := ""
	if len(segments) > 2 {
		segment, segments[2] = segments[2], "*"
	}
	var serveNamed func(ctx context.Context, name string, body codec.Value) (response, error)
	switch r.method + " " + strings.Join(segments, "/") {
	case "GET /queues/*":
		serveNamed = n.getQueue
	case "PUT /queues/*":
		serveNamed = n.declareQueue
	case "DELETE /queues/*":
		serveNamed = n.deleteQueue
	case "DELETE /queues/*/messages":
		serveNamed = n.purgeQueue
	case "PUT /exchanges/*":
		serveNamed = n.declareExchange
	case "DELETE /exchanges/*":
		serveNamed = n.deleteExchange
	case "POST /bindings":
		return n.bind(ctx, r.body)
	case "GET /bindings":
		return n.listBindings(ctx, query)
	case "DELETE /bindings/*":
		return n.unbind(ctx, segment)
	case "PUT /auth/*":
		return response{}, badRequest("to renew a token, send it as a binary amqp-value to /auth/tokens")
	default:
		return response{}, badRequest("unknown request %q", r.Action())
	}
	name, ok := address.Unescape(segment)
	if !ok {
		return response{}, badRequest("the name in %q is not percent-encoded", r.Action())
	}
	if err := checkName(name); err != nil {
		return response{}, err
	}
	return serveNamed(ctx, name, r.body)
}

// checkName refuses the names that the broker would alter or could not store.
func checkName(name string) error {
	switch {
	case len(name) > address.NameBytesMax:
		return badRequest("a name has %d bytes, the limit is %d", len(name), address.NameBytesMax)
	case strings.ContainsAny(name, "\r\n"):
		return badRequest("Bad name '%s': line feed and carriage return characters not allowed", name)
	}
	return nil
}

// change applies an operation whose response has no content.
func (n *Node) change(ctx context.Context, op mq.Op) (response, error) {
	_, err := n.Session.Change(ctx, op)
	return response{status: statusNoContent}, err
}
