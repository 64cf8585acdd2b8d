package driver

import (
	"maps"
	"slices"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// perform executes a step that requires an open channel.
func (ch *channel) perform(s ops.Step) {
	switch s.Op {
	case ops.Publish:
		ch.publish(s)
	case ops.Consume:
		ch.consume(s)
		if s.Queue == ops.ReplyQueue {
			ch.requestReplyAddress(s.Queue)
		}
	case ops.Get:
		ch.get(s)
	case ops.Qos:
		ch.setPrefetch(s)
	default:
		ch.call(s, methodFor(ch.driver.withBrokerNames(s)), nil)
	}
}

// performIfOpen executes a step that is skipped if the client has no open channel, because it would have no
// effect on a new one.
func (ch *channel) performIfOpen(s ops.Step) {
	switch s.Op {
	case ops.Cancel:
		ch.cancel(s)
	case ops.Detach, ops.Drain:
		ch.protocol.(*amqp10Protocol).controlLink(ch, s)
	case ops.Recover:
		ch.recoverUnsettled(s)
	case ops.Commit:
		ch.commit()
	case ops.Rollback:
		ch.rollback()
	case ops.CloseConnection:
		ch.connection.close()
	case ops.CloseChannel:
		ch.call(s, wire.ChannelClose{ReplyCode: 200}, func(r *history.Request) func() {
			ch.beginClose(r.From)
			return func() { ch.end(history.Closed, r.From) }
		})
	default:
		ch.driver.mu.Lock()
		defer ch.driver.mu.Unlock()
		switch s.Op {
		case ops.Settle:
			ch.settle(s.Count, s.Settlements[0])
		case ops.Crash:
			ch.connection.end(history.Crashed)
		case ops.StopReading:
			ch.stopReading(s)
		}
	}
}

// stopReading pauses the client's reads. It does nothing if the previous pause ended so recently that the
// client may not have caught up.
func (ch *channel) stopReading(s ops.Step) {
	if duration := time.Duration(s.Count) * time.Millisecond; time.Since(ch.resumeAt) > closeNoticeDelayMax {
		r := ch.driver.recordRequest(s, ch.record)
		r.To, r.Outcome, ch.resumeAt = r.From+duration, history.Done, time.Now().Add(duration)
	}
}

// methodFor returns the method of a step that changes the topology or purges a queue.
func methodFor(s ops.Step) wire.Method {
	args := toTable(s.Args)
	switch {
	case s.Op == ops.DeclareQueue:
		durable := !s.Transient && !s.Exclusive
		return wire.QueueDeclare{Queue: s.Queue, Durable: durable, Exclusive: s.Exclusive, AutoDelete: s.AutoDelete, Arguments: args}
	case s.Op == ops.InspectQueue:
		return wire.QueueDeclare{Queue: s.Queue, Passive: true}
	case s.Op == ops.DeleteQueue:
		return wire.QueueDelete{Queue: s.Queue, IfUnused: s.IfUnused, IfEmpty: s.IfEmpty}
	case s.Op == ops.Purge:
		return wire.QueuePurge{Queue: s.Queue}
	case s.Op == ops.DeclareExchange:
		return wire.ExchangeDeclare{Exchange: s.Exchange, Type: s.Type, Durable: true, AutoDelete: s.AutoDelete, Arguments: args}
	case s.Op == ops.DeleteExchange:
		return wire.ExchangeDelete{Exchange: s.Exchange, IfUnused: s.IfUnused}
	case s.Op == ops.Bind && s.ToExchange != "":
		return wire.ExchangeBind{Source: s.Exchange, Destination: s.ToExchange, RoutingKey: s.Key, Arguments: args}
	case s.Op == ops.Bind:
		return wire.QueueBind{Exchange: s.Exchange, Queue: s.ToQueue, RoutingKey: s.Key, Arguments: args}
	case s.Op == ops.Unbind && s.ToExchange != "":
		return wire.ExchangeUnbind{Source: s.Exchange, Destination: s.ToExchange, RoutingKey: s.Key, Arguments: args}
	case s.Op == ops.Unbind:
		return wire.QueueUnbind{Exchange: s.Exchange, Queue: s.ToQueue, RoutingKey: s.Key, Arguments: args}
	}
	panic("driver: unknown step " + s.Op)
}

func toTable(args ops.Table) (t mq.Table) {
	for _, key := range slices.Sorted(maps.Keys(args)) {
		value := args[key]
		if n, ok := args.Int(key); ok {
			value = int64(n)
		}
		t = append(t, mq.Field{Key: key, Value: value})
	}
	return t
}
