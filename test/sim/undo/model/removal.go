package model

import (
	"slices"
	"time"

	"warren/test/sim/timeline"
	"warren/test/sim/undo/ops"
)

// expiryTime is how long after the end of its retention an entry is certainly erased.
const expiryTime = 2 * time.Second

// removal is a command, or a deletion by the broker, that may have taken messages from a queue.
type removal struct {
	timeline.Span
	op          ops.Op
	queue       string // empty for all
	kind        string // of its entry
	isPermanent bool
	isDone      bool
	// takesAll is set if it has certainly taken all that the queue had at its start.
	takesAll bool
	// dropsLater is set for a limit that may also have done its ordinary work, which keeps nothing.
	dropsLater bool
	// mayBeEvicted is set if its entry may have exceeded the queue's limit. If evictedBy is not 0, the entry was gone by then.
	mayBeEvicted bool
	evictedBy    time.Duration
}

var kinds = map[ops.Op]string{
	ops.Purge:          "purge",
	ops.DeleteMessages: "deleted_messages",
	ops.Limit:          "policy",
	ops.Take:           "get",
	ops.TTL:            "former_ttl",
	ops.DeleteQueue:    "deleted_queue",
	ops.DeleteExchange: "deleted_exchange",
	ops.DeleteVHost:    DeletedVHost,
}

func (r *removal) covers(queue string) bool { return r.queue == "" || r.queue == queue }

func (r *removal) isDeletion() bool {
	return r.op == ops.DeleteQueue || r.op == ops.DeleteExchange || r.op == ops.DeleteVHost
}

// mayHaveCaused reports whether an entry can be that of the removal. A limit's policy has the name of its queue.
func (c *checker) mayHaveCaused(r *removal, e *Entry) bool {
	return e.Kind == r.kind && r.covers(e.Name) && (r.recurs() || c.removalTime(e).Overlaps(span(r.From, r.To+latency)))
}

// removalTime returns when the removal of an entry can have been dated.
func (c *checker) removalTime(e *Entry) timeline.Span {
	return span(e.At-c.timestampError(), e.At+c.timestampError())
}

func (c *checker) listRemovals() {
	for _, command := range c.Commands {
		if kinds[command.Step.Op] != "" {
			c.removals = append(c.removals, c.removalOf(command))
		}
	}

	// Only its entry tells when the broker has deleted a queue. If that is missing, the messages count as lost.
	for _, e := range c.Entries {
		if e.Kind == expiredQueue || e.Kind == autoDeletedQueue {
			at := c.removalTime(e)
			during := span(c.beforeFaults(at.From)-latency/10, c.afterFaults(at.To)+latency/10)
			c.removals = append(c.removals, &removal{Span: during, op: ops.DeleteQueue, queue: e.Name, kind: e.Kind, takesAll: true})
		}
	}

	for _, r := range c.removals {
		if r.op == ops.Limit {
			c.completeLimit(r)
		}
	}
	c.listGivenUp()

	for _, queue := range c.Program.Queues {
		c.markEvictions(queue)
	}
}

// beforeFaults returns t, or the start of the faults that may have delayed something until t.
func (c *checker) beforeFaults(t time.Duration) time.Duration {
	earliest := t
	for _, f := range c.Faults {
		if f.From <= t && c.afterFaults(f.From) >= t {
			earliest = min(earliest, f.From-latency)
		}
	}
	return earliest
}

func (c *checker) removalOf(command *Command) *removal {
	s := command.Step
	r := &removal{Span: command.Span, op: s.Op, queue: s.Queue, kind: kinds[s.Op], isPermanent: s.Permanent, isDone: command.Outcome == Done}

	switch {
	case r.isDeletion():
		r.takesAll = r.isDone
		r.To = c.afterFaults(r.To) // a node with old metadata still uses the queue
	case s.Op == ops.Limit:
		hasActed := command.Effective.To-command.Effective.From >= latency && !c.hasFault(r.Span)
		r.takesAll = r.isDone && s.Count == 0 && hasActed && !c.mayHoldMessages(command)
		r.To = c.afterFaults(r.To)
	case r.recurs():
	default:
		r.takesAll = r.isDone && !c.mayHoldMessages(command)
	}
	return r
}

// mayHoldMessages reports whether a consumer or another operator may have had messages of a command's queue.
func (c *checker) mayHoldMessages(command *Command) bool {
	isMove := func(other *Command) bool {
		takes := other.Step.Op == ops.MoveMessages || other.Step.Op == ops.DeleteMessages
		return takes && other != command && other.Step.Queue == command.Step.Queue && other.Overlaps(command.Span)
	}
	return c.hasConsumer(command.Step.Queue, command.Span) || slices.ContainsFunc(c.Commands, isMove)
}

