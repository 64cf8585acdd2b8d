package amqp

import (
	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
)

// replyQueue is the pseudo-queue for direct replies to a channel (RabbitMQ, "Direct Reply-To").
const replyQueue = "amq.rabbitmq.reply-to"

// consumeReplies makes k the channel's consumer of direct replies.
func (s *slot) consumeReplies(m *wire.BasicConsume, k *consumer) error {
	switch {
	case !m.NoAck:
		return mq.Errorf(mq.PreconditionFailed, "reply consumer cannot acknowledge")
	case s.ch.replyConsumer != nil:
		return mq.Errorf(mq.PreconditionFailed, "reply consumer already set")
	}
	id, name, err := s.ch.ConsumeReplies(k.tag, k)
	if err != nil {
		return err
	}
	s.ch.replyConsumer, s.ch.replyTo = k, name
	var consumeOk wire.Method
	if !m.NoWait {
		consumeOk = &wire.BasicConsumeOk{ConsumerTag: k.tag}
	}
	s.conn.out.startConsumer(k, id, consumeOk)
	return nil
}

// withReplyTo replaces a reply-to property that names replyQueue with the channel's reply address. Other
// properties are unchanged. It returns an error if the channel has no reply consumer.
func (s *slot) withReplyTo(properties []byte) (_ []byte, fault *mq.Error) {
	if string(basic.Peek(properties, basic.HasReplyTo)) != replyQueue {
		return properties, nil
	}
	if s.ch.replyConsumer == nil {
		return properties, mq.Errorf(mq.PreconditionFailed, "fast reply consumer does not exist")
	}
	return basic.WithReplyTo(properties, s.ch.replyTo), nil
}
