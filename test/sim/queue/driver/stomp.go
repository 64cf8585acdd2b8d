package driver

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
	"warren/test/sim/remote"
)

// transactionHeader names the transaction that a transactional client always has open.
const transactionHeader = "transaction:tx"

// stompProtocol implements protocol for a STOMP connection. It sends the frames that correspond to the AMQP
// methods of its only channel, so that both protocols record the same events.
type stompProtocol struct {
	*connection
	version         string
	reader          *bufio.Reader
	receiptCount    int       // number of receipts requested so far
	pendingReceipts []receipt // in the order of their frames
	ackIDs          []string  // ack header of each delivery, indexed by delivery tag
}

// receipt is a RECEIPT that the client has requested.
type receipt struct {
	id        string
	sentAt    history.Time
	onArrival func()
	// errorMeansRefused is set if an ERROR response proves that the frame had no effect.
	errorMeansRefused bool
}

func (c *stompProtocol) handshake(user, password string) error {
	c.write(remote.AppendSTOMP(nil, "CONNECT", nil, "accept-version:"+c.version, "host:"+c.driver.name, "login:"+user, "passcode:"+password))
	f, err := remote.ReadSTOMP(c.reader)
	switch text := string(f.Body); {
	case err != nil || f.Command == "CONNECTED":
		return err
	case strings.Contains(text, "Access refused") || strings.Contains(text, "access denied"):
		return fmt.Errorf("%w: %s", errRefused, text)
	default:
		return errors.New(text)
	}
}

// requestReceipt returns the header that requests a receipt.
func (c *stompProtocol) requestReceipt(r receipt) string {
	c.receiptCount++
	r.id, r.sentAt = fmt.Sprint(c.receiptCount), c.driver.now()
	c.pendingReceipts = append(c.pendingReceipts, r)
	return "receipt:" + r.id
}

func (c *stompProtocol) send(_ uint16, m wire.Method) {
	ch := c.channel
	response := receipt{onArrival: func() { ch.completeCall(history.Done) }}
	switch m := m.(type) {
	case wire.ChannelOpen, wire.ConfirmSelect, wire.BasicQos: // these need no frame
		response.onArrival()
	case wire.TxSelect:
		c.write(remote.AppendSTOMP(nil, "BEGIN", nil, transactionHeader, c.requestReceipt(response)))
	case wire.TxCommit:
		c.write(remote.AppendSTOMP(remote.AppendSTOMP(nil, "COMMIT", nil, transactionHeader, c.requestReceipt(response)), "BEGIN", nil, transactionHeader))
	case wire.TxRollback:
		c.write(remote.AppendSTOMP(remote.AppendSTOMP(nil, "ABORT", nil, transactionHeader, c.requestReceipt(response)), "BEGIN", nil, transactionHeader))
	case wire.BasicConsume:
		c.subscribe(m.ConsumerTag, ch.pendingCall.request.Step)
	case wire.BasicCancel:
		c.write(remote.AppendSTOMP(nil, "UNSUBSCRIBE", nil, "id:"+m.ConsumerTag, c.requestReceipt(response)))
	case wire.ConnectionClose:
		c.write(remote.AppendSTOMP(nil, "DISCONNECT", nil, c.requestReceipt(receipt{onArrival: func() {
			if ch != nil { // a connection that only tests a login has no channel
				ch.confirm(ch.lastConfirmTag, true, history.Done)
			}
			c.end(history.Closed)
		}})))
	default:
		panic(fmt.Sprintf("driver: STOMP has no equivalent of %T", m))
	}
}

func (c *stompProtocol) subscribe(id string, s ops.Step) {
	ch, mode := c.channel, "client-individual"
	if s.NoAck {
		mode = "auto"
	} else if s.Cumulative {
		mode = "client"
	}
	priority, prioritized := s.Args.Int("x-priority")
	headers := []string{"id:" + id, "ack:" + mode, optionalHeader(ch.prefetch > 0, "prefetch-count", ch.prefetch), optionalHeader(prioritized, "x-priority", priority)}
	if s.SubscribesToExchange() {
		headers = append(headers, destinationHeader(s.Exchange, s.Key), "x-queue-name:"+s.Queue, "durable:true", "auto-delete:false", "exclusive:false")
		ch.pendingCall.impliedRequests = []*history.Request{
			c.driver.recordRequest(ops.Step{Op: ops.DeclareQueue, Queue: s.Queue}, ch.record),
			c.driver.recordRequest(ops.Step{Op: ops.Bind, Exchange: s.Exchange, Key: s.Key, ToQueue: s.Queue}, ch.record),
		}
	} else {
		headers = append(headers, destinationHeader("", s.Queue))
	}
	response := receipt{onArrival: func() { ch.completeCall(history.Done) }, errorMeansRefused: !s.SubscribesToExchange()}
	c.write(remote.AppendSTOMP(nil, "SUBSCRIBE", nil, append(headers, c.requestReceipt(response))...))
}