func (c *checker) hasConsumer(queue string, during timeline.Span) bool {
	return slices.ContainsFunc(c.Consumers, func(consumer *Consumer) bool {
		return consumer.Queue == queue && during.Overlaps(span(consumer.From, c.afterFaults(consumer.To)+latency/10))
	})
}

// completeLimit needs the deletions.
func (c *checker) completeLimit(r *removal) {
	for _, other := range c.removals {
		if other.op == ops.DeleteVHost && other.Overlaps(r.Span) { // the policy returns with its vhost
			r.To, r.takesAll = Never, false
		}
	}

	isPublished := func(m *Message) bool { return m.Queue == r.queue && m.Overlaps(r.Span) }
	maySend := func(command *Command) bool {
		switch command.Step.Op {
		case ops.Undo, ops.Replay, ops.MoveMessages:
			return r.Overlaps(c.arrivalOf(command))
		}
		return false
	}
	r.dropsLater = c.hasConsumer(r.queue, r.Span) || slices.ContainsFunc(c.Messages, isPublished) || slices.ContainsFunc(c.Commands, maySend)
}

// isDeleted reports whether a queue may have been deleted during a span.
func (c *checker) isDeleted(queue string, during timeline.Span) bool {
	return slices.ContainsFunc(c.removals, func(r *removal) bool { return r.isDeletion() && r.covers(queue) && r.Overlaps(during) })
}

// arrivalOf returns when the messages of an undo, a replay or a move arrive.
func (c *checker) arrivalOf(command *Command) timeline.Span {
	if command.Outcome != Done || command.Continues {
		return span(command.From, Never)
	}

	// An erasure ends the wait, but not the handovers that have begun.
	for _, other := range c.Commands {
		if erasesWidely(other) || other.Step.Op == ops.Erase || other.Step.Permanent {
			if other.Overlaps(command.Span) {
				return span(command.From, Never)
			}
		}
	}
	return command.Span
}

// erasesWidely reports whether a command can end any entry of the vhost. The older entries of a vhost need its own.
func erasesWidely(command *Command) bool {
	switch command.Step.Op {
	case ops.EmptyTrash, ops.Retain:
		return true
	case ops.Erase:
		return command.Entry.Kind == DeletedVHost
	}
	return command.Step.Op == ops.DeleteVHost && command.Step.Permanent
}

// mayErase reports whether what a removal has kept of a queue from a time on may have been erased.
func (c *checker) mayErase(r *removal, queue string, from time.Duration) bool {
	return !c.keepsLongRetentions() || slices.ContainsFunc(c.Commands, func(command *Command) bool {
		switch s := command.Step; {
		case c.afterFaults(command.To) < from:
			return false
		case erasesWidely(command):
			return true
		case s.Op == ops.Erase:
			return c.mayHaveCaused(r, command.Entry)
		default: // the older entries of a queue end with it
			return (s.Op == ops.DeleteQueue || s.Op == ops.DeleteExchange) && s.Permanent && s.Queue == queue && !r.isDeletion()
		}
	})
}

// isGoneBefore reports whether the messages of a removal had certainly left the entry of an undo when that began.
func (c *checker) isGoneBefore(r *removal, undo *Command) bool {
	if r.isPermanent && r.isDone && r.To < undo.From {
		return true
	}
	if r.evictedBy != 0 && r.evictedBy < undo.From {
		return true
	}

	return slices.ContainsFunc(c.Commands, func(earlier *Command) bool {
		if earlier.Outcome != Done || earlier.From < r.To || earlier.To >= undo.From {
			return false
		}

		switch earlier.Step.Op {
		case ops.Undo:
			return earlier.Entry == undo.Entry && !earlier.Continues
		case ops.Erase:
			return earlier.Entry == undo.Entry
		case ops.Retain:
			return c.hasExpired(undo.Entry, earlier)
		}
		return earlier.Step.Op == ops.EmptyTrash
	})
}

// hasExpired reports whether a shorter retention has certainly ended an older entry.
func (c *checker) hasExpired(e *Entry, retain *Command) bool {
	for _, undo := range c.commandsOf(ops.Undo) {
		if undo.Entry == e && undo.From <= retain.To { // it is spared while it is being undone
			return false
		}
	}

	retention := time.Duration(retain.Step.RetentionMs) * time.Millisecond
	hasLasted := retain.Effective.To-retain.Effective.From >= retention+expiryTime+c.Clocks.Overall().Late && !c.hasFault(retain.Span)
	return retention == 0 || hasLasted
}
