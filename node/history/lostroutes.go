package history

import (
	"slices"
	"strings"
	"sync/atomic"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/mq/mqtt"
)

// The bounds of lostRoutes, and of the bindings that one look at an exchange covers.
const (
	lostExchangesMax = 1000
	lostBindingsMax  = 16
	examinedMax      = 1000
)

// lostRoutes remembers the bindings to lasting queues that have been removed since this node's start, in whichever way.
// Every change of the metadata causes a flush on every node, which compares the View with the previous one.
type lostRoutes struct {
	afterBind atomic.Pointer[meta.View] // shows a binding that may be gone before the next flush

	// These are guarded by Recorder.diskSlot.
	previous   *meta.View
	byExchange map[exchangeID][]*meta.Binding // the latest last
}

type exchangeID struct {
	vhostVersion uint64
	vhost, name  string
}

func idOf(v *meta.View, x *meta.Exchange) exchangeID {
	return exchangeID{v.VHostVersion(x.VHost), x.VHost, x.Name}
}

// noteChange is called with the View after an action of the audit trail. It does not block.
func (l *lostRoutes) noteChange(action string, v *meta.View) {
	if strings.HasSuffix(action, ".bind") {
		l.afterBind.Store(v)
	}
}

func (l *lostRoutes) update(v *meta.View) {
	for _, old := range []*meta.View{l.previous, l.afterBind.Swap(nil)} {
		if old == nil || old.Index() >= v.Index() {
			continue
		}
		for h := range old.VHosts() {
			for x := range old.EachExchange(h.Name) {
				l.compare(old, x, v.Exchange(x.VHost, x.Name))
			}
		}
	}
	l.previous = v
}

// compare notes the bindings of x that current lacks. current is nil if the exchange was deleted.
func (l *lostRoutes) compare(old *meta.View, x, current *meta.Exchange) {
	if current != nil && x.SameBindings(current) {
		return
	}

	for b, isOnlyInOld := range x.BindingsSince(current) {
		if !isOnlyInOld || !isLasting(old, b) {
			continue
		}
		if l.byExchange == nil || len(l.byExchange) > lostExchangesMax {
			l.byExchange = map[exchangeID][]*meta.Binding{}
		}
		lost := l.byExchange[idOf(old, x)]
		l.byExchange[idOf(old, x)] = append(lost[max(0, len(lost)+1-lostBindingsMax):], b)
	}
}

// matcherOf returns a function that reports whether a binding that is still missing may have matched a routing key.
func (l *lostRoutes) matcherOf(v *meta.View, x *meta.Exchange) func(key []byte) bool {
	var matchers []func([]byte) bool
	for _, b := range l.byExchange[idOf(v, x)] {
		switch {
		case v.HasBinding(*b):
		case x.Type == "topic":
			matchers = append(matchers, exchange.NewPattern(b.Key).Matches)
		default:
			matchers = append(matchers, func(key []byte) bool { return x.Type != "direct" || string(key) == b.Key })
		}
	}
	return func(key []byte) bool {
		return slices.ContainsFunc(matchers, func(matches func([]byte) bool) bool { return matches(key) })
	}
}

// isLasting reports whether a binding leads to something else than a subscriber that comes and goes.
func isLasting(v *meta.View, b *meta.Binding) bool {
	if b.ToExchange {
		x := v.Exchange(b.VHost, b.Destination)
		return x != nil && !x.AutoDelete
	}

	q := v.Queue(b.VHost, b.Destination)
	if q == nil || q.Role != meta.ClientQueue {
		return false
	}
	_, expires := q.EffectiveArgs().Get("x-expires")
	_, isSession := mqtt.SessionOfQueue(q.Name)
	return !q.Exclusive && !q.AutoDelete && !expires && !isSession
}

func hasLastingBinding(v *meta.View, x *meta.Exchange) bool {
	remaining := examinedMax
	for b := range v.BindingsFrom(x.VHost, x.Name) {
		remaining--
		if isLasting(v, b) || remaining == 0 {
			return remaining > 0
		}
	}
	return false
}
