package route

import (
	"fmt"

	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// republished is a message as it goes to its dead-letter exchange.
type republished struct {
	content  mq.Content
	exchange string   // it is published to this one
	keys     [][]byte // it is routed by all of these
	deaths   format.Deaths
	flags    uint8
	ttlMs    int64 // its own; negative means none
}

// outgoing returns the message to enqueue, with the persistence and priority of the original.
func (b *republished) outgoing(priority uint8) Message {
	return Message{Flags: b.flags & (queue.Persistent | queue.StatesPriority | queue.BroughtByBroker), Priority: priority, TTLMs: b.ttlMs, Content: b.content}
}

// republish makes the dead letter of a message.
func republish(to *address.Address, flags uint8, c mq.Content, atMs int64) (republished, error) {
	letter, err := format.WithDeath(c, &format.Death{
		Queue: to.Queue, Reason: string(to.Why), AtMs: atMs, Exchange: to.Exchange, Key: to.Key, Rekey: to.Rekey,
		Trusted: flags&queue.BroughtByBroker != 0,
	})
	if err != nil {
		return republished{}, fmt.Errorf("properties of a dead letter: %w", err)
	}
	return republished{content: letter.Content, exchange: to.Exchange, keys: letter.Keys, deaths: letter.Deaths, flags: flags | queue.BroughtByBroker, ttlMs: -1}, nil
}

// undelay makes the message that leaves a delayed exchange. Its time to live starts then.
func undelay(exchange string, flags uint8, c mq.Content) (republished, error) {
	content, keys, err := format.WithDelayOver(c)
	if err != nil {
		return republished{}, fmt.Errorf("properties of a delayed message: %w", err)
	}
	return republished{content: content, exchange: exchange, keys: keys, flags: flags, ttlMs: format.TTL(c)}, nil
}

// isCycle reports whether a message returns to a queue that it died in, without a rejection
// since: no client would ever end that cycle.
func isCycle(deaths format.Deaths, queue string) bool {
	for i := range deaths {
		if deaths.Reason(i) == string(address.Rejected) {
			return false
		}
		if deaths.Queue(i) == queue {
			return true
		}
	}
	return false
}
