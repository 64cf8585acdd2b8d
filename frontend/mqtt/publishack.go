package mqtt

import (
	"context"
	"slices"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/internal/progress"
	"warren/mq"
)

const (
	// receiveMaximum is the Receive Maximum that a 5.0 client is told; see awaitReceiveQuota. Older clients cannot be
	// told, and stop being read at frontend.UncreditedBytesMax.
	receiveMaximum = 1024
	// tagQoS0 is the tag of all messages that get no acknowledgement.
	tagQoS0 = 0
)

var (
	errQueueFull = wire.Errorf(wire.QuotaExceeded, "the message was refused, because a queue is full")
	errNotStored = wire.Errorf(wire.ServerUnavailable, "the broker could not confirm a message; reconnect and send it again")
)

// pendingAck is a PUBACK, PUBREC or PUBCOMP that waits for the broker, or for an earlier one.
type pendingAck struct {
	failure  *fault
	id       uint16
	kind     wire.Type
	reason   wire.Reason
	resolved bool
}

// ackQueue holds the acknowledgements of the client's packets, in the order of those packets. The tag of an
// acknowledgement is its number on the connection, from 1. The writeQueue's lock guards the ackQueue.
type ackQueue struct {
	entries    []pendingAck
	sent       int                 // the entries at the front that are not pending any more
	total      uint64              // the tag of the last entry
	qos0       int                 // QoS 0 messages without an outcome
	unreleased map[uint16]struct{} // the QoS 2 messages of this connection whose PUBREL is due
	stopped    bool                // a failure could not be reported in its turn, so nothing more is acknowledged
	onOutcome  func()              // set during awaitOutcomes
}

func (a *ackQueue) pending() []pendingAck { return a.entries[a.sent:] }

func (a *ackQueue) hasQuota() bool { return len(a.pending()) <= receiveMaximum }

// awaitReceiveQuota stops the reader while a client is beyond the Receive Maximum, which MQTT.js and others ignore.
// It counts only the acknowledgements that wait for the broker. A message that has its PUBREC waits for the client,
// whose PUBREL is behind the rest of its burst, so counting it would stop the reader for ever.
func (c *connection) awaitReceiveQuota() {
	q := c.out
	q.Lock()
	hasQuota := q.acks.hasQuota()
	q.Unlock()
	if hasQuota {
		return
	}
	c.flush()
	q.Lock()
	defer q.Unlock()
	_ = q.WaitLocked(c.conn.Context(), func() bool { return q.acks.hasQuota() || q.IsClosingLocked() }) // the reader notices the end
}

// expectPublish registers a PUBLISH, and returns the tag for its outcome. A duplicate needs no outcome, and must not
// be published.
func (q *writeQueue) expectPublish(qos uint8, id uint16) (tag uint64, isDuplicate bool) {
	q.Lock()
	defer q.Unlock()
	a := &q.acks
	if qos == 0 {
		a.qos0++
		return tagQoS0, false
	}
	if _, isDuplicate = a.unreleased[id]; isDuplicate && qos == 2 {
		return q.addAckLocked(pendingAck{kind: wire.TypePubrec, id: id, resolved: true}), true
	}
	if qos == 1 {
		return q.addAckLocked(pendingAck{kind: wire.TypePuback, id: id}), false
	}
	if a.unreleased == nil {
		a.unreleased = map[uint16]struct{}{}
	}
	a.unreleased[id] = struct{}{}
	return q.addAckLocked(pendingAck{kind: wire.TypePubrec, id: id}), false
}

// expectRelease registers a PUBREL, and returns the tag for its outcome. That of a transient session needs none.
func (q *writeQueue) expectRelease(id uint16) (tag uint64, isDone bool) {
	q.Lock()
	defer q.Unlock()
	ack := pendingAck{kind: wire.TypePubcomp, id: id, resolved: !q.c.persistent}
	if _, known := q.acks.unreleased[id]; !known && ack.resolved {
		ack.reason = wire.PacketIdentifierNotFound
	}
	delete(q.acks.unreleased, id)
	return q.addAckLocked(ack), ack.resolved
}

func (q *writeQueue) addAckLocked(ack pendingAck) (tag uint64) {
	a := &q.acks
	if len(a.entries) == cap(a.entries) && a.sent >= len(a.entries)/2 {
		a.entries, a.sent = append(a.entries[:0], a.pending()...), 0
	}
	a.entries = append(a.entries, ack)
	a.total++
	q.AddUncredited(frontend.ItemBytes)
	if ack.resolved {
		q.sendDueAcksLocked() // finds no failure, because the entries before it were not due
	}
	return a.total
}

// Confirm implements mq.Confirmer, for all of the client's messages and PUBRELs.
func (q *writeQueue) Confirm(tag uint64, o mq.Outcome) {
	if tag == tagQoS0 {
		q.c.conn.ReportUnconfirmed(o) // QoS 0 allows the loss, so the connection stays open
	}
	switch o {
	case mq.Confirmed:
		q.resolve(tag, wire.Success, nil)
	case mq.Unroutable, mq.Gone:
		q.resolve(tag, wire.NoMatchingSubscribers, nil)
	case mq.Refused:
		q.resolve(tag, wire.QuotaExceeded, q.c.faultOf(errQueueFull, "PUBLISH"))
	default:
		q.resolve(tag, wire.ServerUnavailable, q.c.faultOf(errNotStored, "PUBLISH"))
	}
}

// BeginHold implements mq.HoldListener.
func (q *writeQueue) BeginHold(reason string) { q.c.conn.BeginHold(reason) }

// EndHold implements mq.HoldListener.
func (q *writeQueue) EndHold() { q.c.conn.EndHold() }

