package envelope

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
)

const classBasic = 60

// amqpConn is an AMQP connection without goroutines or buffers of its own, so the caller decides when the
// socket is read.
type amqpConn struct {
	lastDeclared string // the name in the latest queue.declare-ok
	io.Writer
	frames    *wire.Reader
	onBlocked func(blocked bool, reason string) // for connection.blocked and connection.unblocked
}

// openAMQP runs the handshake, and opens channel 1.
func openAMQP(socket io.ReadWriter, vhost string) (*amqpConn, error) {
	c := &amqpConn{Writer: socket, frames: wire.NewReader(socket, 0), onBlocked: func(bool, string) {}}
	if _, err := io.WriteString(c, wire.ProtocolHeader); err != nil {
		return nil, err
	}
	if _, err := c.nextMethod(); err != nil {
		return nil, err
	}
	capabilities := mq.Table{{Key: "connection.blocked", Value: true}, {Key: "consumer_cancel_notify", Value: true}}
	login := &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US", ClientProperties: mq.Table{{Key: "capabilities", Value: capabilities}}}
	if err := c.call(0, login); err != nil {
		return nil, err
	}
	if _, err := c.Write(wire.AppendMethod(nil, 0, &wire.ConnectionTuneOk{ChannelMax: 2047, FrameMax: wire.FrameMaxDefault})); err != nil {
		return nil, err
	}
	if err := c.call(0, &wire.ConnectionOpen{VirtualHost: vhost}); err != nil {
		return nil, err
	}
	return c, c.call(1, &wire.ChannelOpen{})
}

// call sends requests together, so that declarations can share a commit, and waits for their responses.
func (c *amqpConn) call(channel uint16, requests ...wire.Method) error {
	var frames []byte
	for _, m := range requests {
		frames = wire.AppendMethod(frames, channel, m)
	}
	if _, err := c.Write(frames); err != nil {
		return err
	}

	for _, m := range requests {
		response, err := c.nextMethod()
		if err != nil {
			return fmt.Errorf("%s: %w", wire.MethodName(m.ID()), err)
		}
		if ok, declared := response.(*wire.QueueDeclareOk); declared {
			c.lastDeclared = ok.Queue
		}
	}
	return nil
}

// nextMethod returns the next method, and skips content.
func (c *amqpConn) nextMethod() (wire.Method, error) {
	for {
		f, err := c.frames.Next()
		if err != nil {
			return nil, err
		}
		if m, err := c.parseMethodFrame(f); m != nil || err != nil {
			return m, err
		}
	}
}

var errChannelClosed = errors.New("the node closed the channel")

// parseMethodFrame decodes a method frame. It returns nil for a frame that needs no further handling, and an error if
// the node closes the channel or the connection.
func (c *amqpConn) parseMethodFrame(f wire.Frame) (wire.Method, error) {
	if f.Type != wire.FrameMethod {
		return nil, nil
	}
	m, err := wire.ParseMethod(f.Payload)
	switch m := m.(type) {
	case *wire.ConnectionClose:
		return nil, fmt.Errorf("the node closed the connection: %s", m.ReplyText)
	case *wire.ChannelClose:
		return nil, fmt.Errorf("%w: %s", errChannelClosed, m.ReplyText)
	case *wire.ConnectionBlocked:
		c.onBlocked(true, m.Reason)
		return nil, nil
	case *wire.ConnectionUnblocked:
		c.onBlocked(false, "")
		return nil, nil
	}
	return m, err
}

func appendPublishHead(dst []byte, exchange, key string, size int, p basic.Properties) []byte {
	dst = wire.AppendMethod(dst, 1, &wire.BasicPublish{Exchange: []byte(exchange), RoutingKey: []byte(key)})
	return wire.AppendHeader(dst, 1, classBasic, uint64(size), basic.Append(nil, p))
}

type amqpSender struct {
	*amqpConn
	messageCodec
	publishHeads   [highPriority + 1][]byte
	commitSequence atomic.Int64
}

// newAMQPEncoder returns a sender without a connection.
func newAMQPEncoder(m messageCodec, exchange string) *amqpSender {
	s := &amqpSender{messageCodec: m}
	for priority := range s.publishHeads {
		s.publishHeads[priority] = appendPublishHead(nil, exchange, "", m.load.Size, m.properties(uint8(priority)))
	}
	return s
}

func newAMQPSender(socket io.ReadWriter, m messageCodec) (sender, error) {
	c, err := openAMQP(socket, m.load.sourceVHost())
	if err != nil {
		return nil, err
	}
	s := newAMQPEncoder(m, m.load.entryExchange())
	s.amqpConn = c
	switch m.load.PublishMode {
	case publishConfirms:
		err = c.call(1, &wire.ConfirmSelect{})
	case publishTx:
		err = c.call(1, &wire.TxSelect{})
	}
	for channel := 2; err == nil && channel <= m.load.Channels; channel++ {
		err = c.call(uint16(channel), &wire.ChannelOpen{})
	}
	return s, err
}

func (s *amqpSender) appendMessage(dst []byte, number, _ int) []byte {
	start, head := len(dst), s.publishHeads[s.priority(number)]
	dst = wire.AppendBody(append(dst, head...), 1, s.body, wire.FrameMaxDefault)
	s.writeNumber(dst[start:], len(head)+wire.FrameOverhead-1, number)
	setChannel(dst[start:], uint16(1+number%s.load.Channels))
	return dst
}

