package model

import (
	"cmp"
	"slices"
	"time"

	"warren/test/sim/timeline"
	"warren/test/sim/undo/ops"
)

// instance is a message that a publish or a replay may have created, with all that can have happened to it.
type instance struct {
	family *family
	replay *Command // nil for the original
	stays  []*stay

	isCertain bool // it was created
	mayBeLost bool
	// mayBeDoubled is set for the one case in which an undo is at-least-once: its destination is deleted while the
	// leader of its source changes. The new leader cannot learn which messages had arrived.
	mayBeDoubled bool
	// mayBeSeparated is set if its neighbours may have taken another way.
	mayBeSeparated bool
	// passes are when it may have entered a queue as a new message.
	passes []timeline.Span
}

// stay is a period in which an instance may have been in a queue.
type stay struct {
	queue   string
	cause   any // identifies the stay, together with its queue
	arrival timeline.Span
	until   time.Duration
}

func (s *stay) span() timeline.Span { return span(s.arrival.From, s.until) }

func (c *checker) addPublished(f *family) {
	m := f.message
	if m.IsReturned {
		return
	}

	x := &instance{family: f, isCertain: m.To != Never, mayBeLost: c.isDeleted(m.Queue, m.Span)}
	for _, r := range c.removals {
		if r.covers(m.Queue) && r.Overlaps(span(m.First.From, m.To)) {
			x.mayBeSeparated = true
		}
	}

	f.instances = append(f.instances, x)
	c.enter(x, m.Queue, m, m.Span)
}

// addReplayed adds a copy for each acknowledgement that a replay may have found.
func (c *checker) addReplayed(f *family, replay *Command) {
	original := c.originals[f.message.ID]
	period := span(replay.Period.From-c.timestampError(), min(replay.Period.To, replay.To)+c.timestampError())
	arrival, into := c.arrivalOf(replay), cmp.Or(replay.Step.ToQueue, replay.Step.Queue)

	for _, source := range []*family{original, f} {
		var found []*Delivery
		for _, d := range source.deliveries {
			if d.Settlement == ops.Ack && d.Consumer.Queue == replay.Step.Queue && d.Settled.Overlaps(period) {
				found = append(found, d)
			}
		}

		// An instance is acknowledged only once, however often that was tried.
		count, certain := len(found), 0
		if source == original && !original.mayBeDoubled() {
			count = min(count, 1)
		}
		for _, d := range found {
			if c.mustReplay(d, replay) {
				certain++
			}
		}

		for i := range count {
			x := &instance{family: f, replay: replay, isCertain: i < certain, mayBeLost: c.isDeleted(into, arrival)}
			f.instances = append(f.instances, x)
			c.enter(x, into, replay, arrival)
		}
	}
}

func (c *checker) mustReplay(d *Delivery, replay *Command) bool {
	end := c.arrivalOf(replay).To
	isInPeriod := d.Settled.From >= replay.Period.From+c.timestampError() && d.Settled.To+c.timestampError() <= min(replay.Period.To, replay.From)
	keep := time.Duration(c.Program.KeepMs) * time.Millisecond
	isKept := keep >= time.Hour && c.keepsLongRetentions() || end+rounding+c.Clocks.Overall().Early < d.Settled.From+keep

	return replay.Outcome == Done && isInPeriod && isKept && c.isSettled(d) &&
		!c.isDeleted(replay.Step.Queue, span(d.Consumer.From, end)) && !c.mayLackDeclarations(span(d.Consumer.From, d.Settled.To))
}

// mayLackDeclarations reports whether a binding or a policy may have been missing during a span.
func (c *checker) mayLackDeclarations(during timeline.Span) bool {
	return slices.ContainsFunc(c.commandsOf(ops.Declare), func(declare *Command) bool {
		if declare.Outcome != Done {
			return declare.From <= during.To
		}
		return during.Overlaps(span(declare.From, c.afterFaults(declare.To)))
	})
}

// isSettled reports whether a settlement has certainly taken effect. The deletion of a queue keeps its held messages.
func (c *checker) isSettled(d *Delivery) bool {
	return d.Settlement != "" && d.Settled.To != Never && !c.isDeleted(d.Consumer.Queue, span(d.Consumer.From, d.Settled.To))
}

