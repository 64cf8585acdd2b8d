package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/internal/budget"
)

// A client may interleave the frames of messages on several links. The connection cannot wait for memory then,
// because it must read on to complete the messages that hold some. Messages that do not fit into the budget
// therefore collect in the spool's file, and return to memory one at a time when they are complete.

// spooledInputBytesMax limits a connection's incomplete messages on disk.
const spooledInputBytesMax = 512 << 20

// mustSpool reports whether the current message belongs on disk once it has size bytes in memory.
func (l *link) mustSpool(size int) bool {
	c, in := l.conn, &l.input
	if in.spooled != nil {
		return true
	}
	if c.partialCount == 1 || size <= max(in.reserved, frontend.ReserveAbove) || c.Config.Spool == nil {
		return false
	}
	account := c.Config.Budget.Account(budget.Publishes)
	return account.Used()+int64(2*size-in.reserved) > account.Limit()
}

// spoolPartial moves the current message to disk, followed by a frame's payload.
func (l *link) spoolPartial(payload []byte) error {
	c, in := l.conn, &l.input
	if in.spooled == nil {
		in.spooled = c.Config.Spool.NewBuffer()
	}
	for _, part := range [][]byte{in.message.payload, payload} {
		in.spooledBytes += len(part)
		if c.spooledInputBytes += len(part); c.spooledInputBytes > spooledInputBytesMax || in.spooled.Append(part) != nil {
			return wire.Errorf(wire.ResourceLimitExceeded, "no room for the large messages that this connection sends at the same time; send fewer at once")
		}
	}
	c.buffers.Put(in.message.payload)
	in.message.payload = nil
	l.releaseInput()
	return nil
}

// loadPartial returns the current message to memory, if it is on disk.
func (l *link) loadPartial() (err error) {
	in := &l.input
	if in.spooled == nil {
		return nil
	}
	if err := l.reserveInput(in.spooledBytes); err != nil || l.detached {
		return err
	}
	in.message.payload, err = appendSpooled(l.conn.buffers.Get(in.spooledBytes), in.spooled, in.spooledBytes)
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
