package outbox

import (
	"sync/atomic"

	"warren/fsm/queue"
	"warren/mq"
)

// Waiter receives the outcome of one operation, once.
type Waiter struct {
	Confirm      mq.Confirmer
	Tag          uint64
	messageIndex uint32 // index of its message in the batch
	arrivalCheck uint32 // Sender.checkCount at its arrival
	// NoDeadline disables the timeout. Dead letters set it, because they would only be resent to the same
	// outbox.
	NoDeadline bool
	// Unconfirmed is set if the publisher does not use confirms. Such a waiter has no deadline either.
	Unconfirmed bool
	IfDeleted   IfDeleted
	// ConfirmIfGone reports mq.Gone as mq.Confirmed, for a queue whose messages are not needed after its node ends.
	ConfirmIfGone bool
}

// IfDeleted is the outcome of a message that no queue has stored, because all of them were deleted after the
// message was routed.
type IfDeleted uint8

const (
	ConfirmIfDeleted IfDeleted = iota // like any unroutable message
	RefuseIfDeleted                   // for a sender that keeps the message and routes it again
	ReturnIfDeleted                   // for a mandatory message; it is refused if it cannot be returned
)

// QueueConfirmer is a Confirmer that takes the result of each queue.
type QueueConfirmer interface {
	mq.Confirmer
	// Refuse is called instead of Confirm if a queue did not store the message. It must not retain refusals.
	// content may be nil, unless the message is to be returned.
	Refuse(tag uint64, refusals []queue.Span, content mq.Content)
}

// AllClosed returns the refusals of a message whose queues are all deleted.
func AllClosed() []queue.Span { return []queue.Span{{Queue: queue.AllQueues, Result: queue.Closed}} }

func areAllClosed(refusals []queue.Span) bool {
	return refusals[0].Queue == queue.AllQueues && refusals[0].Result == queue.Closed
}

// OutcomeOf returns a publisher's outcome for a message that some open queue has stored or refused. A message
// that has missed its queue, or has lost parts, is a failure, of which even a publisher without confirms learns.
func OutcomeOf(refusals []queue.Span) mq.Outcome {
	outcome := mq.Confirmed
	for _, x := range refusals {
		switch x.Result {
		case queue.Moved, queue.Incomplete:
			return mq.Rejected
		case queue.Closed:
		default:
			outcome = mq.Refused
		}
	}
	return outcome
}

// Refuse reports that some queues did not store the message. It takes ownership of content, which may be nil.
func (w Waiter) Refuse(refusals []queue.Span, content mq.Content) {
	perQueue, takesResults := w.Confirm.(QueueConfirmer)
	returner, canReturn := w.Confirm.(mq.Returner)
	switch {
	case takesResults:
		perQueue.Refuse(w.Tag, refusals, content)
	case !areAllClosed(refusals) || w.IfDeleted == ConfirmIfDeleted:
		w.Confirm.Confirm(w.Tag, OutcomeOf(refusals))
	case w.IfDeleted == ReturnIfDeleted && canReturn && content != nil:
		returner.Return(w.Tag, content)
	default:
		w.Confirm.Confirm(w.Tag, mq.Refused)
	}
}

func notifyWaiters(ws []Waiter, o mq.Outcome) {
	for _, w := range ws {
		w.Notify(o)
	}
}

// Notify reports an outcome, unless there is no Confirmer, as after a timeout.
func (w Waiter) Notify(o mq.Outcome) {
	if o == mq.Gone && w.ConfirmIfGone {
		o = mq.Confirmed
	}
	if w.Confirm != nil {
		w.Confirm.Confirm(w.Tag, o)
	}
}

// joinedConfirmer combines the outcomes of several groups. As in RabbitMQ, a queue that is deleted or has
// ended with its node is ignored if there are others.
type joinedConfirmer struct {
	remaining    atomic.Int32
	anyRejected  atomic.Bool
	anyRefused   atomic.Bool
	anyConfirmed atomic.Bool                // by a queue that still exists
	anyDeleted   atomic.Pointer[mq.Content] // set if all queues of a group are deleted; the content may be nil
	content      mq.Content                 // see Retain
	target       Waiter
}

// Join returns a Waiter for use with n groups. It notifies target once, after all n outcomes.
func Join(n int, target Waiter) Waiter {
	j := &joinedConfirmer{target: target}
	j.remaining.Store(int32(n))
	target.Confirm, target.Tag = j, 0
	return target
}

// unjoined returns the publisher's own Waiter, from which Join may have derived w.
func (w Waiter) unjoined() Waiter {
	for j, joined := w.Confirm.(*joinedConfirmer); joined; j, joined = w.Confirm.(*joinedConfirmer) {
		w = j.target
	}
	return w
}

// Retain returns a Waiter that keeps a message's content until its outcome, so that it can be returned. Only a
// message that is sent in parts needs it, because its batches are gone by then.
func Retain(content mq.Content, target Waiter) Waiter {
	w := Join(1, target)
	w.Confirm.(*joinedConfirmer).content = content
	return w
}

func (j *joinedConfirmer) Refuse(_ uint64, refusals []queue.Span, content mq.Content) {
	if !areAllClosed(refusals) {
		j.Confirm(0, OutcomeOf(refusals))
		return
	}
	if content == nil {
		content = j.content
	}
	j.anyDeleted.Store(&content)
	j.Confirm(0, mq.Gone)
}

func (j *joinedConfirmer) Confirm(_ uint64, o mq.Outcome) {
	switch o {
	case mq.Rejected:
		j.anyRejected.Store(true)
	case mq.Refused:
		j.anyRefused.Store(true)
	case mq.Confirmed:
		j.anyConfirmed.Store(true)
	}
	if j.remaining.Add(-1) > 0 {
		return
	}
	switch {
	case j.anyRejected.Load():
		o = mq.Rejected
	case j.anyRefused.Load():
		o = mq.Refused
	case j.anyConfirmed.Load():
		o = mq.Confirmed
	case j.anyDeleted.Load() != nil:
		j.target.Refuse(AllClosed(), *j.anyDeleted.Load())
		return
	}
	j.target.Confirm.Confirm(j.target.Tag, o)
}
