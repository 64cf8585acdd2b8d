package driver

import (
	"warren/amqp/wire"
	"warren/mq/basic"
	"warren/test/sim/queue/history"
)

// requester is a consumer of direct replies, and the routing key that reaches it.
type requester struct {
	consumer *history.Consumer
	address  string
}

// requestReplyAddress discovers the address of the channel's direct reply consumer. It publishes an
// unroutable message, which the broker returns with its reply-to property rewritten.
func (ch *channel) requestReplyAddress(queue string) {
	ch.driver.mu.Lock()
	defer ch.driver.mu.Unlock()
	if ch.record.Ending != history.Open || ch.record.Transactional {
		return
	}
	ch.lastConfirmTag++
	frames := wire.AppendMethod(nil, ch.number, wire.BasicPublish{RoutingKey: []byte("nowhere"), Mandatory: true})
	properties := basic.Append(nil, basic.Properties{Present: basic.HasReplyTo, ReplyTo: queue})
	ch.write(wire.AppendHeader(frames, ch.number, classBasic, 0, properties))
}

// setReplyAddress makes the channel's consumer the destination of all further replies.
func (ch *channel) setReplyAddress(queue, address string) {
	for _, c := range ch.consumers {
		if c.record.Start.Queue == queue {
			ch.driver.requester = requester{c.record, address}
		}
	}
}
