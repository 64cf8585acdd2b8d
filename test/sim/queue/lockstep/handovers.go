package lockstep

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// handover is a message that cannot be refused, and waits in the lines of its destinations.
type handover struct {
	message
	remaining int // the destinations that lack it
	arrived   func()
	orphaned  func() // called instead if all destinations are deleted first; may be nil
	dropped   func() // called instead if an operator drops it

	sourceDeletedAt history.Time // 0 unless it has outlived a queue that may be its source
}

// commit is an atomic transaction whose messages wait.
type commit struct {
	request *history.Request
	keys    []string
}

func (b *broker) bind(r *history.Request) {
	b.bindings = slices.DeleteFunc(b.bindings, func(name string) bool { return name == r.ToQueue })
	if r.Op == ops.Bind {
		b.bindings = append(b.bindings, r.ToQueue)
		b.endIf(b.hasUnroutableLetters) // they find the binding at an unknown time
	}
}

func (b *broker) route(exchange, key string) []*queue {
	return slices.DeleteFunc(b.sortedQueues(), func(q *queue) bool {
		if exchange == "" {
			return q.declaration.Queue != key
		}
		return !slices.Contains(b.bindings, q.declaration.Queue)
	})
}

func (b *broker) publishWithConfirm(m *history.Message) {
	if b.publish(m) != (m.Outcome == history.Done) {
		b.fail("message %d got the wrong one of basic.ack and basic.nack", m.ID)
	}
}

// publish reports whether every destination accepts a message.
func (b *broker) publish(m *history.Message) (accepted bool) {
	if m.DelayMs > 0 {
		b.after(m.From+time.Duration(m.DelayMs)*time.Millisecond, 0, "delay", func() bool { return true }, func() {
			b.routeOnward(message{Message: m}, m.Exchange, m.Key, func(string) {})
		})
		return true
	}
	accepted = true
	for _, q := range b.routePublished(m) {
		q.askForShare(m)
		stored := len(q.line) == 0 && q.offer(&message{Message: m})
		b.endIf(m.From < q.lineMovesUntil && (stored || q.has("x-max-length-bytes"))) // it may take a spare place first
		accepted = accepted && stored
	}
	return accepted
}

// routePublished routes a client's message, and checks whether it was returned.
func (b *broker) routePublished(m *history.Message) []*queue {
	destinations := b.route(m.Exchange, m.Key)
	if m.Returned != (m.Mandatory && len(destinations) == 0) {
		b.fail("message %d has %d destinations, and returned=%v", m.ID, len(destinations), m.Returned)
	}
	return destinations
}

func (q *queue) neverFits(m *history.Message) bool {
	return q.args()["x-overflow"] == "reject-publish" && q.exceedsLimit(&message{Message: m})
}

// handOver puts a message into the lines of some queues, and calls arrived when all have it.
func handOver(m message, destinations []*queue, arrived func()) *handover {
	h := &handover{message: m, remaining: len(destinations), arrived: arrived, dropped: arrived}
	for _, q := range destinations {
		q.line = append(q.line, h)
	}
	if len(destinations) == 0 {
		arrived()
	}
	return h
}

// deleteWithLine deletes a queue. Its expired messages become dead letters, and its line ends.
func (q *queue) deleteWithLine() {
	for _, m := range q.ready() {
		if m.expired {
			q.deadLetter(m, "expired")
		}
	}
	delete(q.queues, q.declaration.Queue)
	for _, other := range q.queues {
		for _, h := range other.line {
			h.sourceDeletedAt = cmp.Or(h.sourceDeletedAt, q.current.From)
		}
	}
	for _, h := range q.line {
		h.remaining--
		switch {
		case h.remaining > 0:
		case h.orphaned != nil:
			h.orphaned()
		default:
			h.arrived()
		}
	}
}

// routeOnward hands a message over to the queues of an exchange. If they are all deleted first, only an at-least-once
// dead letter is routed again.
func (b *broker) routeOnward(m message, exchange, key string, ended func(removal string)) {
	h := handOver(m, b.route(exchange, key), func() { ended("dead_lettered") })
	h.dropped = func() { ended("purged") }
	h.orphaned = func() { ended("dead_letter_unroutable") }
	if m.atLeastOnce {
		h.orphaned = func() { b.routeOnward(m, exchange, key, ended) }
	}
}

// dropWaiting drops the messages that wait only for this queue.
func (q *queue) dropWaiting() {
	q.line = slices.DeleteFunc(q.line, func(h *handover) bool {
		if h.remaining == 1 {
			h.dropped()
		}
		return h.remaining == 1
	})
}

