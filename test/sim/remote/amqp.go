// Package remote provides the minimal AMQP, STOMP and HTTP clients that drivers use to reach a simulated
// cluster.
package remote

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/cluster"
)

const (
	frameMax   = 8192
	classBasic = 60
	// ResponseWait is how long a client or an operator waits for a response.
	ResponseWait = 10 * time.Second
)

// Session is a connection with one channel. Only one goroutine may read from it.
type Session struct {
	net.Conn
	frames *wire.Reader
}

// Connect opens a session with the member at index node, and calls the given methods on channel 1.
func Connect(c *cluster.Cluster, node int, vhost string, methods ...wire.Method) (*Session, error) {
	ctx, cancel := context.WithTimeout(context.Background(), ResponseWait)
	defer cancel()
	conn, err := c.DialAMQP(ctx, c.Node(node))
	if err != nil {
		return nil, err
	}
	s := &Session{conn, wire.NewReader(conn, frameMax)}
	s.SetTimeout(ResponseWait)
	if err = s.handshake(vhost); err == nil {
		err = s.Call(append([]wire.Method{wire.ChannelOpen{}}, methods...)...)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// SetTimeout sets the connection's deadline to d from now.
func (s *Session) SetTimeout(d time.Duration) { _ = s.SetDeadline(time.Now().Add(d)) }

// WriteFrames writes frames. It never blocks, and the next read reports a failure.
func (s *Session) WriteFrames(frames []byte) { _, _ = s.Write(frames) }

// Send writes a method frame.
func (s *Session) Send(channel uint16, m wire.Method) {
	s.WriteFrames(wire.AppendMethod(nil, channel, m))
}

func (s *Session) handshake(vhost string) error {
	s.WriteFrames([]byte(wire.ProtocolHeader))
	for {
		m, err := s.Next()
		switch m := m.(type) {
		case nil:
			return err
		case *wire.ConnectionStart:
			properties := mq.Table{{Key: "capabilities", Value: mq.Table{{Key: "consumer_cancel_notify", Value: true}}}}
			s.Send(0, wire.ConnectionStartOk{ClientProperties: properties, Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US"})
		case *wire.ConnectionTune:
			s.Send(0, wire.ConnectionTuneOk{ChannelMax: m.ChannelMax, FrameMax: frameMax})
			s.Send(0, wire.ConnectionOpen{VirtualHost: vhost})
		case *wire.ConnectionOpenOk:
			return nil
		}
	}
}

// Call sends each method, and waits for its response.
func (s *Session) Call(methods ...wire.Method) error {
	for _, m := range methods {
		s.Send(1, m)
		if _, err := s.Next(); err != nil {
			return fmt.Errorf("%s: %w", wire.MethodName(m.ID()), err)
		}
	}
	return nil
}

var errClosed = errors.New("closed")

// Next returns the next method. It returns an error instead if the method ends the connection, the channel or
// the consumer.
func (s *Session) Next() (wire.Method, error) {
	f, err := s.frames.Next()
	if err != nil {
		return nil, err
	}
	m, err := wire.ParseMethod(f.Payload)
	switch m := m.(type) {
	case *wire.ConnectionClose:
		return nil, fmt.Errorf("%w: %s", errClosed, m.ReplyText)
	case *wire.ChannelClose:
		return nil, fmt.Errorf("%w: %s", errClosed, m.ReplyText)
	case *wire.ConnectionCloseOk, *wire.BasicCancel:
		return nil, errClosed
	}
	return m, err
}

// ReadContent reads the properties and the body that follow a basic.deliver.
func (s *Session) ReadContent() (p basic.Properties, body []byte, err error) {
	f, err := s.frames.Next()
	if err != nil {
		return p, nil, err
	}
	_, size, properties, err := wire.ParseHeader(f.Payload)
	if err == nil {
		p, err = basic.Parse(append([]byte(nil), properties...))
	}
	for err == nil && uint64(len(body)) < size {
		f, err = s.frames.Next()
		body = append(body, f.Payload...)
	}
	return p, body, err
}

// Publish writes a message.
func (s *Session) Publish(exchange, key string, p basic.Properties, body []byte) {
	frames := wire.AppendMethod(nil, 1, wire.BasicPublish{Exchange: []byte(exchange), RoutingKey: []byte(key)})
	frames = wire.AppendHeader(frames, 1, classBasic, uint64(len(body)), basic.Append(nil, p))
	s.WriteFrames(wire.AppendBody(frames, 1, body, frameMax))
}

// AwaitConfirms reads confirms until unconfirmed, which is keyed by delivery tag, is empty. It removes each
// confirmed message and calls outcome for it.
func AwaitConfirms[M any](s *Session, unconfirmed map[uint64]M, outcome func(m M, stored bool)) error {
	for len(unconfirmed) > 0 {
		s.SetTimeout(ResponseWait)
		method, err := s.Next()
		if err != nil {
			return err
		}
		ack, stored := method.(*wire.BasicAck)
		if nack, ok := method.(*wire.BasicNack); ok {
			ack = &wire.BasicAck{DeliveryTag: nack.DeliveryTag, Multiple: nack.Multiple}
		}
		for tag, m := range unconfirmed {
			if ack != nil && (tag == ack.DeliveryTag || ack.Multiple && tag < ack.DeliveryTag) {
				delete(unconfirmed, tag)
				outcome(m, stored)
			}
		}
	}
	return nil
}

// CallOnce opens a connection, calls the methods, and closes it.
func CallOnce(c *cluster.Cluster, node int, vhost string, methods ...wire.Method) error {
	s, err := Connect(c, node, vhost, methods...)
	if err != nil {
		return err
	}
	return s.Close()
}
