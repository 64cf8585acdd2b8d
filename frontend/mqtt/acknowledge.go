package mqtt

import (
	"warren/frontend/mqtt/wire"
	"warren/mq"
)

// The notes that the queue of a persistent session keeps with a delivered message. They are stored, and must not
// change. Notes 1 and 2 are the QoS of the delivery; see consumer.pinQoS.
const noteReleased = 3

// ackedMax is the number of acknowledgements that the reader collects before it settles them.
const ackedMax = 64

var errNotRecorded = mq.Errorf(mq.InternalError, "the session's queue did not record an acknowledgement; connect again")

// handleDeliveryAck handles PUBACK, PUBREC and PUBCOMP.
//
// A client forgets a packet id when it gets PUBREL, and would take a repeated PUBLISH for a new message. A
// persistent session therefore sends PUBREL only after its queue has committed noteReleased.
func (c *connection) handleDeliveryAck(p *wire.Ack) error {
	s := &c.subscriber
	c.out.Lock()
	f, err := c.advanceFlightLocked(p)
	c.deliverLocked()
	s.window.shrink()
	c.out.Unlock()
	if err != nil || f.held == (mq.Held{}) {
		return err
	}
	if f.qos == 1 {
		if s.acked = append(s.acked, f.held); len(s.acked) >= ackedMax {
			s.acked = c.acknowledge(s.acked)
		}
		return nil
	}
	settlement := mq.Settlement{Verdict: mq.Ack, Held: []mq.Held{f.held}, Confirm: (*flightConfirmer)(c), Tag: uint64(p.ID)}
	if f.state == releasing {
		settlement.Verdict, settlement.Note = mq.Keep, noteReleased
	}
	return c.session.Settle(c.conn.Context(), settlement)
}

// advanceFlightLocked applies an acknowledgement to the window. It returns the flight if its queue must be told.
func (c *connection) advanceFlightLocked(p *wire.Ack) (flight, error) {
	w := &c.subscriber.window
	f, ok := w.flights[p.ID]
	isFailure := p.Reason >= wire.UnspecifiedError
	switch {
	case !ok || f.state == completing:
		// A PUBREC from before a resume may precede the repeated PUBLISH, which the client must still recognize.
		if p.Kind == wire.TypePubrec && !isFailure && !(c.subscriber.isResumed && p.ID <= derivedIDs) {
			c.out.sendAckLocked(wire.TypePubrel, p.ID, wire.PacketIdentifierNotFound)
		}
		return flight{}, nil
	case (p.Kind == wire.TypePuback) != (f.qos == 1), p.Kind == wire.TypePubcomp && f.state != released:
		return flight{}, wire.Errorf(wire.ProtocolError, "unexpected %v for packet id %d, which has QoS %d", p.Kind, p.ID, f.qos)
	case p.Kind != wire.TypePubrec, isFailure && f.state == published:
		c.channel.CountSettled(mq.Ack, 1)
		if f.state = completing; f.derived && f.qos == 2 {
			w.put(p.ID, f)
		} else {
			w.remove(p.ID)
		}
		return f, nil
	case f.state == releasing:
		return flight{}, nil
	case f.state == published && f.derived:
		f.state = releasing
		w.put(p.ID, f)
		return f, nil
	}
	c.releaseLocked(p.ID, f)
	return flight{}, nil
}

// releaseLocked queues the PUBREL of a flight.
func (c *connection) releaseLocked(id uint16, f flight) {
	f.qos, f.state = 2, released
	c.subscriber.window.put(id, f)
	c.out.sendAckLocked(wire.TypePubrel, id, wire.Success)
}

// flightConfirmer continues a flight with QoS 2 when its note or settlement is committed. The tag is the packet id.
type flightConfirmer connection

// Confirm implements mq.Confirmer.
func (fc *flightConfirmer) Confirm(tag uint64, o mq.Outcome) {
	c, id := (*connection)(fc), uint16(tag)
	if o != mq.Confirmed {
		c.close(errNotRecorded)
		return
	}
	c.out.Lock()
	defer c.out.Unlock()
	w := &c.subscriber.window
	switch f := w.flights[id]; f.state {
	case releasing:
		c.releaseLocked(id, f)
	case completing:
		w.remove(id)
		c.deliverLocked()
		w.shrink()
	}
}

// flushSubscriber settles the collected acknowledgements. The reader calls it before it blocks.
func (c *connection) flushSubscriber() {
	s := &c.subscriber
	s.acked = c.acknowledge(s.acked)
}
