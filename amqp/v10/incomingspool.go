package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/internal/budget"
)

// A client may interleave the frames of messages on several links. The connection cannot wait for memory then,
// because it must read on to complete the messages that hold some. Messages that do not fit into the budget
// therefore collect in the spool's file, and return to memory one at a time when they are complete. So does
// a single large message, whose sender may be slow.

// spooledInputBytesMax limits a connection's incomplete messages on disk.
const spooledInputBytesMax = 512 << 20

func (l *link) canSpool() bool { return l.conn.Config.Spool != nil && !l.input.spoolFailed }

// mustSpool reports whether the current message belongs on disk once it has size bytes in memory.
func (l *link) mustSpool(size int) bool {
	c, in := l.conn, &l.input
	if in.spooled != nil {
		return true
	}
	if size <= max(in.reserved, frontend.ReserveAbove) || !l.canSpool() {
		return false
	}
	account := c.Config.Budget.Account(budget.Publishes)
	others := account.Used() - int64(in.reserved)
	if c.partialCount == 1 && (size <= firstReservationBytes || others == 0) {
		return false
	}
	return others+int64(l.reservationFor(size)) > account.Limit() || account.Waiting() > 0
}

// spoolPartial moves the current message to disk, followed by a frame's payload. If the disk has no room, a
// connection's only incomplete message continues in memory, and the payload is not stored.
func (l *link) spoolPartial(payload []byte) (stored bool, _ error) {
	c, in := l.conn, &l.input
	if in.spooled == nil {
		in.spooled = c.Config.Spool.NewBuffer()
	}
	size := len(in.message.payload) + len(payload)
	if c.spooledInputBytes+size > spooledInputBytesMax || in.spooled.Append(in.message.payload) != nil || in.spooled.Append(payload) != nil {
		if c.partialCount > 1 {
			return false, wire.Errorf(wire.ResourceLimitExceeded, "no room for the large messages that this connection sends at the same time; send fewer at once")
		}
		in.spoolFailed = true
		return false, l.loadPartial()
	}
	in.spooledBytes += size
	c.spooledInputBytes += size
	c.buffers.Put(in.message.payload)
	in.message.payload = nil
	l.releaseInput()
	return true, nil
}

// loadPartial returns the current message to memory, if it is on disk.
func (l *link) loadPartial() (err error) {
	in := &l.input
	defer l.clearSpooledInput()
	if in.spooledBytes == 0 {
		return nil
	}
	if err := l.reserveInput(in.spooledBytes); err != nil || l.detached {
		return err
	}
	in.message.payload, err = in.spooled.MoveTo(l.conn.buffers.Get(in.spooledBytes), in.spooledBytes)
	return err
}

// clearSpooledInput frees the current message's part of the file.
func (l *link) clearSpooledInput() {
	if in := &l.input; in.spooled != nil {
		in.spooled.Clear()
		l.conn.spooledInputBytes -= in.spooledBytes
		in.spooled, in.spooledBytes = nil, 0
	}
}
