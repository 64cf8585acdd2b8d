package v10

import (
	"math"

	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// consumerFlow is the flow state of a consumer's link. The client's credit becomes an mq.Grant, whose limit is the
// number of deliveries received so far plus the credit. The write queue's lock guards it.
type consumerFlow struct {
	deliveryCount uint32 // includes the transfers that are queued
	credit        uint32
	drain, echo   bool // the client awaits an answer
	available     uint32

	received     uint64 // the calls of Deliver
	grantNumber  uint64 // increases with each change that the broker must learn of
	flushPending bool   // a call of flush will send that grant

	// surplus holds the deliveries that arrived without credit, because the client took it back, until flush
	// returns them to their queue.
	surplus      []mq.Held
	surplusBytes int
	// The deliveries in transit behind a surplus must not overtake it, even if the client renews its credit. They
	// join the surplus until the broker has answered a drain without credit, which follows the last of them.
	stopping   bool
	stopNumber uint64 // of that drain; 0 until it is sent

	started              bool // the attach is answered
	singleActive, active bool
}

// handleFlow applies the client's credit. All flows of one read from the socket result in one grant.
func (k *consumerLink) handleFlow(frame *wire.Flow) error {
	k.conn.out.Lock()
	f := &k.flow
	if frame.LinkCredit.Set {
		inTransit := int64(int32(f.deliveryCount - frame.DeliveryCount.Value)) // serial number arithmetic
		f.credit = uint32(min(max(int64(frame.LinkCredit.Value)-inTransit, 0), math.MaxUint32))
	}
	f.drain, f.echo = frame.Drain, f.echo || frame.Echo
	if k.directReplies { // no queue holds messages for the link
		k.applyReportLocked(mq.GrantReport{Number: f.grantNumber, Drained: f.drain, Echoed: f.echo})
	}
	schedule := f.changeGrant()
	k.conn.out.Unlock()
	if schedule {
		k.conn.beforeRead(k)
	}
	return nil
}

// changeGrant makes the answers to earlier grants void. It returns true if the caller must schedule a flush.
func (f *consumerFlow) changeGrant() (schedule bool) {
	f.grantNumber++
	schedule, f.flushPending = !f.flushPending, true
	return schedule
}

// addSurplusLocked sets aside a delivery for which the link has no credit.
func (k *consumerLink) addSurplusLocked(d *mq.Delivery) {
	k.flow.surplus = append(k.flow.surplus, d.Held())
	k.flow.surplusBytes += len(d.Content)
	k.flow.stopping = !k.directReplies
	k.scheduleFlushLocked()
}

// scheduleFlushLocked has the handler send a new grant.
func (k *consumerLink) scheduleFlushLocked() {
	if k.flow.changeGrant() {
		k.conn.post(k.flush)
	}
}

// nextGrant returns the grant to send, or false while the answer to a stop is outstanding.
func (f *consumerFlow) nextGrant() (_ mq.Grant, ok bool) {
	switch {
	case !f.stopping:
		return mq.Grant{Number: f.grantNumber, Limit: f.received + uint64(f.credit), Drain: f.drain, Echo: f.echo && !f.drain}, true
	case f.stopNumber == 0:
		f.stopNumber = f.grantNumber
		return mq.Grant{Number: f.stopNumber, Limit: f.received, Drain: true}, true
	}
	return mq.Grant{}, false
}

// flush returns the surplus to its queue, and then sends the grant. It runs on the handler.
func (k *consumerLink) flush() {
	k.conn.out.Lock()
	f := &k.flow
	surplus, surplusBytes := f.surplus, f.surplusBytes
	f.surplus, f.surplusBytes, f.flushPending = nil, 0, false
	grant, hasGrant := f.nextGrant()
	k.conn.out.Unlock()
	if len(surplus) > 0 {
		k.logFailure("return deliveries without credit", k.settle(k.conn.Context(), mq.Unsent, surplus))
		k.conn.broker.Drained(k.id, len(surplus), surplusBytes)
		k.conn.broker.Flush()
	}
	if hasGrant && !k.directReplies && !k.detached {
		k.conn.broker.Grant(k.id, grant)
	}
}

// Report implements mq.GrantSink.
func (k *consumerLink) Report(r mq.GrantReport) {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	k.applyReportLocked(r)
}

// applyReportLocked sends a flow if the report answers the client or changes the active consumer. A drain's answer
// also answers an echo.
func (k *consumerLink) applyReportLocked(r mq.GrantReport) {
	f := &k.flow
	isCurrent := r.Number == f.grantNumber && !f.stopping
	if f.stopping && r.Drained && r.Number == f.stopNumber {
		f.stopping, f.stopNumber = false, 0
		k.scheduleFlushLocked()
	}
	drained, echoed := isCurrent && r.Drained, isCurrent && r.Echoed
	active := r.Active || !r.SingleActive // a waiting consumer becomes active if its queue gives up the argument
	changed := r.SingleActive && !f.singleActive || f.singleActive && active != f.active
	f.singleActive, f.active, f.available = r.SingleActive, active, uint32(min(r.Available, math.MaxUint32))
	if drained {
		f.deliveryCount, f.credit, f.drain = f.deliveryCount+f.credit, 0, false
	}
	if drained || echoed {
		f.echo = false
	}
	if f.started && (drained || echoed || changed) {
		k.sendFlowLocked(drained, changed)
	}
}

// startFlow follows the answering attach. It tells the client whether it is active, if that is known already.
func (k *consumerLink) startFlow() {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	if k.flow.started = true; k.flow.singleActive {
		k.sendFlowLocked(false, true)
	}
}

func (k *consumerLink) sendFlowLocked(drained, withActive bool) {
	f := &k.flow
	frame := wire.Flow{DeliveryCount: wire.Some(f.deliveryCount), LinkCredit: wire.Some(f.credit), Available: wire.Some(f.available), Drain: drained}
	if withActive {
		b, start := codec.Begin(nil, codec.Map)
		frame.Properties = codec.ValueOf(codec.Finish(codec.AppendBool(codec.AppendSymbol(b, activeProperty), f.active), start, 2))
	}
	k.queueFlowLocked(frame)
}
