package model

import (
	"fmt"
	"math"
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// moveWait is slightly less than the time after which move_messages reports that the move is still running.
const moveWait = 14 * time.Second

// runTail bounds the time from the last request of a run until its end.
const runTail = 3 * time.Minute

// handoverTime bounds the time that a dead letter waits behind others while there is no fault.
const handoverTime = time.Second

// exit is a way in which a message may leave a stay, that is, its presence in one queue or exchange. If the
// exit requires no subsequent stay, the message may be dropped.
type exit struct {
	fork
	reason string
	// copies is set if the message also remains where it is.
	copies bool
	// needsTarget is set if the message remains in place unless it reaches one of the exit's destinations.
	needsTarget bool
}

// exits returns all exits of a stay, except acknowledgements and removals without a destination.
func (m *model) exits(s *stay, w window) []exit {
	switch s.exchangeType {
	case delayedExchange:
		return append(m.releaseExits(s, w), m.restoreExits(s)...)
	case historyExchange:
		return append(m.replayExits(s, w), m.restoreExits(s)...)
	}
	var all []exit
	for _, d := range m.deliveries[s.location] {
		if d.Settlement == ops.Reject && d.At > s.enter.From {
			all = append(all, m.deadLetterExits(s, rejected, w.present.Intersect(span{From: d.SettledAt, To: d.processed}), nil)...)
		}
	}
	if s.expires < m.lastRequest()+runTail {
		due := s.expires
		if end := w.ready.To; end > 0 && end < due && !m.faults.undisturbed(span{From: end, To: end}) && due < m.faults.deadline(end) {
			due = end // the leader may learn late that the queue is deleted
		}
		all = append(all, m.deadLetterExits(s, expired, w.ready.Intersect(since(due)), nil)...)
	}
	all = append(all, m.deadLetterExits(s, maxLength, w.ready, func(x setting) bool { return m.mayOverflow(s, x, w) })...)
	failures := m.maxFailures(s)
	all = append(all, m.deadLetterExits(s, deliveryLimit, w.ready, func(x setting) bool {
		limit, ok := x.deliveryLimit()
		return ok && failures > limit
	})...)
	return slices.Concat(dedupeExits(all), m.moveExits(s, w), m.restoreExits(s))
}

// deadLetterExits returns an exit for each setting during a span under which the message may be
// dead-lettered. applies may be nil.
func (m *model) deadLetterExits(s *stay, reason string, during span, applies func(setting) bool) (all []exit) {
	seen := map[string]timestamp{}
	for _, x := range m.settingsOf(s, during) {
		if applies != nil && !applies(x) {
			continue
		}
		candidates := []setting{x}
		if x.keepsDeadLetters() { // an unroutable dead letter waits, and follows a new policy
			candidates = append(candidates, m.settingsOf(s, since(x.From))...)
		} else if reason == maxLength && x.rejectsPublishes() { // the dead-letter exchange is looked up after the refusal is committed
			candidates = append(candidates, m.settingsOf(s, span{From: x.From, To: m.faults.deadline(min(x.To, s.enter.To))})...)
		} else if reason == rejected && !m.faults.undisturbed(during) { // a lagging leader routes it long after the reject is committed
			candidates = append(candidates, m.settingsOf(s, span{From: x.From, To: m.faults.deadline(during.To)})...)
		}
		for _, x := range candidates {
			key := fmt.Sprint(x.Table["x-dead-letter-exchange"], " ", x.Table["x-dead-letter-routing-key"], x.keepsDeadLetters())
			if from, ok := seen[key]; !ok || x.From < from {
				seen[key] = x.From
				all = append(all, m.deadLetterExit(s, reason, x))
			}
		}
	}
	return all
}

func (m *model) deadLetterExit(s *stay, reason string, x setting) exit {
	exchange, ok := x.Text("x-dead-letter-exchange")
	if !ok {
		return exit{reason: reason}
	}
	next := s.successor(reason, x.From, nil)
	next.content, next.droppable = s.content.deadLetter(s.name, reason, x), !x.keepsDeadLetters()
	if reason == rejected && next.droppable {
		next.enter.To = m.rejectedArrival(s)
	}
	r := m.route(exchange, next.content.keys(), next.content, next.enter, next.content.wouldCycle)
	if inMemory(x.declaration) && !m.faults.undisturbed(next.enter) {
		r.must = nil // the dead letter may be lost if its node fails
	}
	return exit{fork: m.fork(next, r), reason: reason}
}

// rejectedArrival returns the time by which the dead letter of a rejected message has arrived.
func (m *model) rejectedArrival(s *stay) (by timestamp) {
	if m.anyQueueRefuses() {
		return never
	}
	for _, d := range m.deliveries[s.location] {
		if d.Settlement == ops.Reject {
			by = max(by, m.faults.deadlineAfter(d.processed, handoverTime))
		}
	}
	return by
}

// anyQueueRefuses reports whether a dead letter may have to wait for a full queue.
func (m *model) anyQueueRefuses() bool {
	for _, settings := range m.settings {
		if slices.ContainsFunc(settings, setting.rejectsPublishes) {
			return true
		}
	}
	return false
}

func (m *model) lastRequest() timestamp { return m.Requests[len(m.Requests)-1].From }

// dedupeExits drops each exit that leads to the same stays as another, and begins no earlier.
func dedupeExits(exits []exit) (kept []exit) {
	describe := func(e exit) string {
		text := fmt.Sprint(e.reason, len(e.must))
		for _, s := range e.may {
			text += fmt.Sprint(s.target, s.content, s.droppable)
		}
		return text
	}
	from := map[string]timestamp{}
	for _, e := range exits {
		begins := -never
		if len(e.may) > 0 {
			begins = e.may[0].enter.From
		}
		if earliest, ok := from[describe(e)]; !ok || begins < earliest {
			from[describe(e)], kept = begins, append(kept, e)
		}
	}
	return kept
}

// mayOverflow reports whether a length limit may drop the message, or reject and dead-letter it.
func (m *model) mayOverflow(s *stay, x setting, w window) bool {
	if x.rejectsPublishes() {
		confirmed := s.parent == nil && s.message.Outcome == history.Done
		return x.Table["x-overflow"] == "reject-publish-dlx" && !confirmed && x.Overlaps(s.enter)
	}
	if !w.exact || m.truncated {
		return x.exceededBy(math.MaxInt, math.MaxInt)
	}
	return m.hasEnoughBehind(s, x) && m.isEverTooLong(s.name, x)
}

// hasEnoughBehind reports whether the message, together with the messages that may be behind it in the queue,
// exceeds a length limit.
func (m *model) hasEnoughBehind(s *stay, x setting) bool {
	messages, bytes := 0, 0
	reordered := x.hasPriorities() || m.mayHave(s.name, always(), hasArgument("x-delayed-retry-min"))
	for _, other := range m.inQueue[s.name] {
		if (reordered || other.enter.To >= s.enter.From) && other.enter.From <= x.To && other.goneBy >= x.From {
			messages, bytes = messages+1, bytes+other.message.Bytes+m.broker.HeaderBytes
			if x.exceededBy(messages, bytes) {
				return true
			}
		}
	}
	return false
}

// isEverTooLong reports whether a queue may exceed a length limit at some time in the setting's span. The
// queue is longest just after an arrival, or at the start of the span.
func (m *model) isEverTooLong(queue string, x setting) bool {
	exceeds := func(l length) bool { return x.exceededBy(l.messages, l.bytes) }
	return slices.ContainsFunc(m.inQueue[queue], func(s *stay) bool {
		return x.From <= s.enter.From && s.enter.From <= x.To && exceeds(s.lengthOnEntry)
	}) || exceeds(m.lengthAt(queue, x.From))
}

// length is an upper bound for the contents of a queue.
type length struct{ messages, bytes int }

func (m *model) lengthAt(queue string, t timestamp) (l length) {
	for _, s := range m.inQueue[queue] {
		if s.enter.From <= t && t <= s.goneBy {
			l = length{l.messages + 1, l.bytes + s.message.Bytes + m.broker.HeaderBytes}
		}
	}
	return l
}

// maxFailures bounds the number of failed deliveries of a message from a queue. Only a client's own failure
// counts: basic.reject with requeue, and the end of its channel.
func (m *model) maxFailures(s *stay) (n int) {
	failed := func(how history.Ending) bool { return how == history.Closed || how == history.Crashed }
	counted := map[*history.Request]bool{}
	for p, deliveries := range m.deliveries {
		if p.message != s.location.message || p.name != s.name {
			continue
		}
		for _, d := range deliveries {
			if d.Settlement == ops.Fail || !d.settled && failed(d.channel.Ending) {
				n++
				counted[d.Request] = d.Settlement == ops.Hold
			}
		}
	}
	// The message may have been in flight to a client that ended.
	for _, c := range m.consumers[s.name] {
		if failed(c.Ending) && !counted[c.Start] && m.possibleSubscriptionSpan(c).To >= s.firstArrival() {
			n++
		}
	}
	for _, r := range m.requests(since(s.firstArrival()), ops.Get) {
		if r.Queue == s.name && r.Outcome == history.Unknown && failed(r.Channel.Ending) {
			n++
		}
	}
	return n
}

// firstArrival returns the earliest time at which the message entered the queue. A restored message keeps its
// delivery counts, so for it this is the arrival of the original.
func (s *stay) firstArrival() timestamp {
	if s.restored {
		return s.parent.firstArrival()
	}
	return s.enter.From
}

// releaseExits returns the exit from a delayed exchange.
func (m *model) releaseExits(s *stay, w window) []exit {
	due := s.firstArrival() + time.Duration(s.message.DelayMs)*time.Millisecond - m.faults.clockError()
	for _, r := range m.requests(w.present, ops.SendDelayed) {
		due = min(due, r.From)
	}
	next := s.successor("released", max(due, s.enter.From), nil)
	next.content.delayed = false
	return []exit{{fork: m.fork(next, m.route(s.name, next.content.keys(), next.content, next.enter, nil)), reason: "released"}}
}

// replayExits returns the exits from a history exchange, which may send its stored messages through each new
// binding.
func (m *model) replayExits(s *stay, w window) (all []exit) {
	for _, r := range m.requests(w.present, ops.Bind, ops.Restore) {
		if s.wasCausedBy(r) || r.Op == ops.Bind && r.Exchange != s.name {
			continue
		}
		for _, moved := range []bool{true, s.content.moved} { // whether the deaths still count is not specified
			next := s.successor("replayed", r.From, r)
			next.content.moved = moved
			routes := m.route(s.name, next.content.keys(), next.content, next.enter, nil)
			routes.must = nil
			all = append(all, exit{fork: m.fork(next, routes), reason: "replayed", copies: true})
		}
	}
	return dedupeExits(all)
}

// moveExits returns the exits caused by move_messages.
func (m *model) moveExits(s *stay, w window) (all []exit) {
	for _, r := range m.requests(always(), ops.MoveMessages) {
		during := w.ready
		if r.Copy { // a copy is also made of a message that a client holds
			during = m.widestWindow(s).present
		}
		if r.Queue != s.name || r.Discard || s.wasCausedBy(r) || !m.requestSpan(r).Overlaps(during) {
			continue
		}
		next := s.successor("moved", max(r.From, s.enter.From), r)
		next.content.moved = true
		exchange, keys := "", []string{r.ToQueue}
		origin := slices.IndexFunc(s.content.deaths, func(d death) bool { return d.Queue != s.name })
		switch c := &next.content; {
		case r.ToOrigin && origin < 0, r.Group && !inGroup(s, origin, r):
			continue
		case r.ToOrigin:
			keys, c.key = []string{c.deaths[origin].Queue}, c.deaths[origin].key
		case r.ToExchange != "" && r.Key != "":
			exchange, keys, c.key = r.ToExchange, []string{r.Key}, r.Key
		case r.ToExchange != "":
			exchange, keys = r.ToExchange, content{key: c.key, cc: c.cc}.keys()
		}
		routes := m.route(exchange, keys, next.content, next.enter, nil)
		all = append(all, exit{fork: m.fork(next, routes), reason: fmt.Sprint("moved at ", r.From), copies: r.Copy, needsTarget: true})
	}
	return all
}

// restoreExits returns an exit for each restore of a backup that has the message.
func (m *model) restoreExits(s *stay) (all []exit) {
	for _, r := range m.requests(since(s.enter.From), ops.Restore) {
		if s.wasCausedBy(r) || r.Queue != "" && r.Queue != s.name || s.enter.From > r.Source.To || countSaved(r.Source, s.location) == 0 {
			continue
		}
		next := s.successor("restored", r.From, r)
		next.enter, next.restored = m.faults.effectSpan(r.Span, r.Outcome), true
		f := m.fork(next, routing{may: []target{{name: s.name, exchangeType: s.exchangeType}}})
		if s.expires != never {
			f.may[0].expires = r.From - m.faults.clockError()
		}
		all = append(all, exit{fork: f, reason: "restored", copies: true})
	}
	return all
}
