package driver

import (
	"errors"
	"fmt"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// amqpProtocol implements protocol for an AMQP 0-9-1 connection.
type amqpProtocol struct {
	*connection
	reader *wire.Reader
}

func (c *amqpProtocol) handshake(user, password string) error {
	c.write([]byte(wire.ProtocolHeader))
	for {
		f, err := c.reader.Next()
		if err != nil {
			return err
		}
		m, err := wire.ParseMethod(f.Payload)
		switch m := m.(type) {
		case *wire.ConnectionStart:
			capabilities := mq.Table{{Key: "consumer_cancel_notify", Value: true}, {Key: "authentication_failure_close", Value: true}}
			if c.client != nil && c.client.HearsBlocks {
				capabilities = append(capabilities, mq.Field{Key: "connection.blocked", Value: true})
			}
			properties := mq.Table{{Key: "capabilities", Value: capabilities}}
			if c.client != nil && c.client.connectionName != "" {
				properties = append(properties, mq.Field{Key: "connection_name", Value: c.client.connectionName})
			}
			c.send(0, wire.ConnectionStartOk{
				ClientProperties: properties,
				Mechanism:        "PLAIN", Response: "\x00" + user + "\x00" + password, Locale: "en_US",
			})
		case *wire.ConnectionTune:
			c.send(0, wire.ConnectionTuneOk{ChannelMax: m.ChannelMax, FrameMax: frameMax})
			c.send(0, wire.ConnectionOpen{VirtualHost: c.driver.name})
		case *wire.ConnectionOpenOk:
			return nil
		case *wire.ConnectionClose:
			if m.ReplyCode == mq.AccessRefused || m.ReplyCode == mq.NotAllowed {
				return fmt.Errorf("%w: %s", errRefused, m.ReplyText)
			}
			return errors.New(m.ReplyText)
		default:
			return fmt.Errorf("unexpected %T in the handshake: %w", m, err)
		}
	}
}

func (c *amqpProtocol) readFrame() (handle func() error, err error) {
	f, err := c.reader.Next()
	return func() error { return c.handle(f) }, err
}

func (c *amqpProtocol) handle(f wire.Frame) error {
	if f.Channel != 0 {
		if ch := c.channel; ch != nil && ch.number == f.Channel {
			return ch.handle(f)
		}
		return nil
	}
	if f.Type != wire.FrameMethod {
		return nil
	}
	m, err := wire.ParseMethod(f.Payload)
	switch m := m.(type) {
	case *wire.ConnectionClose:
		c.record.Error = m.ReplyText
		c.send(0, wire.ConnectionCloseOk{})
		c.end(history.Lost)
	case *wire.ConnectionCloseOk:
		c.end(history.Closed)
	case *wire.ConnectionBlocked:
		c.recordBlock(m.Reason)
	case *wire.ConnectionUnblocked:
		c.endBlock()
	}
	return err
}

func (c *amqpProtocol) send(channel uint16, m wire.Method) {
	c.write(wire.AppendMethod(nil, channel, m))
}

func (c *amqpProtocol) appendMessage(frames []byte, m *history.Message) []byte {
	sent := *m
	sent.Key = c.driver.brokerName(m.Key)
	return appendPublish(frames, c.channel.number, &sent)
}

func (c *amqpProtocol) appendSettlements(frames []byte, deliveries []unsettledDelivery) []byte {
	for _, h := range deliveries {
		switch h.settlement {
		case ops.Ack:
			frames = wire.AppendAck(frames, c.channel.number, h.tag, false)
		case ops.Requeue:
			frames = wire.AppendNack(frames, c.channel.number, h.tag, false, true)
		default:
			frames = wire.AppendMethod(frames, c.channel.number, wire.BasicReject{DeliveryTag: h.tag, Requeue: h.settlement == ops.Fail})
		}
	}
	return frames
}
