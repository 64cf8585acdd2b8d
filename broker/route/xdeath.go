package route

import (
	"fmt"
	"slices"
	"strings"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
	"warren/mq/schedule"
)

type rewrittenMessage struct {
	content  mq.Content
	exchange string   // the exchange that routes it
	keys     [][]byte // all of its routing keys
	deaths   format.Deaths
	flags    uint8
	ttlMs    int64 // per-message TTL; negative means none
}

// toMessage returns the message to enqueue, with the persistence and priority of the original.
func (b *rewrittenMessage) toMessage(priority uint8) Message {
	return Message{Flags: b.flags & (queue.Persistent | queue.ExplicitPriority | queue.TrustedDeathHeaders), Priority: priority, TTLMs: b.ttlMs, Content: b.content}
}

func buildDeadLetter(to *address.Address, flags uint8, c mq.Content, atMs int64) (rewrittenMessage, error) {
	letter, err := format.WithDeath(c, &format.Death{
		Queue: to.Queue, Reason: string(to.Why), AtMs: atMs, Exchange: to.Exchange, Key: to.Key, Rekey: to.Rekey,
		Trusted: flags&queue.TrustedDeathHeaders != 0,
	})
	if err != nil {
		return rewrittenMessage{}, fmt.Errorf("properties of a dead letter: %w", err)
	}
	return rewrittenMessage{content: letter.Content, exchange: to.Exchange, keys: letter.Keys, deaths: letter.Deaths, flags: flags | queue.TrustedDeathHeaders, ttlMs: -1}, nil
}

// buildDelayedMessage builds a scheduled message that is due, or that an operator sends early. Its TTL starts then.
func buildDelayedMessage(x *Handover, c mq.Content, nowMs int64) (rewrittenMessage, error) {
	m := rewrittenMessage{flags: x.Flags, ttlMs: format.TTL(c)}
	if x.IsDueInQueue() {
		m.content, m.keys = schedule.Delivered(c, min(queue.ScheduledTime(x.ExpiryMs), nowMs)), [][]byte{[]byte(x.Key)}
		return m, nil
	}

	if x.Flags&queue.Scheduled != 0 || x.ExpiryMs > nowMs {
		c = schedule.Delivered(c, min(x.ExpiryMs, nowMs))
	}

	var err error
	if m.content, m.keys, err = format.WithElapsedDelay(c); err != nil {
		return m, fmt.Errorf("properties of a delayed message: %w", err)
	}
	m.exchange = x.Queue
	return m, nil
}

// isCycle reports whether a message would return to a queue that dead-lettered it, with no rejection since.
// No client would ever end such a cycle.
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

// describeCycle returns the way of a message from a queue for which isCycle is true, back to that queue.
func describeCycle(deaths format.Deaths, queue string) string {
	const namesMax = 8

	names := []string{queue}
	for i := 0; deaths.Queue(i) != queue; i++ { // the latest death comes first
		if i == namesMax {
			names = append(names, "…")
			break
		}
		names = append(names, deaths.Queue(i))
	}
	slices.Reverse(names)
	return queue + " → " + strings.Join(names, " → ")
}

// EarlierFailures returns the failed deliveries of a dead letter in the queues that it came from. As in
// RabbitMQ, its x-delivery-count continues from there. The number is only a header, so the replicated counts,
// and with them the delivery limit, start at 0 in each queue.
func EarlierFailures(flags uint8, c mq.Content) uint32 {
	if flags&queue.TrustedDeathHeaders == 0 {
		return 0
	}
	return format.DeliveryCount(c)
}

// anyCountsAttempts reports whether one of the targets' queues shows delivery counts.
func anyCountsAttempts(v *meta.View, targets []Target) bool {
	for i := range targets {
		for _, id := range targets[i].Queues {
			if q := v.QueueByID(id); q != nil && !q.IsStream() && new(arguments.RulesOf(q)).CountsAttempts() {
				return true
			}
		}
	}
	return false
}
