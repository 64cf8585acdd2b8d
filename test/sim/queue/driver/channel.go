package driver

import (
	"fmt"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// channel is an AMQP channel, or the state of a STOMP or AMQP 1.0 connection, with at most one request in flight.
type channel struct {
	*connection
	record      *history.Channel
	linkRecords []*history.Channel // of AMQP 1.0 consumers
	number      uint16
	pendingCall *call
	closing     bool

	publishState
	consumeState
}

// call is a request that waits for its response.
type call struct {
	request *history.Request
	method  wire.Method
	done    chan struct{}
	// onSuccess runs when a successful response arrives, before any later frame is handled.
	onSuccess func()
	// impliedRequests are additional requests that the same frame makes, such as the declaration implied by a
	// STOMP SUBSCRIBE. They share the call's response.
	impliedRequests []*history.Request
}

func (c *connection) newChannel(transactional bool) *channel {
	d := c.driver
	d.mu.Lock()
	defer d.mu.Unlock()
	c.lastChannel++
	ch := &channel{connection: c, number: c.lastChannel, record: c.recordChannel(transactional)}
	c.channel = ch
	if !c.isOpen() {
		ch.end(history.Lost, c.record.End.From)
	}
	return ch
}

func (c *connection) recordChannel(transactional bool) *history.Channel {
	h := &c.driver.history
	r := &history.Channel{
		Connection: c.record, ID: len(h.Channels), Transactional: transactional, Opened: c.driver.now(),
		End: history.Span{From: history.Never, To: history.Never},
	}
	h.Channels = append(h.Channels, r)
	return r
}

// call sends a method and waits for its response. It records the step, unless the step is empty. begin, which
// may be nil, runs just before the method is sent, and returns call.onSuccess or nil.
func (ch *channel) call(s ops.Step, m wire.Method, begin func(*history.Request) func()) *history.Request {
	d := ch.driver
	d.mu.Lock()
	if ch.record.Ending != history.Open {
		d.mu.Unlock()
		return &history.Request{Outcome: history.Refused}
	}
	c := &call{request: &history.Request{Span: history.Span{From: d.now()}}, method: m, done: make(chan struct{})}
	if s.Op != "" {
		c.request = d.recordRequest(s, ch.record)
	}
	if begin != nil {
		c.onSuccess = begin(c.request)
	}
	ch.pendingCall = c
	ch.send(ch.number, m)
	d.mu.Unlock()

	awaitClosed(c.done, responseWait)
	d.mu.Lock()
	defer d.mu.Unlock()
	if ch.pendingCall == c {
		c.request.Error = history.NoResponse
		ch.connection.end(history.Crashed)
	}
	return c.request
}

func (ch *channel) completeCall(o history.Outcome) {
	c := ch.pendingCall
	if c == nil {
		return
	}
	ch.pendingCall = nil
	c.request.To, c.request.Outcome = ch.driver.now(), o
	for _, r := range c.impliedRequests {
		r.To, r.Outcome = c.request.To, o
	}
	if o == history.Done && c.onSuccess != nil {
		c.onSuccess()
	}
	close(c.done)
}

func (ch *channel) handle(f wire.Frame) error {
	if f.Type != wire.FrameMethod {
		return ch.handleContent(f)
	}
	m, err := wire.ParseMethod(f.Payload)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.BasicDeliver, *wire.BasicGetOk, *wire.BasicReturn:
		ch.incoming = incomingMessage{method: m}
	case *wire.BasicAck:
		ch.confirm(m.DeliveryTag, m.Multiple, history.Done)
	case *wire.BasicNack:
		ch.confirm(m.DeliveryTag, m.Multiple, history.Unknown)
	case *wire.BasicCancel:
		now := ch.driver.now()
		ch.endConsumer(m.ConsumerTag, history.Revoked, history.Span{From: now - closeNoticeDelayMax, To: now})
	case *wire.ChannelClose:
		ch.handleClose(m)
	default:
		if ch.pendingCall == nil {
			return fmt.Errorf("%s without a request", wire.MethodName(m.ID()))
		}
		_, ch.pendingCall.request.Empty = m.(*wire.BasicGetEmpty)
		if ok, declared := m.(*wire.QueueDeclareOk); declared {
			ch.pendingCall.request.Consumers = int(ok.ConsumerCount)
			ch.pendingCall.request.Messages = int(ok.MessageCount)
			if r := ch.pendingCall.request; r.ServerNamed {
				ch.driver.serverNames[r.Queue] = ok.Queue
			}
		}
		ch.completeCall(history.Done)
	}
	return nil
}

// handleClose handles a channel error. The pending request counts as refused only if the error names its
// method.
func (ch *channel) handleClose(m *wire.ChannelClose) {
	ch.send(ch.number, wire.ChannelCloseOk{})
	ending, from := history.Closed, ch.driver.now()-closeNoticeDelayMax
	if m.ReplyCode >= mq.FrameError {
		ending = history.Lost
	}
	if c := ch.pendingCall; c != nil {
		c.request.Error = m.ReplyText
		if class, method := c.method.ID(); ending == history.Closed && class == m.ClassID && method == m.MethodID {
			c.request.Code, from = int(m.ReplyCode), c.request.From
			ch.completeCall(history.Refused)
		}
	}
	ch.end(ending, from)
}

// beginClose prevents the client from sending further frames.
func (ch *channel) beginClose(at history.Time) { ch.closing, ch.record.End.From = true, at }

// end records the end of the channel and of everything on it.
func (ch *channel) end(ending history.Ending, from history.Time) {
	r := ch.record
	r.Ending, r.End = ending, history.Span{From: min(r.End.From, from), To: ch.driver.now()}
	for _, link := range ch.linkRecords {
		if link.Ending == history.Open {
			link.Ending, link.End = ending, history.Span{From: min(link.End.From, r.End.From), To: r.End.To}
		}
	}
	ch.completeCall(history.Unknown)
	ch.confirm(ch.lastConfirmTag, true, history.Unknown)
	ch.setOutcome(ch.uncommitted, history.Refused)
	for len(ch.consumers) > 0 {
		ch.endConsumer(ch.consumers[0].tag, ending, r.End)
	}
	ch.connection.channel = nil
}
