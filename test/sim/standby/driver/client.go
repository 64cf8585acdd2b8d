package driver

import (
	"net"
	"strconv"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
)

// client is an AMQP connection to one side.
type client struct {
	connection
	session *remote.Session
}

// connect connects to either side, and calls the methods.
func (w *workload) connect(step ops.Step, methods ...wire.Method) (c *client, ok bool) {
	c = &client{}
	c.connection, ok = w.connectToEither(step, func(side int) (_ net.Conn, err error) {
		c.session, err = remote.Connect(w.Clusters[side], step.Node, vhost, methods...)
		return c.session, err
	})
	return c, ok
}

// send publishes one message with the queue and the properties of a step.
func (c *client) send(step ops.Step) *model.Message {
	m := c.newMessage(step)
	exchange, properties := "", basic.Properties{
		Present:   basic.HasMessageID | basic.HasPriority | basic.HasHeaders,
		MessageID: strconv.Itoa(m.ID),
		Priority:  uint8(m.Priority),
		Headers:   mq.Table{{Key: keyHeader, Value: m.Key}},
	}
	switch m.Queue {
	case ops.Delayed:
		exchange, properties.Headers = delayedExchange, mq.Table{{Key: "x-delay", Value: int64(step.DueMs)}}
	case ops.Expiring:
		properties.Present |= basic.HasExpiration
		properties.Expiration = strconv.Itoa(step.DueMs)
	}
	c.session.Publish(exchange, m.Queue, properties, bodyOf(m))
	return m
}

// publish executes a Publish step. With a gap, it awaits each confirm before it sends the next message.
func (w *workload) publish(step ops.Step) {
	if step.Queue == ops.Session {
		w.publishToSession(step)
		return
	}
	c, ok := w.connect(step, wire.ConfirmSelect{})
	if !ok {
		return
	}
	defer c.session.Close()
	unconfirmed := map[uint64]*model.Message{}
	for tag := 1; tag <= step.Count; tag++ {
		unconfirmed[uint64(tag)] = c.send(step)
		if step.GapMs == 0 && tag < step.Count {
			continue
		}
		err := remote.AwaitConfirms(c.session, unconfirmed, func(m *model.Message, stored bool) {
			if stored {
				c.confirm(&m.Action)
			}
		})
		if err != nil {
			return
		}
		time.Sleep(runner.Milliseconds(step.GapMs))
	}
}

func (w *workload) recreate(step ops.Step) {
	c, ok := w.connect(step)
	if !ok {
		return
	}
	defer c.session.Close()
	action := c.beginAction()
	w.record(func(h *model.History) { h.Recreations = append(h.Recreations, &action) })
	if c.session.Call(wire.QueueDelete{Queue: ops.Recreated}) != nil {
		return
	}
	time.Sleep(runner.Milliseconds(step.GapMs))
	if c.session.Call(w.declaration(ops.Recreated)) == nil {
		c.confirm(&action)
	}
}
