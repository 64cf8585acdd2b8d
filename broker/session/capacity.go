package session

import (
	"context"
	"fmt"
	"iter"
	"time"

	"warren/broker/route"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// A message that reaches its queues through a handover cannot be refused there, because its publisher already has a
// response. This file checks such messages against the length limits beforehand. If a queue's leader does not respond,
// the message is accepted, and waits if necessary.

// unresponsivePause is how long a CapacityCheck skips a group whose leader has not responded.
const unresponsivePause = 10 * time.Second

// refusingQueues yields the queues of targets for which a handover waits while they are full.
func refusingQueues(v *meta.View, targets []route.Target) iter.Seq2[*meta.Queue, arguments.Rules] {
	return func(yield func(*meta.Queue, arguments.Rules) bool) {
		for i := range targets {
			if !targets[i].MayBeFull() {
				continue
			}
			for _, id := range targets[i].Queues {
				q := v.QueueByID(id)
				if q == nil {
					continue
				}
				rules := arguments.RulesOf(q)
				if rules.Refuse && !rules.DeadLetterRefused && !yield(q, rules) {
					return
				}
			}
		}
	}
}

func isOversized(r *arguments.Rules, bodyBytes int) bool {
	return r.MaxBytes >= 0 && int64(bodyBytes) > r.MaxBytes
}

// checkCanFit fails a transaction whose message would not fit into one of its queues even if that were empty.
func (c *atomicCommit) checkCanFit(ctx context.Context, targets []route.Target, bodyBytes int) error {
	h := c.session.home
	for q, rules := range refusingQueues(h.meta.View(), targets) {
		switch {
		case isOversized(&rules, bodyBytes):
			return neverFits(q, fmt.Sprintf("its body has %d bytes, and max-length-bytes is %d", bodyBytes, rules.MaxBytes))
		case rules.MaxLength != 0 || c.consumersChecked[q.ID]:
		case rules.GroupHeader != "":
			return neverFits(q, "max-length is 0, and the queue orders its messages by key")
		case h.Queues.LacksConsumers(ctx, q):
			return neverFits(q, "max-length is 0, and the queue has no consumer")
		case c.consumersChecked == nil:
			c.consumersChecked = map[mq.QueueID]bool{q.ID: true}
		default:
			c.consumersChecked[q.ID] = true
		}
	}
	return nil
}

func neverFits(q *meta.Queue, cause string) error {
	return mq.NotCommitted(fmt.Sprintf("a message cannot fit into queue '%s': %s", q.Name, cause))
}

// CapacityCheck checks the messages that a session stores now and publishes later. One goroutine at a time may use it.
type CapacityCheck struct {
	session   *Session
	skipUntil map[mq.GroupID]time.Time // see unresponsivePause
}

// NewCapacityCheck returns a check that routes messages as the session does.
func (s *Session) NewCapacityCheck() *CapacityCheck { return &CapacityCheck{session: s} }

// Refuses reports whether one of a message's queues is full, or too small for it.
func (c *CapacityCheck) Refuses(ctx context.Context, p *mq.Publish) bool {
	unchanged := *p
	var routed routing
	err := c.session.routeLocally(p, &routed)
	*p = unchanged
	if err != nil {
		return false // it has no queues now, and is routed again when it is published
	}
	v, bodyBytes := c.session.home.meta.View(), len(p.Content.Body())
	for q, rules := range refusingQueues(v, routed.Targets) {
		if isOversized(&rules, bodyBytes) || rules.Limited() && c.isFull(ctx, q, bodyBytes) {
			return true
		}
	}
	return false
}

func (c *CapacityCheck) isFull(ctx context.Context, q *meta.Queue, bodyBytes int) bool {
	if time.Now().Before(c.skipUntil[q.Group]) {
		return false
	}
	c.session.Flush() // the client's earlier messages count
	h := c.session.home
	full, err := h.Queues.IsFull(ctx, q, bodyBytes)
	if err != nil && !h.meta.View().IsDeleted(q.ID) {
		if c.skipUntil == nil {
			c.skipUntil = map[mq.GroupID]time.Time{}
		}
		c.skipUntil[q.Group] = time.Now().Add(unresponsivePause)
	}
	return err == nil && full
}
