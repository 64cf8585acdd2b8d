package client

import (
	"fmt"

	"warren/mq/amqp10"
)

// assembler fills a Delivery from the pieces of an AMQP 1.0 message. The size of the body is not known in advance, so
// the delivery's lease grows with it, and the body moves to the spool when it no longer fits in memory.
type assembler struct {
	delivery  *Delivery
	splitter  amqp10.Splitter
	body      []byte // nil once the body is spooled
	bodyBytes int
}

// newAssembler waits until the connection may hold another delivery. It returns nil if the message is not wanted;
// see acquireLease.
func (t *transport) newAssembler(d *Delivery, isWanted func() bool) (*assembler, error) {
	lease, err := t.flow.acquireLease(t.lifetime.ctx, 0, 0, isWanted)
	if lease == (Lease{}) {
		return nil, err
	}
	d.Lease = lease
	a := &assembler{delivery: d}
	a.splitter.Body = a
	return a, nil
}

// add adds the next piece of the message. It skips the pieces that follow an error.
func (a *assembler) add(piece []byte) {
	if a.delivery.Err == nil {
		_, a.delivery.Err = a.splitter.Write(piece)
	}
}

// Write stores a piece of the body for the splitter.
func (a *assembler) Write(piece []byte) (int, error) {
	lease, size := &a.delivery.Lease, a.bodyBytes+len(piece)
	if size > bodyBytesMax {
		return 0, fmt.Errorf("its body is larger than %d bytes", bodyBytesMax)
	}
	if err := lease.flow.growBody(lease, a.bodyBytes, size); err != nil {
		return 0, err
	}
	a.bodyBytes = size
	if lease.spooled == nil {
		a.body = append(a.body, piece...)
		return len(piece), nil
	}
	if err := lease.spooled.append(a.body); err != nil {
		return 0, err
	}
	a.body = nil
	return len(piece), lease.spooled.append(piece)
}

// finish sets the delivery's Content or its Err.
func (a *assembler) finish() {
	d := a.delivery
	if d.Err == nil {
		d.Content, d.Err = a.splitter.Finish(a.body)
		d.Lease.Grow(len(d.Content) - len(a.body))
	}
}
