package history

import (
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"warren/fsm/meta"
	"warren/management/timeline"
	"warren/mq/mqtt"
)

const (
	// lostBinding is the kind of the events that tell of a removed binding to a lasting queue. As events, they reach all
	// nodes and survive restarts. They are only evidence for the level of a loss, so the timeline does not list them.
	lostBinding timeline.Kind = "lost_binding"
	// lostBindingDetail has the binding's key and its destination.
	lostBindingDetail = "key %q to %q"

	// One flush notes up to lostBindingsMax bindings, and lostPerExchangeMax of one exchange.
	lostBindingsMax    = 1000
	lostPerExchangeMax = 100
)

// bindingWatch finds the bindings that are removed, in whichever way. Every change of the metadata causes a flush on
// every node, which compares the View with the previous one.
type bindingWatch struct {
	afterBind atomic.Pointer[meta.View] // shows a binding that may be gone before the next flush
	previous  *meta.View                // guarded by Recorder.diskSlot
}

// noteChange is called with the View after an action of the audit trail. It does not block.
func (w *bindingWatch) noteChange(action string, v *meta.View) {
	if strings.HasSuffix(action, ".bind") {
		w.afterBind.Store(v)
	}
}

// advance returns an event for each lasting binding that has gone since the previous call.
func (w *bindingWatch) advance(v *meta.View) (events []timeline.Event) {
	for _, old := range []*meta.View{w.previous, w.afterBind.Swap(nil)} {
		if old == nil || old.Index() >= v.Index() {
			continue
		}
		for h := range old.VHosts() {
			for x := range old.EachExchange(h.Name) {
				events = appendLostBindings(events, old, x, v.Exchange(x.VHost, x.Name))
			}
		}
	}
	w.previous = v
	return events
}

// appendLostBindings appends the bindings of x that current lacks. current is nil if the exchange was deleted.
func appendLostBindings(events []timeline.Event, old *meta.View, x, current *meta.Exchange) []timeline.Event {
	if current != nil && x.SameBindings(current) {
		return events
	}

	limit := min(lostBindingsMax, len(events)+lostPerExchangeMax)
	for b, isOnlyInOld := range x.BindingsSince(current) {
		if len(events) == limit {
			break
		}
		if isOnlyInOld && isLasting(old, b) {
			e := timeline.Event{VHostVersion: old.VHostVersion(x.VHost), Private: true}
			e.Subject = timeline.Subject{Kind: lostBinding, VHost: x.VHost, ObjectType: "exchange", Object: x.Name}
			e.Detail = fmt.Sprintf(lostBindingDetail, b.Key, b.Destination)
			events = append(events, e)
		}
	}
	return events
}

// noteLostBindings stores the bindings that have gone since the previous flush, unless a node has just done so.
func (r *Recorder) noteLostBindings(v *meta.View) {
	events := r.bindings.advance(v)
	for i := range events {
		events[i].BeginMs = r.nowMs()
	}
	if len(events) == 0 {
		return
	}

	type binding struct {
		vhostVersion            uint64
		vhost, exchange, detail string
	}
	idOf := func(e *timeline.Event) binding { return binding{e.VHostVersion, e.VHost, e.Object, e.Detail} }
	isNoted := map[binding]bool{}
	for _, e := range r.eventsOf(lostBinding) {
		if r.nowMs()-e.BeginMs < time.Hour.Milliseconds() {
			isNoted[idOf(e)] = true
		}
	}

	r.update(func(s *eventSet) {
		for _, e := range events {
			if !isNoted[idOf(&e)] {
				isNoted[idOf(&e)] = true
				s.add(e)
			}
		}
	})
}

// lostKeysOf returns the keys of an exchange's removed bindings that no client has restored.
func (j *lossJudge) lostKeysOf(x *meta.Exchange) *bindingKeys {
	keys := newBindingKeys(x)
	for _, e := range j.eventsAbout(lostBinding, "", x.VHost, x.Name) {
		b := meta.Binding{VHost: x.VHost, Source: x.Name}
		_, err := fmt.Sscanf(e.Detail, lostBindingDetail, &b.Key, &b.Destination)
		if err == nil && !isRestored(j.view, b) {
			keys.add(b.Key)
		}
	}
	return keys
}

// isRestored reports whether a binding exists, with any arguments, and to a queue or an exchange of its name.
func isRestored(v *meta.View, lost meta.Binding) bool {
	remaining := examinedMax
	for _, bindings := range []iter.Seq[*meta.Binding]{
		v.BindingsToQueue(lost.VHost, lost.Destination),
		v.BindingsToExchange(lost.VHost, lost.Destination),
	} {
		for b := range bindings {
			if b.Source == lost.Source && b.Key == lost.Key {
				return true
			}
			if remaining--; remaining == 0 {
				return v.HasBinding(lost)
			}
		}
	}
	return false
}

// isLasting reports whether a binding leads to something else than a subscriber that comes and goes.
func isLasting(v *meta.View, b *meta.Binding) bool {
	if b.ToExchange {
		x := v.Exchange(b.VHost, b.Destination)
		return x != nil && !x.AutoDelete
	}

	q := v.Queue(b.VHost, b.Destination)
	if q == nil || q.Role != meta.ClientQueue || q.Exclusive {
		return false
	}
	if _, isSession := mqtt.SessionOfQueue(q.Name); isSession || q.HasGeneratedName() || looksGenerated(q.Name) {
		return false
	}

	// A work queue can delete itself too, when its workers have died.
	_, expires := q.EffectiveArgs().Get("x-expires")
	if expires || q.AutoDelete {
		return q.Durable
	}
	return true
}