// setChannel changes the channel of encoded frames.
func setChannel(frames []byte, channel uint16) {
	for len(frames) > 0 {
		binary.BigEndian.PutUint16(frames[1:], channel)
		frames = frames[wire.FrameOverhead+binary.BigEndian.Uint32(frames[3:]):]
	}
}

func (s *amqpSender) appendCommit(dst []byte, sequence int) []byte {
	s.commitSequence.Store(int64(sequence))
	if s.load.PublishMode == publishTx {
		return wire.AppendMethod(dst, 1, &wire.TxCommit{})
	}
	for channel := range uint16(s.load.Channels) {
		dst = wire.AppendMethod(dst, 1+channel, &wire.ChannelClose{ReplyCode: 200})
	}
	return dst
}

func (s *amqpSender) nextReceipt() (receipt, error) {
	m, err := s.nextMethod()
	switch m := m.(type) {
	case nil:
		return receipt{}, err
	case *wire.BasicAck:
		return receipt{sequence: int(m.DeliveryTag), cumulative: m.Multiple}, nil
	case *wire.BasicNack:
		return receipt{sequence: int(m.DeliveryTag), cumulative: m.Multiple, refused: true}, nil
	case *wire.TxCommitOk, *wire.ChannelCloseOk:
		for closed := 1; err == nil && closed < s.load.Channels; closed++ {
			_, err = s.nextMethod()
		}
		return receipt{sequence: int(s.commitSequence.Load()), cumulative: true}, err
	}
	return receipt{}, fmt.Errorf("unexpected %s", wire.MethodName(m.ID()))
}

// amqpReceiver has a channel for each subscription.
type amqpReceiver struct {
	*amqpConn
	messageCodec
	*consumer
	declared map[int]string // the names of the connection's exclusive queues
}

func newAMQPReceiver(socket io.ReadWriter, c *consumer) (receiver, error) {
	conn, err := openAMQP(socket, "/")
	declared := map[int]string{}
	for i := 0; err == nil && i < len(c.subscriptions); i++ {
		var requests []wire.Method
		if i > 0 {
			requests = append(requests, &wire.ChannelOpen{})
		}
		queue := c.subscriptions[i].queue
		declares := c.run.load.Kind == exclusive && queue != deadLetterQueue && declared[queue] == ""
		if declares {
			requests = append(requests, c.run.load.declarations(queue)...)
		}
		err = conn.call(uint16(i+1), append(requests, &wire.BasicQos{PrefetchCount: uint16(c.prefetch)})...)
		if declares {
			declared[queue] = conn.lastDeclared
			c.run.exclusiveNames.Store(queueName(queue), conn.lastDeclared)
		}
		c.run.recordProgress()
	}
	r := &amqpReceiver{conn, c.run.messages, c, declared}
	if c.polls {
		return newPollingReceiver(r), err
	}
	return r, err
}

func (r *amqpReceiver) queueOf(index int) string {
	s := r.subscriptions[index]
	return cmp.Or(r.declared[s.queue], s.queueName())
}

func (r *amqpReceiver) appendSubscribe(dst []byte, index int) []byte {
	m := &wire.BasicConsume{Queue: r.queueOf(index), ConsumerTag: "c", NoAck: r.acks == ackAuto}
	if r.load.Kind == stream {
		m.Arguments = mq.Table{{Key: "x-stream-offset", Value: "first"}}
	}
	return wire.AppendMethod(dst, uint16(index+1), m)
}

func (r *amqpReceiver) nextDelivery() (delivery, error) {
	for {
		f, err := r.frames.Next()
		if err != nil {
			return delivery{}, err
		}
		m, err := r.parseMethodFrame(f)
		switch m := m.(type) {
		case *wire.BasicConsumeOk:
			r.onSubscribed()
		case *wire.BasicCancel:
			err = r.onCancelled(int(f.Channel) - 1)
		case *wire.BasicDeliver:
			d := delivery{subscription: int(f.Channel) - 1, tag: m.DeliveryTag}
			if r.subscriptions[d.subscription].queue == deadLetterQueue {
				d.origin, _ = strconv.Atoi(string(m.RoutingKey))
			}
			d.number, err = r.readContent()
			return d, err
		}
		if err != nil {
			return delivery{}, err
		}
	}
}

// readContent checks the content frames of a delivery, and returns the message number. It relies on Warren
// not interleaving these frames with others.
func (r *amqpReceiver) readContent() (number int, err error) {
	f, err := r.frames.Next()
	if err != nil {
		return 0, err
	}
	_, size, properties, err := wire.ParseHeader(f.Payload)
	if err == nil {
		number, err = r.parseNumber(properties)
	}
	if err == nil {
		err = r.checkSize(number, int(size))
	}
	for offset := 0; err == nil && offset < int(size); offset += len(f.Payload) {
		if f, err = r.frames.Next(); err == nil {
			err = r.checkBody(number, offset, f.Payload)
		}
	}
	return number, err
}

func (r *amqpReceiver) appendAck(dst []byte, d delivery) []byte {
	if r.acks == ackReject {
		return wire.AppendNack(dst, uint16(d.subscription+1), d.tag, false, false)
	}
	return wire.AppendAck(dst, uint16(d.subscription+1), d.tag, r.acks == ackMultiple)
}
