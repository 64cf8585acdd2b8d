package model

import (
	"fmt"
	"math"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// staysMax bounds the stays of one message. Fanouts in dead-letter cycles multiply them. A message with more
// stays is not checked.
const staysMax = 200

// comparedMax bounds the stays of one queue that are compared with each other, which takes quadratic time.
const comparedMax = 2000

// stay is a period that a message may have spent in a queue, or in an exchange that stores messages. A
// publish creates the first stays of a message. Each way of leaving a stay (an exit), such as dead-lettering,
// can create further stays.
type stay struct {
	target
	location location
	message  *history.Message
	content  content
	// enter is the span in which the message arrives.
	enter span
	// expires is the earliest time at which its TTL may end.
	expires timestamp
	// goneBy is the latest time at which the message leaves the queue. It is set only for the stays in
	// model.inQueue.
	goneBy timestamp
	// lengthOnEntry is the length of the queue at enter.From. It is set only for the stays in model.inQueue.
	lengthOnEntry length
	// origin identifies the copy by the exits and locations that precede this stay.
	origin string
	parent *stay // nil after a publish
	// cause is the operator request or binding that brought the message here, or nil.
	cause *history.Request
	// droppable marks a dead letter that may be dropped if its destination is full.
	droppable bool
	// restored marks the copy of its parent that a restore has made.
	restored bool
}

// fork holds the stays that a publish or an exit leads to.
type fork struct {
	may []*stay
	// At least one stay in each element of must occurs.
	must [][]*stay
}

// fork returns the stays of a routing. Each is a variation of the template.
func (m *model) fork(template stay, r routing) (f fork) {
	byName := map[string]*stay{}
	for _, t := range r.may {
		s := template
		if t.filter == "" && s.parent != nil && s.parent.exchangeType == delayedExchange {
			t.filter = s.parent.filter
		}
		s.target, s.origin = t, template.origin+">"+t.name
		s.location = location{s.message.ID, t.name, s.content.header()}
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

// firstExpiry returns the earliest expiry of a stay. The TTL is fixed when the message is routed.
func (m *model) firstExpiry(s *stay) timestamp {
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

// initialStays returns the first stays of a message.
func (m *model) initialStays(message *history.Message) fork {
	if message.Outcome == history.Refused {
		return fork{}
	}
	s := stay{message: message, content: contentOf(message), enter: m.faults.effectSpan(message.Span, message.Outcome)}
	r := m.route(message.Exchange, s.content.keys(), s.content, s.enter, nil)
	if message.Outcome != history.Done {
		r.must = nil
	}
	if message.Returned && len(r.must) == 0 { // a history exchange still stores it
		r.may = slices.DeleteFunc(r.may, func(t target) bool { return t.exchangeType != historyExchange })
	}
	return m.fork(s, r)
}

// findStays lists the possible stays of all messages, ignoring their deliveries. This yields the number of
// copies that each location can have. Deliveries are used to shorten a stay only if its location has a single
// copy.
func (m *model) findStays() {
	m.stays, m.inQueue, m.copies, m.unchecked = map[location][]*stay{}, map[string][]*stay{}, map[location]int{}, map[int]bool{}
	for _, message := range m.Messages {
		todo, origins := m.initialStays(message).may, map[[2]string]bool{}
		for n := 0; n < len(todo) && n < staysMax; n++ {
			s := todo[n]
			m.stays[s.location] = append(m.stays[s.location], s)
			if key := [2]string{s.origin, s.location.header}; !origins[key] {
				origins[key] = true
				m.copies[s.location]++
				m.inQueue[s.name] = append(m.inQueue[s.name], s)
			}
			for _, e := range m.exits(s, m.widestWindow(s)) {
				todo = append(todo, e.may...)
			}
		}
		m.unchecked[message.ID] = len(todo) > staysMax || m.faults.beforeDataLoss(message.From) || slices.ContainsFunc(todo, m.mayBeRoutedAgain)
		m.truncated = m.truncated || len(todo) > staysMax
	}
	for _, stays := range m.inQueue {
		m.truncated = m.truncated || len(stays) > comparedMax
		for _, s := range stays {
			s.goneBy = m.narrowestWindow(s).present.To
		}
		if !m.truncated && m.mayHave(stays[0].name, always(), func(x setting) bool { return x.exceededBy(math.MaxInt, math.MaxInt) }) {
			for _, s := range stays {
				s.lengthOnEntry = m.lengthAt(s.name, s.enter.From)
			}
		}
	}
}

// mayBeRoutedAgain reports whether a queue may accept or dead-letter a message from another queue, and be
// deleted before the sender learns the result. The sender then routes it again (docs/develop/guarantees.md).
func (m *model) mayBeRoutedAgain(s *stay) bool {
	if m.resentAfterFailover(s) {
		return true
	}
	deadLettersOverflow := func(x setting) bool { return x.Table["x-overflow"] == "reject-publish-dlx" }
	return s.parent != nil && s.exchangeType == "" && m.mayHave(s.name, s.enter, deadLettersOverflow) && slices.ContainsFunc(m.queues[s.name].deletions(), func(w write) bool { return w.Overlaps(s.enter) })
}

// resentAfterFailover reports whether a message that must not be dropped was delivered both before and after a
// deletion of its destination, and its sender may have failed over meanwhile.
func (m *model) resentAfterFailover(s *stay) bool {
	all := m.deliveries[s.location]
	if s.parent == nil || s.droppable || s.cause != nil && s.cause.Op != ops.MoveMessages || len(all) < 2 {
		return false
	}
	between := span{From: all[0].earliest, To: all[len(all)-1].At}
	return !m.faults.undisturbed(span{From: s.enter.From, To: between.To}) &&
		slices.ContainsFunc(m.queues[s.name].deletions(), func(w write) bool { return w.Overlaps(between) })
}

// window bounds the time of a stay.
type window struct {
	// present is the span in which the message may leave, and ready the part of it in which no client holds it.
	present, ready span
	// exact enables the tests that need the stays of all messages.
	exact bool
}

// widestWindow returns a window that ends only when the stay's queue has certainly been deleted. A
// declaration is visible on all nodes only after its response, so a deletion that was sent before that
// response may have had no effect.
func (m *model) widestWindow(s *stay) window {
	present := since(s.enter.From)
	for _, w := range m.registerOf(s).deletions() {
		pending := func(d write) bool { return d.value != nil && d.From < s.enter.To && d.To > w.From }
		if w.certain && w.From > s.enter.To && !slices.ContainsFunc(m.registerOf(s), pending) {
			present.To = min(present.To, w.To)
		}
	}
	return window{present: present, ready: present}
}

// narrowestWindow returns a window that also takes the deliveries into account: the message leaves the queue
// after its last delivery.
func (m *model) narrowestWindow(s *stay) window {
	w := m.widestWindow(s)
	w.exact = true
	if !m.hasSingleCopy(s.location) {
		return w
	}
	for _, d := range m.deliveries[s.location] {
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

func (m *model) hasSingleCopy(p location) bool { return m.copies[p] == 1 && !m.unchecked[p.message] }

func (m *model) registerOf(s *stay) register {
	if s.exchangeType != "" {
		return m.exchanges[s.name]
	}
	return m.queues[s.name]
}

// settingsOf returns the settings that may apply to a stay during a span, clipped to that span.
func (m *model) settingsOf(s *stay, during span) (all []setting) {
	declarations := m.registerOf(s).possibleValues(s.enter)
	for _, x := range m.settings[s.name] {
		x.span = x.Intersect(during)
		if !x.Empty() && slices.Contains(declarations, x.declaration) {
			all = append(all, x)
		}
	}
	return all
}

// successor returns the template for the stays after an exit that begins no earlier than from.
func (s *stay) successor(how string, from timestamp, cause *history.Request) stay {
	if cause != nil {
		how = fmt.Sprint(how, "@", cause.From)
	}
	return stay{message: s.message, content: s.content, enter: since(from), origin: s.origin + " " + how, parent: s, cause: cause}
}

// wasCausedBy reports whether a request caused this stay or one of its ancestors.
func (s *stay) wasCausedBy(r *history.Request) bool {
	return s != nil && (s.cause == r || s.parent.wasCausedBy(r))
}

// requests returns the requests of some kinds that may have had an effect during a span.
func (m *model) requests(during span, kinds ...ops.Op) (all []*history.Request) {
	for _, r := range m.Requests {
		if slices.Contains(kinds, r.Op) && r.Outcome != history.Refused && m.requestSpan(r).Overlaps(during) {
			all = append(all, r)
		}
	}
	return all
}

// requestSpan returns the span of a request's effect. A move may continue after its response.
func (m *model) requestSpan(r *history.Request) span {
	if r.Op == ops.MoveMessages && (r.Outcome == history.Unknown || r.To-r.From > moveWait) {
		return since(r.From)
	}
	return m.faults.effectSpan(r.Span, r.Outcome)
}