// admitFromLine gives a free place to the oldest waiting message, and reports whether it did.
func (q *queue) admitFromLine() bool {
	if len(q.line) == 0 {
		return false
	}
	h := q.line[0]
	entersAlone := q.neverFits(h.Message) && len(q.unheld()) == 0
	if entersAlone {
		q.enqueue(new(h.message))
	} else if !q.offer(new(h.message)) && q.args()["x-overflow"] == "reject-publish" {
		return false
	}
	q.endIf(q.mayKeepPlaces() || q.mayHaveLostTurn())
	q.earnShare()
	q.lineMovesUntil = q.current.To
	q.line, h.remaining, h.orphaned = q.line[1:], h.remaining-1, nil
	if h.remaining == 0 {
		h.arrived()
	}
	return true
}

// mayHaveLostTurn reports whether the line has messages of a deleted queue and of its successor, and has outlasted a
// leader. These sources may be in different groups, which then have no order.
func (q *queue) mayHaveLostTurn() bool {
	deletedAt := q.line[0].sourceDeletedAt
	isMixed := deletedAt != q.line[len(q.line)-1].sourceDeletedAt
	return isMixed && slices.ContainsFunc(q.history.LeaderChanges, func(at history.Time) bool { return deletedAt < at && at < q.current.To })
}

func (q *queue) deadLetter(m *message, reason string) {
	exchange, hasExchange := q.args().Text("x-dead-letter-exchange")
	key, _ := q.args().Text("x-dead-letter-routing-key")
	destinations, expired := q.route(exchange, key), 0
	if reason == "expired" {
		expired = 1
	}
	atLeastOnce := q.args()["x-dead-letter-strategy"] == "at-least-once"
	q.take(m)
	switch {
	case !hasExchange:
		q.removals[strings.Replace(reason, "maxlen", "max_length", 1)]++
	case len(destinations) > 0:
		q.expiredLetters += expired
		q.routeOnward(message{Message: m.Message, death: reason, atLeastOnce: atLeastOnce}, exchange, key, func(removal string) {
			q.expiredLetters -= expired
			q.removals[removal]++
		})
	case atLeastOnce:
		q.expiredLetters, q.hasUnroutableLetters = q.expiredLetters+expired, true
	default:
		q.removals["dead_letter_unroutable"]++
	}
}

// moveTo moves the ready messages for which a destination has places.
func (q *queue) moveTo(destination *queue) {
	for _, m := range q.ready() {
		q.endIf(m.expired) // it reaches the head during the move
		if destination != nil && destination.offer(&message{Message: m.Message}) {
			q.remove(m, "moved")
		}
	}
}

func (b *broker) commit(t *history.Transaction) {
	succeeds, isAtomic := true, len(t.Settled) > 0 && b.queues[t.Settled[0].Request.Queue].has("x-atomic-transactions")
	for _, m := range t.Messages {
		if !isAtomic {
			succeeds = b.publish(m) && succeeds
		} else if slices.ContainsFunc(b.route(m.Exchange, m.Key), func(q *queue) bool { return q.neverFits(m) }) {
			succeeds = false
		}
	}
	if succeeds == (t.Commit.Code == preconditionFailed) {
		b.fail("the commit has the error %q; want success: %v", t.Commit.Error, succeeds)
	}
	switch {
	case !succeeds:
	case isAtomic:
		b.commitAtomically(t)
	default:
		for _, d := range t.Settled {
			b.settle(d)
		}
	}
}

func (b *broker) commitAtomically(t *history.Transaction) {
	c, remaining := &commit{request: t.Commit}, len(t.Messages)+1
	b.commits = append(b.commits, c)
	arrived := func() {
		remaining--
		if remaining > 0 {
			return
		}
		b.commits = slices.DeleteFunc(b.commits, func(x *commit) bool { return x == c })
		if t.Commit.To > b.current.To {
			b.fail("the commit at %v still waits, although its messages have places", t.Commit.From)
		}
	}
	for _, d := range t.Settled {
		b.settle(d)
		c.keys = append(c.keys, b.history.Messages[d.Message].Groups)
	}
	for _, m := range t.Messages {
		handOver(message{Message: m}, b.routePublished(m), arrived)
	}
	arrived()
}

// mayAwaitCommit reports whether all keys may wait for a commit, because it has outlasted a leader.
func (b *broker) mayAwaitCommit() bool {
	return slices.ContainsFunc(b.commits, func(c *commit) bool {
		return slices.ContainsFunc(b.history.LeaderChanges, func(at history.Time) bool { return c.request.From < at && at < b.current.To })
	})
}