// enter records that an instance may arrive in a queue, and follows it from there.
func (c *checker) enter(x *instance, queue string, cause any, arrival timeline.Span) {
	for _, s := range x.stays {
		if s.queue == queue && s.cause == cause && s.arrival.From <= arrival.From && s.arrival.To >= arrival.To {
			return
		}
	}

	s := &stay{queue: queue, cause: cause, arrival: arrival, until: Never}
	for _, r := range c.removals {
		if r.takesAll && r.covers(queue) && r.From > arrival.To {
			s.until = min(s.until, r.To)
		}
	}
	x.stays = append(x.stays, s)

	for _, r := range c.removals {
		if r.covers(queue) && r.Overlaps(s.span()) {
			c.followRemoval(x, s, r)
		}
	}
	c.followHandovers(x, s)

	// No listing may have shown the entry of a deletion by the broker.
	if queue == ops.Expiring || queue == ops.AutoDelete {
		x.mayBeLost = x.mayBeLost || c.mayErase(&removal{}, queue, arrival.From)
	}
}

func (c *checker) followRemoval(x *instance, s *stay, r *removal) {
	from := max(r.From, s.arrival.From)
	if r.isPermanent || r.dropsLater || r.mayBeEvicted || c.mayErase(r, s.queue, from) {
		x.mayBeLost = true
	}
	if !r.takesAll || r.Overlaps(s.arrival) {
		x.mayBeSeparated = true
	}
	if r.op == ops.Limit && c.Program.DeadLetters {
		c.handOverOrGiveUp(x, s.queue, ops.Dead, r, span(from, c.settled(r.To)))
	}

	for _, undo := range c.commandsOf(ops.Undo) {
		if undo.To < from || !c.mayHaveCaused(r, undo.Entry) || c.isGoneBefore(r, undo) {
			continue
		}

		into, arrival := cmp.Or(undo.Step.ToQueue, s.queue), c.arrivalOf(undo)
		arrival.From = max(arrival.From, from)
		x.mayBeDoubled = x.mayBeDoubled || c.losesDestinationAndLeader(into, arrival)
		c.enter(x, into, undo, arrival)
	}
}

func (c *checker) losesDestinationAndLeader(into string, arrival timeline.Span) bool {
	return slices.ContainsFunc(c.removals, func(r *removal) bool {
		return r.isDeletion() && r.covers(into) && r.Overlaps(arrival) && c.hasFault(span(arrival.From, r.To+latency))
	})
}

// followHandovers follows an instance that an operator moves, that a consumer rejects, or whose delay ends.
func (c *checker) followHandovers(x *instance, s *stay) {
	for _, move := range c.commandsOf(ops.MoveMessages) {
		if move.Step.Queue == s.queue && move.Overlaps(s.span()) {
			c.handOver(x, move.Step.ToQueue, move, span(max(move.From, s.arrival.From), c.arrivalOf(move).To))
		}
	}

	for _, d := range x.family.deliveries {
		if d.Settlement == ops.Reject && d.Consumer.Queue == s.queue {
			c.handOverOrGiveUp(x, s.queue, ops.Dead, d, span(d.Settled.From, c.settled(d.Settled.To)))
		}
	}

	m := x.family.message
	clocks := c.Clocks.Since(m.From)
	due := span(max(s.arrival.From, m.From+m.Delay-rounding-clocks.Early), c.settled(max(s.arrival.To, m.To+m.Delay+clocks.Late)))
	if s.queue == ops.Delayed && due.From <= s.until {
		x.mayBeLost = x.mayBeLost || clocks.Late > harmlessClockError
		c.handOverOrGiveUp(x, s.queue, ops.Late, m, due)
	}
}

// handOver follows an instance to another queue. A handover to a queue that is deleted meanwhile is no kept removal.
func (c *checker) handOver(x *instance, into string, cause any, arrival timeline.Span) {
	x.mayBeSeparated, x.passes = true, append(x.passes, arrival)
	x.mayBeLost = x.mayBeLost || slices.ContainsFunc(c.removals, func(r *removal) bool {
		return r.op == ops.DeleteVHost && r.Overlaps(arrival)
	})

	// An operator's move is confirmed like a publish.
	if _, isMove := cause.(*Command); isMove && c.isDeleted(into, arrival) {
		x.mayBeLost = true
	}
	c.enter(x, into, cause, arrival)
}

func (f *family) mayBeDoubled() bool {
	return slices.ContainsFunc(f.instances, func(x *instance) bool { return x.mayBeDoubled })
}
