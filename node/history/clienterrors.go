package history

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"warren/cluster/await"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
)

// Bounds between two flushes. The errors beyond them are counted without their names.
const (
	// seriesPerOriginMax leaves room for the other applications that share a user.
	seriesPerOriginMax = 50
	// seriesPerClientMax keeps one client from using up seriesMax.
	seriesPerClientMax = 100
	// seriesMax applies to each timeline.Event.Class, so that strangers leave room for the errors of users.
	seriesMax = 300
	// Beyond seriesMax, each user still gets reservedSeries, until the class has reservedSeriesMax.
	reservedSeries    = 10
	reservedSeriesMax = 2000
)

const causeOfExcess = "too many different errors to record each"

// errorOrigin groups the errors that compete with each other in a flood.
type errorOrigin struct{ client, action, reason string }

func originOf(e *timeline.Event) errorOrigin { return errorOrigin{e.Client(), e.Action, e.Reason} }

// errorBuffer holds the errors of clients that the set does not have yet.
type errorBuffer struct {
	mu      sync.Mutex
	pending map[timeline.Series]storedEvent
	count   uint64 // orders the pending events by their latest error
	// The rest has the series since the last flush. Reading the timeline does not renew them.
	admitted map[timeline.Series]bool
	byOrigin map[errorOrigin]int
	byClient map[string]int
	byClass  map[string]int
}

// noteClientError records a refusal or a failure. It does not block.
func (r *Recorder) noteClientError(a mq.Event) {
	e := r.eventOfError(a)
	if e.IsRefusal && e.IsOfStranger() {
		r.strangers.note(&a, r.cfg.Node, r.nowMs())
	}

	b := &r.clientErrors
	b.mu.Lock()
	defer b.mu.Unlock()

	series := b.admit(e)
	if earlier := b.pending[series].Event; earlier != nil {
		e.BeginMs, e.Count = earlier.BeginMs, earlier.Count+1
	}
	if b.pending == nil {
		b.pending = map[timeline.Series]storedEvent{}
		await.Wake(r.flushWanted)
	}
	b.count++
	b.pending[series] = storedEvent{e, b.count}
}

// admit returns the series of e, from which it first removes as many names as the bounds require.
func (b *errorBuffer) admit(e *timeline.Event) timeline.Series {
	series := e.Series()
	if b.admitted[series] {
		return series
	}
	if b.admitted == nil {
		b.admitted, b.byOrigin, b.byClient, b.byClass = map[timeline.Series]bool{}, map[errorOrigin]int{}, map[string]int{}, map[string]int{}
	}

	origin, class := originOf(e), e.Class()
	hasReserve := !e.IsOfStranger() && b.byClient[origin.client] < reservedSeries && b.byClass[class] < reservedSeriesMax
	isClassFull := b.byClass[class] >= seriesMax && !hasReserve
	isClientFull := b.byClient[origin.client] >= seriesPerClientMax

	if isClassFull || isClientFull || b.byOrigin[origin] >= seriesPerOriginMax {
		omitObject(e)
	}
	if (isClassFull || isClientFull) && !b.admitted[e.Series()] {
		omitAction(e)
	}

	// A user's excess keeps its name and vhost for as long as possible, so that the vhost's administrator sees it.
	hasNoPlace := isClassFull && (e.IsOfStranger() || b.byClass[class] >= reservedSeriesMax)
	if hasNoPlace && !b.admitted[e.Series()] {
		omitClient(e)
	}

	series = e.Series()
	if !b.admitted[series] {
		b.admitted[series] = true
		b.byOrigin[origin]++
		b.byClient[origin.client]++
		b.byClass[class]++
	}
	return series
}

func omitObject(e *timeline.Event) {
	e.ObjectType, e.Object, e.Detail = "", "", causeOfExcess
	if e.VHostVersion == 0 { // the name may be the client's invention
		e.VHost = ""
	}
}

// omitAction leaves a client a few series. Its lost messages remain apart, because they are a warning at once.
func omitAction(e *timeline.Event) {
	if series := e.AsClientError(); !series.LosesMessages() {
		e.Action = "*"
	}

	e.Via = ""
	if !e.IsOfStranger() {
		e.Address = ""
	}
}

func omitClient(e *timeline.Event) {
	e.VHost, e.VHostVersion, e.Address = "", 0, ""
	if !e.IsOfStranger() {
		e.User = timeline.AnyClient
	}
}

