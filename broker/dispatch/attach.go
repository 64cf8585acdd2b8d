package dispatch

import (
	"slices"

	"warren/mq"
)

// Attach adds a consumer. For a known Key it updates the settings, keeps the held messages and resets the
// link credit and the grant, because the consumer's node has resumed on a new connection.
func (q *Queue) Attach(c Consumer) error {
	i, known := q.byKey[c.Key]
	nOthers := q.nAttached
	if known && q.holders[i].attached {
		nOthers--
	}
	if nOthers > 0 && (c.Exclusive || q.otherIsExclusive(c.Key)) {
		return ErrExclusive
	}
	i = q.ensureHolder(c.Key)
	h := &q.holders[i]
	if h.inRing {
		q.removeFromRing(i)
	}
	if h.attached {
		q.removeFromTotals(i)
	} else {
		q.lastAttachOrder++
		h.attachOrder, h.attached = q.lastAttachOrder, true
		q.nAttached++
		q.nDetached -= h.nHeld
	}
	h.Consumer, h.linkMessages, h.linkBytes = c, q.linkMessages, LinkBytes
	h.heldMax = q.heldMax
	h.probation.lastNews, h.probation.lastTimeout = q.now, 0
	if c.Timeout == 0 {
		h.endProbation()
	}
	q.addToTotals(i)
	q.updateRing(i)
	q.consumersChanged()
	q.awaitAnswer(i)
	q.noteActivity(i)
	return nil
}

// LimitHeld lowers the prefetch of all present and later consumers to at most limit, until the next call.
func (q *Queue) LimitHeld(limit int) {
	if limit == q.heldMax {
		return
	}
	q.heldMax = limit
	for i := range q.holders {
		q.holders[i].heldMax = limit
		q.updateRing(int32(i))
	}
}

// IsHeldLimitReached reports whether LimitHeld stops a consumer whose own prefetch would allow more.
func (q *Queue) IsHeldLimitReached() bool {
	for i := range q.holders {
		h := &q.holders[i]
		wantsMore := h.Prefetch == 0 || int(h.Prefetch) > h.nUnsettled
		if h.attached && !h.NoAck && wantsMore && h.nUnsettled >= q.heldMax {
			return true
		}
	}
	return false
}

// SetPrefetch changes a consumer's prefetch limit. Its held messages and link credit are unchanged. It does
// nothing if k is not attached.
func (q *Queue) SetPrefetch(k Key, prefetch uint32) {
	i, ok := q.byKey[k]
	if !ok || !q.holders[i].attached {
		return
	}
	q.holders[i].Prefetch = prefetch
	q.updateRing(i)
}

// SetTimeout changes how long k may hold a delivery, including those it already holds. It does nothing if k
// is unknown.
func (q *Queue) SetTimeout(k Key, timeout uint32) {
	if i, ok := q.byKey[k]; ok {
		q.holders[i].Timeout = timeout
	}
	if timeout == 0 && q.HasProbation() {
		q.changeProbation(k, (*holder).endProbation)
	}
}

// otherIsExclusive reports whether a consumer other than k has exclusive use of the queue.
func (q *Queue) otherIsExclusive(k Key) bool {
	return q.exclusiveHolder != noHolder && q.holders[q.exclusiveHolder].Key != k
}

// Detach removes a consumer and reports whether it was attached. If requeue is set, the consumer's messages
// become ready, except those with an uncommitted settlement, because an ack sent before the channel closed
// must take effect. Messages that are not requeued stay checked out to k until they are settled or returned.
func (q *Queue) Detach(k Key, requeue bool) (existed bool) {
	i, ok := q.byKey[k]
	if !ok {
		return false
	}
	existed = q.holders[i].attached
	q.detachHolder(i)
	if requeue {
		q.forEachHeld(i, func(seq mq.Seq, s slot) {
			if s&flagSettling == 0 {
				q.requeueHeld(seq, s)
			}
		})
	}
	q.consumersChanged()
	return existed
}

// detachHolder stops deliveries to holder i, which keeps its messages.
func (q *Queue) detachHolder(i int32) {
	h := &q.holders[i]
	if h.inRing {
		q.removeFromRing(i)
	}
	if h.attached {
		h.attached = false
		q.nAttached--
		q.nDetached += h.nHeld
		q.removeFromTotals(i)
	}
	h.NoAck = false // messages that the holder claims later must be settled
	q.releaseIfUnused(i)
}

func (q *Queue) addToTotals(i int32) {
	h := &q.holders[i]
	if h.Exclusive {
		q.exclusiveHolder = i
	}
	if h.isOnProbation() {
		q.nOnProbation++
	}
	if q.singleActive && !h.TimedOut {
		q.standby.add(h, i)
	}
}

