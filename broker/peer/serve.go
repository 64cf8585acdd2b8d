package peer

import (
	"errors"

	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// Handlers serves the requests that arrive on the lanes.
type Handlers = remote.Table[Request]

// Request is a request at the node that serves it. Exactly one of its methods is called, once, from any goroutine.
// Those with a result report whether the response was sent. A disconnected peer retries.
type Request struct {
	Lane  Lane
	From  mq.NodeID
	ID    uint64
	Group mq.GroupID
	Queue mq.QueueID // set only for a shard
}

func (a Request) begin(status byte, bodyBytes int) []byte {
	f := append(make([]byte, 0, smallFrameBytes+bodyBytes), FrameReply)
	return append(fields.AppendUint(f, a.ID), status)
}

// OK sends the response to a call.
func (a Request) OK[Q, R any](call remote.Call[Q, R], response R) (sent bool) {
	return a.Lane.Send(a.From, call.AppendResponse(a.begin(ResponseOK, 0), response))
}

// Done sends an empty response.
func (a Request) Done() { a.OKJoined(nil, nil) }

// OKJoined sends a response that the caller has encoded, in two parts.
func (a Request) OKJoined(head, rest []byte) (sent bool) {
	f := append(a.begin(ResponseOK, len(head)+len(rest)), head...)
	return a.Lane.Send(a.From, append(f, rest...))
}

// OKLarge responds on the route ToQueueLarge. It lends a response above inlineBytes like a large body.
func (a Request) OKLarge[Q, R any](call remote.Call[Q, R], response R, lent *Bodies, inlineBytes int) {
	b := call.AppendResponse(nil, response)
	if len(b) <= inlineBytes {
		a.OKJoined([]byte{GotWhole}, b)
		return
	}

	content := append(mq.NewContent("", "", nil, len(b)), b...)
	body := Body{Number: lent.Lend(a.From, content), Head: content.Head(), BodyBytes: len(b)}
	if !a.OKJoined(body.Append([]byte{GotLent}), nil) {
		lent.Release(a.From, body.Number)
	}
}

// Respond calls OK, or Fail if there is an error.
func (a Request) Respond[Q, R any](call remote.Call[Q, R], response R, err error) {
	if err != nil {
		a.Fail(err)
		return
	}
	a.OK(call, response)
}

// NotLeader makes the caller wait for an announcement.
func (a Request) NotLeader() { a.Lane.Send(a.From, a.begin(responseNotLeader, 0)) }

// TryAgain makes the caller repeat the request.
func (a Request) TryAgain() { a.Lane.Send(a.From, a.begin(ResponseTryAgain, 0)) }

// Fail responds with an error. An *mq.Error keeps its code; any other becomes an internal error.
func (a Request) Fail(err error) {
	e, ok := errors.AsType[*mq.Error](err)
	if !ok {
		e = mq.Errorf(mq.InternalError, "%v", err)
	}
	a.Lane.Send(a.From, fields.Encode(a.begin(responseError, len(e.Text)), errorLayout(e)))
}

func errorLayout(e *mq.Error) func(*fields.Codec) {
	return func(c *fields.Codec) {
		c.Uint(&e.Code)
		c.Bool(&e.ChannelOnly)
		c.Text(&e.Text)
	}
}

// Register adds the handlers of this package's own requests.
func (ps *Peers) Register(t *Handlers) {
	t.Add(CallFetch, ps.Lent.serveFetch)
	t.Add(CallWindow, ps.Flow.serveWindow)
}