func (r *Recorder) eventOfError(a mq.Event) *timeline.Event {
	v, now := r.cfg.View(), r.nowMs()
	e := &timeline.Event{Private: true, IsRefusal: a.Result == mq.EventRefused, VHostVersion: v.VHostVersion(a.VHost)}
	e.Subject = timeline.Subject{Kind: timeline.ClientError, Reason: reasonOfError(&a), VHost: a.VHost, Object: a.Object}
	e.BeginMs, e.EndMs, e.Count = now, now, 1
	e.User, e.Address, e.Via, e.Action, e.Detail = a.By.User, a.By.Address, a.By.Via, a.Action, a.Reason

	e.ObjectType, e.Object = objectOfError(&a)
	if a.Detail == timeline.ViewDetail {
		e.Action = diagnosis.ViewAction
	}

	hasNotLoggedIn := e.Reason == diagnosis.LoginRefused || e.User == ""
	if hasNotLoggedIn {
		omitInventedNames(e, v)
	}
	return e
}

func reasonOfError(a *mq.Event) string {
	isLimit := a.Cause == mq.QueueLimit || a.Cause == mq.ConnectionLimit || a.Cause == mq.ClientLimit
	switch {
	case a.Action == mq.ActionLogin:
		return diagnosis.LoginRefused
	case isLimit, a.Code == mq.ResourceError:
		return diagnosis.LimitReached
	case a.Code == mq.AccessRefused, a.Code == 0, a.Cause == mq.VHostRefused: // the management port has no codes
		return diagnosis.AccessRefused
	case a.Code == mq.NotFound:
		return diagnosis.NotFound
	case a.Code == mq.PreconditionFailed:
		return diagnosis.PreconditionFailed
	case a.Code == mq.ResourceLocked:
		return diagnosis.ResourceLocked
	}
	return diagnosis.InvalidRequest
}

// namedObject matches RabbitMQ's way to name an object in an error.
var namedObject = regexp.MustCompile(`(?s)\b(queue|exchange|stream) '(.*?)'(?: in vhost '|: |$)`)

// objectOfError returns the label of an error. It comes from the text, because the errors of the metadata leader and of
// other nodes have only that and a code.
func objectOfError(a *mq.Event) (objectType, name string) {
	if a.Result == mq.EventRefused || a.Object != "" {
		return typeOfRefusedObject(a.Action, a.Object), a.Object
	}

	match := namedObject.FindStringSubmatch(a.Reason)
	if match == nil {
		return "", ""
	}
	return strings.Replace(match[1], "stream", "queue", 1), match[2]
}

// typeOfRefusedObject returns "" if an action can be refused for a queue as well as for an exchange.
func typeOfRefusedObject(action, object string) string {
	if object == "" {
		return ""
	}

	switch action {
	case "queue.declare", "queue.delete", "queue.purge", "basic.consume", "basic.get", "declare_publisher", "subscribe", "publish":
		return "queue"
	case "exchange.declare", "exchange.delete", "exchange.bind", "exchange.unbind", "basic.publish", "transfer", "PUBLISH":
		return "exchange"
	}
	return ""
}

// collectClientErrors moves the buffered errors to the set, and returns the number of their events.
func (r *Recorder) collectClientErrors() int {
	b := &r.clientErrors
	var events []storedEvent

	// The set's lock comes first, so that two callers cannot add the parts of a series in the wrong order.
	r.update(func(s *eventSet) {
		b.mu.Lock()
		pending := b.pending
		b.pending = nil
		b.mu.Unlock()

		events = slices.SortedFunc(maps.Values(pending), func(a, b storedEvent) int { return cmp.Compare(a.sequence, b.sequence) })
		for _, x := range events {
			s.addClientError(*x.Event)
		}
	})
	return len(events)
}

// renew begins the next period of the bounds.
func (b *errorBuffer) renew() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.admitted, b.byOrigin, b.byClient, b.byClass = nil, nil, nil, nil
}

// addClientError adds errors to the event that they continue, or else stores them, and judges the result.
func (s *eventSet) addClientError(e timeline.Event) {
	judge := func(x *timeline.Event) {
		if series := x.AsClientError(); x.Level != diagnosis.Warning {
			x.Level = series.Judge()
		}
	}

	old := s.byID[s.own[e.Series()]].Event
	continues := old != nil && old.VHostVersion == e.VHostVersion && e.BeginMs-old.EndMs <= diagnosis.ClientErrorGap.Milliseconds()
	if continues && e.BeginMs-old.BeginMs <= seriesLength.Milliseconds() {
		s.revise(old, func(x *timeline.Event) {
			x.EndMs, x.Count = max(x.EndMs, e.EndMs), x.Count+e.Count
			x.Address, x.Via, x.Object, x.Detail = e.Address, e.Via, e.Object, e.Detail
			judge(x)
		})
		return
	}

	if continues { // otherwise a warning would pause each hour
		e.Level = old.Level
	}
	judge(&e)
	s.add(e)
}
