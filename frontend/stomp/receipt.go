package stomp

import (
	"context"
	"strings"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/internal/progress"
	"warren/mq"
)

// receipt is the receipt header of a frame.
type receipt struct {
	id        string
	requested bool
}

func receiptOf(f *wire.Frame) receipt {
	id, ok := f.Lookup("receipt")
	return receipt{strings.Clone(id), ok}
}

// encode returns the RECEIPT frame, or nil if none was requested.
func (r receipt) encode(v wire.Version) []byte {
	if !r.requested {
		return nil
	}
	return wire.Append(nil, v, &wire.Frame{Command: "RECEIPT", Headers: []wire.Header{{Name: "receipt-id", Value: r.id}}})
}

// response is a queued RECEIPT or ERROR. It is sent after the previous response, and after the broker has
// confirmed every operation that the client requested up to and including the frame that it responds to.
type response struct {
	receipt     receipt
	frame       []byte // an ERROR to send instead of the receipt
	omitReceipt bool   // wait for the confirms, but send no RECEIPT
	// cumulative makes the response fail if any earlier message was dropped.
	cumulative bool
	// subscriptionToStart is a subscription whose messages must follow the response.
	subscriptionToStart *subscription

	opSummary
}

// opSummary summarizes the operations (publishes and settlements) between two consecutive responses.
type opSummary struct {
	pendingOps       int
	pendingNoReceipt int        // how many pending operations are messages without a receipt, which have no deadline
	failureOutcome   mq.Outcome // the outcome of a failure that must be reported to the client; mq.Pending if none
	dropOutcome      mq.Outcome // the outcome of a dropped message that requested no receipt; mq.Pending if none
	// failureWithoutReceipt is set if the failed operation is a message without a receipt. The failure must
	// then be reported even if no response is queued after it.
	failureWithoutReceipt bool
}

func (r *response) bytes() int { return frontend.ItemBytes + len(r.frame) + len(r.receipt.id) }

// operation is the kind of a request that the broker confirms. It is stored in the lowest bits of a confirm's
// tag. The other bits hold the number of the response that waits for the confirm.
type operation uint64

const (
	publishWithoutReceipt operation = iota
	publishWithReceipt              // also used for every publish of a transaction
	settlement
	operationBits = 2
)

// responseQueue holds the responses of a connection in the order of their frames. The writeQueue's lock guards it.
type responseQueue struct {
	queue               []response
	firstResponseNumber uint64     // the number of queue[0]
	nextOutcomes        opSummary  // the operations since the last response was queued
	lastDropOutcome     mq.Outcome // the last dropOutcome among the responses that have left the queue
	failed              bool       // an operation has failed, so no further response is sent
	hasRejection        bool       // an operation other than publishWithoutReceipt had the outcome mq.Rejected
	unconfirmedCount    int        // the number of unconfirmed messages with a receipt
	usesConfirms        bool       // a message with a receipt has been published
	onConfirm           func()     // set by awaitResponses
}

// expectConfirm registers an operation, and returns the tag for its confirm.
func (o *writeQueue) expectConfirm(op operation) uint64 {
	o.Lock()
	defer o.Unlock()
	r := &o.responses
	r.nextOutcomes.pendingOps++
	if op == publishWithoutReceipt {
		r.nextOutcomes.pendingNoReceipt++
	}
	if op == publishWithReceipt {
		r.unconfirmedCount++
		r.usesConfirms = true
	}
	return (r.firstResponseNumber+uint64(len(r.queue)))<<operationBits | uint64(op)
}

// Confirm implements mq.Confirmer.
func (o *writeQueue) Confirm(tag uint64, outcome mq.Outcome) {
	op := operation(tag & (1<<operationBits - 1))
	if op == publishWithReceipt {
		o.channel.CountConfirms(!outcome.Nacked(), 1)
	}
	lost := op == publishWithoutReceipt && o.conn.ReportUnconfirmed(outcome) != nil
	o.Lock()
	r := &o.responses
	counts := &r.nextOutcomes
	if i := tag>>operationBits - r.firstResponseNumber; i < uint64(len(r.queue)) {
		counts = &r.queue[i].opSummary
	}
	if r.onConfirm != nil {
		r.onConfirm()
	}
	counts.pendingOps--
	if op == publishWithoutReceipt {
		counts.pendingNoReceipt--
	} else if outcome == mq.Rejected {
		r.hasRejection = true
	}
	if op == publishWithReceipt {
		r.unconfirmedCount--
	}
	switch {
	case !outcome.Nacked():
	case op == publishWithoutReceipt && !lost:
		// A full queue does not disconnect a publisher that asked for no receipt.
		counts.dropOutcome = outcome
	default:
		counts.failureOutcome, counts.failureWithoutReceipt = outcome, counts.failureWithoutReceipt || op == publishWithoutReceipt
	}
	o.sendDueResponsesAndUnlock()
}