func (q *Queue) removeFromTotals(i int32) {
	h := &q.holders[i]
	if q.exclusiveHolder == i {
		q.exclusiveHolder = noHolder
	}
	if h.isOnProbation() {
		q.nOnProbation--
	}
	q.standby.remove(h)
}

// DropIncarnation removes all consumers of an incarnation and requeues their messages. This includes settling
// messages, because their settlements may never commit.
func (q *Queue) DropIncarnation(s mq.IncarnationID) {
	for _, k := range q.Keys(s) {
		i := q.byKey[k]
		q.detachHolder(i)
		q.forEachHeld(i, q.requeueHeld)
	}
	q.suspendedIncarnations = slices.DeleteFunc(q.suspendedIncarnations, func(x mq.IncarnationID) bool { return x == s })
	q.consumersChanged()
}

// RenameIncarnation transfers all state of incarnation from to incarnation to of the same node. The queue
// must have no state for to.
func (q *Queue) RenameIncarnation(from, to mq.IncarnationID) {
	for _, k := range q.Keys(from) {
		i := q.byKey[k]
		delete(q.byKey, k)
		k.Incarnation = to
		q.holders[i].Key, q.byKey[k] = k, i
	}
	if i := slices.Index(q.suspendedIncarnations, from); i >= 0 {
		q.suspendedIncarnations[i] = to
	}
}

// Suspend stops or resumes deliveries to an incarnation's consumers, including those that attach later. They
// keep their messages.
func (q *Queue) Suspend(s mq.IncarnationID, on bool) {
	if on == slices.Contains(q.suspendedIncarnations, s) {
		return
	}
	if on {
		q.suspendedIncarnations = append(q.suspendedIncarnations, s)
	} else {
		q.suspendedIncarnations = slices.DeleteFunc(q.suspendedIncarnations, func(x mq.IncarnationID) bool { return x == s })
	}
	for i := range q.holders {
		if h := &q.holders[i]; h.Incarnation == s {
			h.suspended = on
			q.updateRing(int32(i))
		}
	}
}

// AddLinkCredit returns link credit to a consumer, up to its initial credit.
func (q *Queue) AddLinkCredit(k Key, messages, bytes int) {
	if i, ok := q.byKey[k]; ok {
		h := &q.holders[i]
		// Clamp the peer's values to prevent overflow.
		h.linkMessages = min(q.linkMessages, h.linkMessages+min(max(messages, 0), 1<<30))
		h.linkBytes = min(LinkBytes, h.linkBytes+min(max(bytes, 0), 1<<30))
		q.updateRing(i)
	}
}

// DeductUnread reduces a consumer's link credit by the deliveries that its node still buffers for the client.
// AddLinkCredit restores that credit later. The credit may become negative, as after Sent.
func (q *Queue) DeductUnread(k Key, messages, bytes int) {
	if i, ok := q.byKey[k]; ok {
		q.holders[i].linkMessages -= messages
		q.holders[i].linkBytes -= bytes
		q.updateRing(i)
	}
}

// Sent counts a delivery against the consumer's grant, and deducts its size from the link credit. The credit may
// become negative, because the last message can be of any size. The consumer gets the next message when fewer
// than linkBytes (at most LinkBytes) are unread.
func (q *Queue) Sent(k Key, bytes, linkBytes int) {
	if i, ok := q.findServed(k); ok {
		q.holders[i].Delivered++
		q.holders[i].linkBytes -= bytes
		q.holders[i].withheldBytes = LinkBytes - linkBytes
		q.updateRing(i)
	}
}

// findServed returns the index of a holder. It needs no lookup for the consumer that Next has just chosen.
func (q *Queue) findServed(k Key) (i int32, ok bool) {
	i = q.lastServed
	if int(i) < len(q.holders) && q.holders[i].attached && q.holders[i].Key == k {
		return i, true
	}
	i, ok = q.byKey[k]
	return i, ok
}

// Consumers returns the number of attached consumers.
func (q *Queue) Consumers() int { return q.nAttached }

// Keys returns the keys of incarnation s that are attached or hold messages, in an arbitrary but
// deterministic order.
func (q *Queue) Keys(s mq.IncarnationID) []Key {
	var keys []Key
	for i := range q.holders {
		if h := &q.holders[i]; h.Incarnation == s && (h.attached || h.nHeld > 0) {
			keys = append(keys, h.Key)
		}
	}
	return keys
}

// Active returns the single active consumer.
func (q *Queue) Active() (Key, bool) {
	if q.activeHolder == noHolder {
		return Key{}, false
	}
	return q.holders[q.activeHolder].Key, true
}