func (c *stompProtocol) appendMessage(frames []byte, m *history.Message) []byte {
	ch, headers := c.channel, sendHeaders(m)
	if tag := ch.lastConfirmTag; ch.record.Transactional {
		headers = append(headers, transactionHeader)
	} else if !m.NoReceipt {
		headers = append(headers, c.requestReceipt(receipt{onArrival: func() { ch.confirm(tag, false, history.Done) }}))
	}
	return remote.AppendSTOMP(frames, "SEND", messageBody(m), headers...)
}

// appendSettlements sends one frame for consecutive deliveries of a cumulative subscription that have the
// same settlement. Outside a transaction, about every second frame requests a receipt.
func (c *stompProtocol) appendSettlements(frames []byte, deliveries []unsettledDelivery) []byte {
	first := 0
	for i, h := range deliveries {
		if h.record.Request.Cumulative && i+1 < len(deliveries) && deliveries[i+1].record.Consumer == h.record.Consumer && deliveries[i+1].settlement == h.settlement {
			continue
		}
		covered, headers := slices.Clone(deliveries[first:i+1]), []string{c.ackIDs[h.tag]}
		first = i + 1
		if c.channel.record.Transactional {
			headers = append(headers, transactionHeader)
		} else if h.record.Message%2 == 0 {
			headers = append(headers, c.requestReceipt(receipt{onArrival: func() {
				for _, h := range covered {
					h.record.CommittedAt = c.driver.now()
				}
			}}))
		}
		if h.settlement == ops.Ack {
			frames = remote.AppendSTOMP(frames, "ACK", nil, headers...)
		} else {
			frames = remote.AppendSTOMP(frames, "NACK", nil, append(headers, optionalHeader(h.settlement == ops.Reject, "requeue", false))...)
		}
	}
	return frames
}

func (c *stompProtocol) readFrame() (handle func() error, err error) {
	f, err := remote.ReadSTOMP(c.reader)
	if errors.Is(err, remote.ErrNoNUL) {
		return func() error { return c.protocolError("%v", err) }, nil
	}
	return func() error { return c.handle(f) }, err
}

func (c *stompProtocol) handle(f remote.STOMPFrame) error {
	ch := c.channel
	switch {
	case f.Command == "MESSAGE" && ch != nil:
		id := "id:" + f.Headers["ack"]
		if c.version == "1.1" {
			id = "message-id:" + f.Headers["message-id"] + "\nsubscription:" + f.Headers["subscription"]
		}
		m := &wire.BasicDeliver{ConsumerTag: f.Headers["subscription"], DeliveryTag: uint64(len(c.ackIDs)), Redelivered: f.Headers["redelivered"] == "true"}
		c.ackIDs = append(c.ackIDs, id)
		return ch.handleMessage(&incomingMessage{method: m, properties: propertiesOf(f), body: f.Body})
	case f.Command == "RECEIPT", f.Headers["message"] == "No subscription found": // the second case is an UNSUBSCRIBE for a subscription that the broker has already cancelled
		if len(c.pendingReceipts) == 0 || c.pendingReceipts[0].id != f.Headers["receipt-id"] {
			return c.protocolError("receipt %q is out of order", f.Headers["receipt-id"])
		}
		r := c.pendingReceipts[0]
		c.pendingReceipts = c.pendingReceipts[1:]
		r.onArrival()
	case f.Headers["message"] == "Server cancelled subscription" && ch != nil:
		now := c.driver.now()
		ch.endConsumer(f.Headers["subscription"], history.Revoked, history.Span{From: now - closeNoticeDelayMax, To: now})
	default:
		return c.handleError(f)
	}
	return nil
}

// handleError handles the ERROR that ends a connection. An error that would close only an AMQP
// channel, or that replaces a basic.nack, counts as caused by the client.
func (c *stompProtocol) handleError(f remote.STOMPFrame) error {
	message, ch := f.Headers["message"], c.channel
	c.record.Error = message + ": " + strings.TrimSpace(string(f.Body))
	code := map[string]mq.Code{
		"access_refused": mq.AccessRefused, "not_found": mq.NotFound, "resource_locked": mq.ResourceLocked, "precondition_failed": mq.PreconditionFailed,
	}[message]
	switch {
	case message == "Message not confirmed": // the DISCONNECT timed out
		r := c.driver.recordRequest(ops.Step{Op: ops.CloseConnection}, nil)
		r.To, r.Error = r.From, history.NoResponse
	case message == "Message rejected":
	case f.Command != "ERROR" || message != strings.ToLower(message) || strings.Contains(c.record.Error, "unknown delivery tag"):
		return c.protocolError("%s for a valid frame: %s", f.Command, c.record.Error)
	case code == 0:
		return errors.New(c.record.Error)
	}
	// The broker may have stopped reading at any frame that has no receipt yet.
	from := c.driver.now() - closeNoticeDelayMax
	for _, r := range c.pendingReceipts {
		from = min(from, r.sentAt)
		if r.errorMeansRefused && code != 0 && r.id == f.Headers["receipt-id"] {
			ch.pendingCall.request.Code, ch.pendingCall.request.Error = int(code), c.record.Error
			ch.completeCall(history.Refused)
		}
	}
	c.record.End.From = min(c.record.End.From, from)
	c.end(history.Closed)
	return nil
}