// resolve records the outcome for a tag, and sends the acknowledgements that are due. failure is nil for a success.
func (q *writeQueue) resolve(tag uint64, r wire.Reason, failure *fault) {
	q.Lock()
	a := &q.acks
	if tag == tagQoS0 {
		a.qos0--
	} else {
		pending := a.pending()
		pending = pending[len(pending)-1-int(a.total-tag):]
		if ack := &pending[0]; ack.kind != wire.TypePubcomp {
			q.c.channel.CountConfirms(failure == nil, 1)
		}
		q.resolveFirstLocked(pending, r, failure)
	}
	if a.onOutcome != nil {
		a.onOutcome()
	}
	hadQuota := a.hasQuota()
	fatal := q.sendDueAcksLocked()
	if q.hasNoPublishesLocked() || a.hasQuota() != hadQuota {
		q.Changed.Broadcast()
	}
	q.Unlock()
	if fatal != nil {
		q.c.close(fatal)
	}
}

func (q *writeQueue) resolveFirstLocked(pending []pendingAck, r wire.Reason, failure *fault) {
	ack := &pending[0]
	ack.resolved, ack.reason, ack.failure = true, r, failure
	switch {
	case r == wire.NoMatchingSubscribers && ack.kind == wire.TypePubcomp:
		ack.reason = wire.PacketIdentifierNotFound
	case r == wire.NoMatchingSubscribers && ack.kind == wire.TypePubrec: // a persistent session learns it only after the PUBREL
		ack.reason = wire.Success
	case failure != nil && ack.kind == wire.TypePubrec: // a failure frees the identifier, and applies to the duplicates
		delete(q.acks.unreleased, ack.id)
		for i := range pending {
			if duplicate := &pending[i]; duplicate.kind == ack.kind && duplicate.id == ack.id && duplicate.resolved {
				*duplicate = *ack
			}
		}
	}
}

// sendDueAcksLocked passes the resolved acknowledgements at the front to the writer. It returns the failure that
// must close the connection, if it meets one.
func (q *writeQueue) sendDueAcksLocked() (fatal *fault) {
	a := &q.acks
	for ; a.sent < len(a.entries) && a.entries[a.sent].resolved; a.sent++ {
		ack := &a.entries[a.sent]
		if !a.stopped && ack.failure != nil && !q.canReport(ack) {
			a.stopped, fatal = true, ack.failure
		}
		switch q.AddUncredited(-frontend.ItemBytes); {
		case a.stopped:
		case ack.failure != nil && q.explainsErrors:
			q.sendLocked(&wire.Ack{Kind: ack.kind, ID: ack.id, Reason: ack.reason, Properties: ack.failure.properties()})
		default:
			q.sendAckLocked(ack.kind, ack.id, ack.reason)
		}
	}
	return fatal
}

// canReport reports whether a failed packet gets its acknowledgement. A reason code is final: the client does not
// send the message again. So it is used only for a definite refusal. Before 5.0, a client learns of a failure only
// by a disconnect, which Config.KeepUnauthorized trades for an acknowledgement of a dropped message.
func (q *writeQueue) canReport(ack *pendingAck) bool {
	if ack.kind == wire.TypePubcomp {
		return false
	}
	if q.version == wire.V5 {
		return ack.reason == wire.NotAuthorized || ack.reason == wire.QuotaExceeded
	}
	return ack.reason == wire.NotAuthorized && q.c.config.KeepUnauthorized
}

func (q *writeQueue) hasNoPublishesLocked() bool {
	return q.acks.qos0 == 0 && len(q.acks.pending()) == 0
}

// releaseAckMemory frees the memory that a burst of messages has left behind.
func (q *writeQueue) releaseAckMemory() {
	q.Lock()
	defer q.Unlock()
	if a := &q.acks; len(a.pending()) == 0 && len(a.unreleased) == 0 {
		a.entries, a.sent, a.unreleased = nil, 0, nil
	}
}

// awaitPublishesBefore orders a SUBSCRIBE after the client's earlier messages. The first subscription with No Local
// must not overtake them, because they do not name their publisher, and is refused if they are blocked.
func (c *connection) awaitPublishesBefore(requests []subscribeRequest) {
	if c.namesPublisher() || !slices.ContainsFunc(requests, func(r subscribeRequest) bool { return r.NoLocal }) {
		c.awaitPublishes(orderTimeout)
		return
	}
	if c.callBroker(c.awaitOutcomes) == nil {
		return
	}
	for i := range requests {
		if requests[i].NoLocal {
			requests[i].err = wire.Errorf(wire.QuotaExceeded, "a subscription with No Local waits for earlier messages, which are blocked; try again")
		}
	}
}

// awaitOutcomes waits until all messages of the client have their outcome, and reports each as progress.
func (c *connection) awaitOutcomes(ctx context.Context) error {
	c.flush()
	c.out.Lock()
	defer c.out.Unlock()
	c.out.acks.onOutcome = func() { progress.Report(ctx) }
	defer func() { c.out.acks.onOutcome = nil }()
	return c.out.WaitLocked(ctx, c.out.hasNoPublishesLocked)
}

// awaitPublishes waits, up to a timeout, until all messages of the client have their outcome. It is for callers that
// proceed in either case.
func (c *connection) awaitPublishes(timeout time.Duration) {
	c.flush()
	c.out.Lock()
	defer c.out.Unlock()
	if !c.out.hasNoPublishesLocked() && !c.conn.HasOrphans() {
		ctx, cancel := context.WithTimeout(c.conn.Context(), timeout)
		defer cancel()
		_ = c.out.WaitLocked(ctx, c.out.hasNoPublishesLocked) // the caller proceeds after a timeout too
	}
}
