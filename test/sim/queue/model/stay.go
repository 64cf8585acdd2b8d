package model

import (
	"fmt"
	"math"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// staysMax bounds the stays of one message. Fanouts in dead-letter cycles multiply them; a message
// with more is not judged.
const staysMax = 200

// comparedMax bounds the stays of one queue that are compared with each other, which takes quadratic time.
const comparedMax = 2000

// stay is a possible visit of a message to a queue, or to an exchange that keeps it. A publish leads
// to stays, and each exit from a stay leads to further ones.
type stay struct {
	target
	place   place
	message *history.Message
	content content
	// enter is the span in which the message arrives.
	enter span
	// expires is the first moment at which its TTL may end.
	expires moment
	// goneBy is the time by which it has left. It is set for the stays in model.inQueue.
	goneBy moment
	// meets is the length of the queue at enter.From. It is set for the same stays.
	meets length
	// origin identifies the copy: the exits and places before this one.
	origin string
	parent *stay // nil after a publish
	// cause is the request that brought it here, if an operator did or a binding.
	cause *history.Request
	// droppable marks a dead letter that a full queue may cause to be dropped.
	droppable bool
	// restored marks the copy of its parent that a restore has made.
	restored bool
}

// fork is the stays that a publish or an exit leads to.
type fork struct {
	may []*stay
	// At least one stay of each element of must takes place.
	must [][]*stay
}

// fork returns the stays of a routing. Each is a variation of the template.
func (m *model) fork(template stay, r routing) (f fork) {
	byName := map[string]*stay{}
	for _, t := range r.may {
		s := template
		if t.filter == "" && s.parent != nil && s.parent.keeper == delayedExchange {
			t.filter = s.parent.filter
		}
		s.target, s.origin = t, template.origin+">"+t.name
		s.place = place{s.message.ID, t.name, s.content.header()}
		s.expires = m.firstExpiry(&s)
		byName[t.name], f.may = &s, append(f.may, &s)
	}
	for _, names := range r.must {
		var some []*stay
		for _, name := range names {
			some = append(some, byName[name])
		}
		f.must = append(f.must, some)
	}
	return f
}

// firstExpiry: the TTL is fixed when the message is routed.
func (m *model) firstExpiry(s *stay) moment {
	ttl := never
	if s.content.ttl > 0 {
		ttl = s.content.ttl
	}
	for _, x := range m.settings[s.name] {
		if limit, ok := x.duration("x-message-ttl"); ok && x.Overlaps(s.enter) {
			ttl = min(ttl, limit)
		}
	}
	if ttl == never {
		return never
	}
	return s.enter.From + ttl - m.faults.clockError()
}

// publish returns the first stays of a message.
func (m *model) publish(message *history.Message) fork {
	if message.Outcome == history.Refused {
		return fork{}
	}
	s := stay{message: message, content: contentOf(message), enter: m.faults.effect(message.Span, message.Outcome)}
	r := m.route(message.Exchange, s.content.keys(), s.content, s.enter, nil)
	if message.Outcome != history.Done {
		r.must = nil
	}
	if message.Returned && len(r.must) == 0 { // a history exchange keeps it all the same
		r.may = slices.DeleteFunc(r.may, func(t target) bool { return t.keeper != historyExchange })
	}
	return m.fork(s, r)
}

// findStays lists the stays of all messages without the knowledge of when they were delivered. That
// tells how many copies each place can have; only of a single copy do deliveries narrow the stay.
func (m *model) findStays() {
	m.stays, m.inQueue, m.copies, m.unjudged = map[place][]*stay{}, map[string][]*stay{}, map[place]int{}, map[int]bool{}
	for _, message := range m.Messages {
		todo, origins := m.publish(message).may, map[[2]string]bool{}
		for n := 0; n < len(todo) && n < staysMax; n++ {
			s := todo[n]
			m.stays[s.place] = append(m.stays[s.place], s)
			if key := [2]string{s.origin, s.place.header}; !origins[key] {
				origins[key] = true
				m.copies[s.place]++
				m.inQueue[s.name] = append(m.inQueue[s.name], s)
			}
			for _, e := range m.exits(s, m.widest(s)) {
				todo = append(todo, e.may...)
			}
		}
		m.unjudged[message.ID] = len(todo) > staysMax || m.faults.beforeDataLoss(message.From) || slices.ContainsFunc(todo, m.mayBeRoutedAgain)
		m.crowded = m.crowded || len(todo) > staysMax
	}
	for _, stays := range m.inQueue {
		m.crowded = m.crowded || len(stays) > comparedMax
		for _, s := range stays {
			s.goneBy = m.narrowest(s).present.To
		}
		if !m.crowded && m.mayHave(stays[0].name, always(), func(x setting) bool { return x.exceededBy(math.MaxInt, math.MaxInt) }) {
			for _, s := range stays {
				s.meets = m.lengthAt(s.name, s.enter.From)
			}
		}
	}
}

// mayBeRoutedAgain reports whether a queue may take or dead-letter a message from another queue, and be
// deleted before the sender knows that. The sender then routes it again (docs/develop/guarantees.md).
func (m *model) mayBeRoutedAgain(s *stay) bool {
	if m.repeatedInDoubt(s) {
		return true
	}
	buries := func(x setting) bool { return x.Table["x-overflow"] == "reject-publish-dlx" }
	return s.parent != nil && s.keeper == "" && m.mayHave(s.name, s.enter, buries) && slices.ContainsFunc(m.queues[s.name].deletions(), func(w write) bool { return w.Overlaps(s.enter) })
}

// repeatedInDoubt reports whether a message that must not be dropped was delivered both before and after a
// deletion of its destination, and its sender may have failed over meanwhile.
func (m *model) repeatedInDoubt(s *stay) bool {
	all := m.deliveries[s.place]
	if s.parent == nil || s.droppable || s.cause != nil && s.cause.Op != ops.MoveMessages || len(all) < 2 {
		return false
	}
	between := span{From: all[0].earliest, To: all[len(all)-1].At}
	return !m.faults.calm(span{From: s.enter.From, To: between.To}) &&
		slices.ContainsFunc(m.queues[s.name].deletions(), func(w write) bool { return w.Overlaps(between) })
}

// window bounds a stay.
type window struct {
	// present is the span in which the message may leave, and ready the part of it in which no client holds it.
	present, ready span
	// exact enables the tests that need the stays of all messages.
	exact bool
}

// widest ends a stay only at the certain deletion of its queue. A declaration is visible on all nodes
// only after its response, so a deletion before that may find no queue.
func (m *model) widest(s *stay) window {
	present := since(s.enter.From)
	for _, w := range m.registerOf(s).deletions() {
		pending := func(d write) bool { return d.value != nil && d.From < s.enter.To && d.To > w.From }
		if w.certain && w.From > s.enter.To && !slices.ContainsFunc(m.registerOf(s), pending) {
			present.To = min(present.To, w.To)
		}
	}
	return window{present: present, ready: present}
}

// narrowest also uses the deliveries: the message leaves after the last one.
func (m *model) narrowest(s *stay) window {
	w := m.widest(s)
	w.exact = true
	if !m.unique(s.place) {
		return w
	}
	for _, d := range m.deliveries[s.place] {
		w.present.From, w.ready.From = max(w.present.From, d.earliest), max(w.ready.From, d.released)
		if d.removes() {
			w.present.To, w.ready.To = min(w.present.To, d.processed), -never
		}
	}
	if w.ready.From == never { // a client holds it to the end
		w.ready.To = -never
	}
	return w
}

func (m *model) unique(p place) bool { return m.copies[p] == 1 && !m.unjudged[p.message] }

func (m *model) registerOf(s *stay) register {
	if s.keeper != "" {
		return m.exchanges[s.name]
	}
	return m.queues[s.name]
}

// settingsOf returns the settings that may apply to a stay during a span, cut to that span.
func (m *model) settingsOf(s *stay, during span) (all []setting) {
	declarations := m.registerOf(s).possible(s.enter)
	for _, x := range m.settings[s.name] {
		if x.span = x.Intersect(during); !x.Empty() && slices.Contains(declarations, x.declaration) {
			all = append(all, x)
		}
	}
	return all
}

// next returns the template of the stays after an exit that begins at the earliest at from.
func (s *stay) next(how string, from moment, cause *history.Request) stay {
	if cause != nil {
		how = fmt.Sprint(how, "@", cause.From)
	}
	return stay{message: s.message, content: s.content, enter: since(from), origin: s.origin + " " + how, parent: s, cause: cause}
}

// cameBy reports whether a request has acted on this copy before.
func (s *stay) cameBy(r *history.Request) bool {
	return s != nil && (s.cause == r || s.parent.cameBy(r))
}

// requests returns the requests of some kinds that may have had an effect during a span.
func (m *model) requests(during span, ops ...ops.Op) (all []*history.Request) {
	for _, r := range m.Requests {
		if slices.Contains(ops, r.Op) && r.Outcome != history.Refused && m.lasting(r).Overlaps(during) {
			all = append(all, r)
		}
	}
	return all
}

// lasting is the span of a request's effect. A move may go on after its response.
func (m *model) lasting(r *history.Request) span {
	if r.Op == ops.MoveMessages && (r.Outcome == history.Unknown || r.To-r.From > moveWait) {
		return since(r.From)
	}
	return m.faults.effect(r.Span, r.Outcome)
}
