package amqp

import (
	"context"

	"warren/amqp/wire"
	"warren/mq"
)

func (s *slot) queueDeclare(m *wire.QueueDeclare) error {
	return s.changeTopology(queueDeclareOp(m), func(r mq.Reply) {
		s.ch.lastDeclaredQueue = r.Queue
		if !m.NoWait {
			s.reply(&wire.QueueDeclareOk{Queue: r.Queue, MessageCount: r.Messages, ConsumerCount: r.Consumers})
		}
	})
}

func queueDeclareOp(m *wire.QueueDeclare) mq.QueueDeclare {
	return mq.QueueDeclare{
		Name:    stripNewlines(m.Queue),
		Passive: m.Passive, Durable: m.Durable, Exclusive: m.Exclusive, AutoDelete: m.AutoDelete,
		Args: m.Arguments,
	}
}

func (s *slot) queueBind(m *wire.QueueBind) error {
	name, key, err := s.resolveBindingNames(m.Queue, m.RoutingKey)
	if err != nil {
		return err
	}
	return s.changeTopology(queueBindOp(m, name, key), s.replyUnlessNoWait(m.NoWait, &wire.QueueBindOk{}))
}

func queueBindOp(m *wire.QueueBind, queue, key string) mq.QueueBind {
	return mq.QueueBind{Queue: queue, Exchange: stripNewlines(m.Exchange), RoutingKey: key, Args: m.Arguments}
}

func (s *slot) queueUnbind(m *wire.QueueUnbind) error {
	name, key, err := s.resolveBindingNames(m.Queue, m.RoutingKey)
	if err != nil {
		return err
	}
	return s.changeTopology(mq.QueueUnbind{Queue: name, Exchange: stripNewlines(m.Exchange), RoutingKey: key, Args: m.Arguments},
		s.replyUnlessNoWait(false, &wire.QueueUnbindOk{})) // queue.unbind has no no-wait field
}

// resolveBindingNames returns the queue name and routing key of a binding. An empty name refers to the last
// declared queue. If the key is also empty, it is that queue's name too (§1.7.2.3).
func (s *slot) resolveBindingNames(queue, key string) (string, string, error) {
	name, err := s.resolveQueueName(queue)
	if err == nil && stripNewlines(queue) == "" && key == "" {
		key = name
	}
	return name, key, err
}

func (s *slot) queuePurge(m *wire.QueuePurge) error {
	name, err := s.resolveQueueName(m.Queue)
	if err != nil {
		return err
	}
	return s.changeTopology(mq.QueuePurge{Name: name}, func(r mq.Reply) {
		if !m.NoWait {
			s.reply(&wire.QueuePurgeOk{MessageCount: r.Messages})
		}
	})
}

func (s *slot) queueDelete(m *wire.QueueDelete) error {
	name, err := s.resolveQueueName(m.Queue)
	if err != nil {
		return err
	}
	ch := s.ch
	return s.runAsync(func(ctx context.Context) error {
		s.conn.out.deferCancels(ch)
		defer s.conn.out.flushCancels(ch)
		r, err := s.conn.session.Change(ctx, mq.QueueDelete{Name: name, IfUnused: m.IfUnused, IfEmpty: m.IfEmpty})
		if err == nil && !m.NoWait {
			s.reply(&wire.QueueDeleteOk{MessageCount: r.Messages})
		}
		return err
	})
}
