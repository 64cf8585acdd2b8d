package dispatch

import "math"

// Grant limits the total number of deliveries to a consumer; see mq.Grant. The zero value means no limit.
type Grant struct {
	Version uint64 // starts at 1, and increases with each change
	Limit   uint64
	Drain   bool // cleared when it is answered
	Echo    bool // cleared when it is answered
}

// Update replaces g with a later version, and reports whether it did. A consumer without a grant never gets one.
func (g *Grant) Update(later Grant) bool {
	if g.Version == 0 || later.Version <= g.Version {
		return false
	}
	*g = later
	return true
}

// Report is the state of a consumer that has a grant.
type Report struct {
	Key
	Version              uint64 // of the grant
	Drained, Echoed      bool
	SingleActive, Active bool
}

// grantLeft returns how many more deliveries the holder's grant allows.
func (h *holder) grantLeft() int {
	if h.Grant.Version == 0 {
		return math.MaxInt32
	}
	return int(min(h.Grant.Limit-min(h.Delivered, h.Grant.Limit), math.MaxInt32))
}

// HasGrant reports whether grants limit the deliveries to k.
func (q *Queue) HasGrant(k Key) bool {
	i, ok := q.byKey[k]
	return ok && q.holders[i].Grant.Version > 0
}

// SetGrant replaces the grant of an attached consumer, unless it has that version or a later one.
func (q *Queue) SetGrant(k Key, g Grant) {
	i, ok := q.byKey[k]
	if !ok || !q.holders[i].attached || !q.holders[i].Grant.Update(g) {
		return
	}
	q.updateRing(i)
	q.awaitAnswer(i)
}

// awaitAnswer lists holder i for AnswerGrants if its grant requests a report.
func (q *Queue) awaitAnswer(i int32) {
	if h := &q.holders[i]; (h.Grant.Drain || h.Grant.Echo) && !h.awaitsAnswer {
		h.awaitsAnswer = true
		q.unanswered = append(q.unanswered, i)
	}
}

// HasUnanswered reports whether AnswerGrants may have anything to do.
func (q *Queue) HasUnanswered() bool { return len(q.unanswered) > 0 }

// AnswerGrants calls report for each echo, and for each drain that is complete. A drain is complete if the
// consumer may take no more messages, or if exhausted is set: the queue has nothing to deliver at once. It
// keeps waiting while only the way to the consumer is full. A complete drain uses up the rest of its grant.
func (q *Queue) AnswerGrants(exhausted bool, report func(Report)) {
	unanswered := q.unanswered
	q.unanswered = q.unanswered[:0]
	for _, i := range unanswered {
		q.holders[i].awaitsAnswer = false // first, because a reused holder may be listed twice
	}
	for _, i := range unanswered {
		h := &q.holders[i]
		if !h.attached || h.suspended { // a suspended consumer is attached again when its node resumes
			continue
		}
		r := q.reportOf(i)
		r.Echoed, h.Grant.Echo = h.Grant.Echo, false
		if h.Grant.Drain && (exhausted || h.TimedOut || !h.acceptsMore() || q.singleActive && !q.isServedAlone(i)) {
			r.Drained, h.Grant.Drain, h.Grant.Limit = true, false, h.Delivered
			q.updateRing(i)
		}
		if r.Drained || r.Echoed {
			report(r)
		}
		q.awaitAnswer(i)
	}
}

func (q *Queue) reportOf(i int32) Report {
	h := &q.holders[i]
	return Report{Key: h.Key, Version: h.Grant.Version, SingleActive: q.singleActive, Active: i == q.activeHolder}
}

// setActive changes the single active consumer.
func (q *Queue) setActive(i int32) {
	if i != q.activeHolder {
		q.noteActivity(q.activeHolder)
		q.noteActivity(i)
		q.activeHolder = i
	}
}

// noteActivity lists holder i, which may be noHolder, for AnnounceActivity.
func (q *Queue) noteActivity(i int32) {
	if i == noHolder || !q.singleActive {
		return
	}
	if h := &q.holders[i]; h.Grant.Version > 0 && !h.unannounced {
		h.unannounced = true
		q.unannounced = append(q.unannounced, i)
	}
}

// HasUnannounced reports whether AnnounceActivity may have anything to do.
func (q *Queue) HasUnannounced() bool { return len(q.unannounced) > 0 }

// AnnounceActivity calls report for each consumer with a grant that has attached to a queue with a single active
// consumer, or has become active or inactive.
func (q *Queue) AnnounceActivity(report func(Report)) {
	for _, i := range q.unannounced {
		h := &q.holders[i]
		if h.unannounced && h.attached && !h.suspended {
			report(q.reportOf(i))
		}
		h.unannounced = false
	}
	q.unannounced = q.unannounced[:0]
}
