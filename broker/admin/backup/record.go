package backup

import (
	"bytes"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// selection determines the messages of a page.
type selection uint8

const (
	// selectOnce selects all queues. The capture frees the messages before the page.
	selectOnce      selection = iota
	selectAll                 // all queues, whose messages may be read again
	selectQueue               // one queue
	selectDeparting           // the departing messages of one queue
	selectEntries             // the entries of one compacted queue
)

// record is the state of a message's handover. The zero value means that it has none.
type record struct {
	buried   bool
	rejected bool // its handover has not begun
	// settled is set for a dead letter of a queue with atomic transactions. The backup may have the results of
	// a transaction that rejected it, so a restore must not deliver it again. It is also set for a message that
	// a compacted queue hands over, whose key is free.
	settled bool
	ticket  queue.Ticket
	address []byte // nil until its handover has begun
}

// The bits of an encoded record.
const (
	recordBuried = 1 << iota
	recordRejected
	recordAddress     // a ticket and an address follow
	recordSameAddress // a ticket follows, and the address is the last one in the page
	recordSettled
)

func (c *Capture) recordOf(q mq.QueueID, seq mq.Seq) record {
	s := c.queues[q]
	h, ok := s.handovers.Get(seq)
	x := record{buried: s.notes[seq].Buried, rejected: ok && h.Address == nil, ticket: h.Ticket, address: h.Address}
	x.settled = s.isAtomic && x.rejected || s.isCompacted && ok
	if s.isAtomic && x.address != nil {
		to, _, err := c.addresses.parse(x.address) // the Reader reports an error
		x.settled = err == nil && to.IsDeadLetter()
	}
	return x
}

// hasLeft reports whether a message does not belong to its queue, even if no destination has it.
func (x *record) hasLeft() bool { return x.buried || x.settled }

// isDeparting reports whether a message may not belong to its queue in the backup, even if the backup has the
// queue: it has left, it is a dead letter, or its address lists destinations, which may have it.
func (c *Capture) isDeparting(q mq.QueueID, seq mq.Seq) bool {
	x := c.recordOf(q, seq)
	if x.hasLeft() || x.address == nil {
		return x.hasLeft() || x.rejected
	}
	to, destinations, err := c.addresses.parse(x.address)
	return len(destinations) > 0 || err == nil && to.IsDeadLetter()
}

// append encodes the record. lastAddress is the last address in the page.
func (x *record) append(b []byte, lastAddress *[]byte) []byte {
	var bits byte
	if x.buried {
		bits |= recordBuried
	}
	if x.rejected {
		bits |= recordRejected
	}
	if x.settled {
		bits |= recordSettled
	}
	switch {
	case x.address == nil:
		return append(b, bits)
	case bytes.Equal(x.address, *lastAddress):
		return fields.AppendUint(append(b, bits|recordSameAddress), uint64(x.ticket))
	}
	*lastAddress = x.address
	return fields.AppendBytes(fields.AppendUint(append(b, bits|recordAddress), uint64(x.ticket)), x.address)
}

func readRecord(p *fields.Reader, lastAddress *[]byte) record {
	bits := p.Byte()
	x := record{buried: bits&recordBuried != 0, rejected: bits&recordRejected != 0, settled: bits&recordSettled != 0}
	if bits&(recordAddress|recordSameAddress) != 0 {
		x.ticket = queue.Ticket(p.Uint())
		if bits&recordAddress != 0 {
			*lastAddress = p.Bytes()
		}
		x.address = *lastAddress
	}
	return x
}