// queueResponse queues a response that is sent once all earlier operations are confirmed.
func (o *writeQueue) queueResponse(r response) {
	o.Lock()
	r.opSummary, o.responses.nextOutcomes = o.responses.nextOutcomes, opSummary{}
	o.responses.queue = append(o.responses.queue, r)
	o.AddUncredited(r.bytes())
	o.sendDueResponsesAndUnlock()
}

// sendReceipt queues a receipt if the client requested one.
func (o *writeQueue) sendReceipt(r receipt) {
	if r.requested {
		o.queueResponse(response{receipt: r})
	}
}

// sendDueResponsesAndUnlock passes the responses that are due to the writer, and releases the lock. It closes the
// connection at the first failure.
func (o *writeQueue) sendDueResponsesAndUnlock() {
	r := &o.responses
	var failure *fault
	for !r.failed && failure == nil && len(r.queue) > 0 && r.queue[0].pendingOps == 0 {
		failure = o.sendResponseLocked(&r.queue[0])
		r.queue[0] = response{}
		r.queue, r.firstResponseNumber = r.queue[1:], r.firstResponseNumber+1
	}
	if !r.failed && failure == nil && r.hasRejection {
		failure = r.earlyFailure()
	}
	if !r.failed && failure == nil && len(r.queue) == 0 && r.nextOutcomes.failureWithoutReceipt {
		failure = messageRejectedFault(r.nextOutcomes.failureOutcome)
	}
	if r.failed = r.failed || failure != nil; failure == nil && len(r.queue) == 0 {
		o.Changed.Broadcast()
	}
	o.Unlock()
	if failure != nil {
		o.closeWithFault(failure)
	}
}

// earlyFailure returns the first failure among the waiting responses, provided that the only operations still
// pending before it are messages without a receipt. The broker may hold such messages for a whole outage, and
// a client that asked for a receipt must not wait that long for its error.
func (r *responseQueue) earlyFailure() *fault {
	for i := range r.queue {
		switch resp := &r.queue[i]; {
		case resp.pendingOps > resp.pendingNoReceipt:
			return nil
		case resp.failureOutcome != mq.Pending:
			return messageRejectedFault(resp.failureOutcome).withReceiptID(resp.receipt)
		}
	}
	return nil
}

// BeginHold implements mq.HoldListener.
func (o *writeQueue) BeginHold(reason string) { o.conn.BeginHold(reason) }

// EndHold implements mq.HoldListener.
func (o *writeQueue) EndHold() { o.conn.EndHold() }

// sendResponseLocked passes one response to the writer, or returns the failure that replaces it.
func (o *writeQueue) sendResponseLocked(resp *response) *fault {
	r := &o.responses
	if resp.dropOutcome != mq.Pending {
		r.lastDropOutcome = resp.dropOutcome
	}
	if resp.failureOutcome == mq.Pending && resp.cumulative {
		resp.failureOutcome = r.lastDropOutcome
	}
	if resp.failureOutcome != mq.Pending {
		return messageRejectedFault(resp.failureOutcome).withReceiptID(resp.receipt)
	}
	uncreditedBytes := resp.bytes()
	if resp.frame == nil && !resp.omitReceipt {
		resp.frame = resp.receipt.encode(o.version)
	}
	o.addLocked(item{frame: resp.frame, uncreditedBytes: uncreditedBytes})
	if resp.subscriptionToStart != nil {
		o.startSubscriptionLocked(resp.subscriptionToStart)
	}
	return nil
}

// messageRejectedFault returns the error that is STOMP's equivalent of basic.nack.
func messageRejectedFault(outcome mq.Outcome) *fault {
	cause := "a queue is unavailable or did not accept it"
	switch outcome {
	case mq.Refused:
		cause = "a queue is full"
	case mq.Gone:
		cause = "its queues were lost with their node"
	}
	return fatal(mq.PreconditionFailed, "Message rejected", "A message was not stored: %s. Reconnect, and resend the messages whose receipts are missing.\n", cause)
}

// awaitResponses waits until no response is left, and reports whether all of them succeeded. If it returns
// false, the connection is closing, and no further response is sent. Each confirm is reported as progress.
func (o *writeQueue) awaitResponses(ctx context.Context) bool {
	defer context.AfterFunc(ctx, o.BeginClosing)() // BeginClosing wakes the loop below
	o.Lock()
	defer o.Unlock()
	o.responses.onConfirm = func() { progress.Report(ctx) }
	for len(o.responses.queue) > 0 && !o.responses.failed && ctx.Err() == nil {
		o.Changed.Wait()
	}
	ok := len(o.responses.queue) == 0 && !o.responses.failed
	o.responses.failed = !ok
	return ok
}
