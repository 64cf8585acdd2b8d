package v10

import (
	"errors"
	"slices"
	"time"

	"warren/frontend/spool"
	"warren/mq"
)

// Deliveries that wait for a session's window never reach the socket, so the connection's spool does not see them.
// While the node's memory for output is under pressure, the encoder therefore moves them to the spool file itself.
// Otherwise one client could stop all consumers of its node. Their link credit is not returned, which bounds the
// file.

// spoolCheckInterval is how often a session whose window is closed checks for memory pressure.
const spoolCheckInterval = 50 * time.Millisecond

// linkSpool holds a link's spooled deliveries.
type linkSpool struct {
	contents  *spool.Buffer // of those that have not begun, in order
	remainder *spool.Buffer // the rest of the one that is in progress
	failed    bool          // the file is full or broken, so further deliveries stay in memory
}

// scheduleSpoolCheck has checkSpool called soon, unless that is already scheduled.
func (w *encoder) scheduleSpoolCheck(s *session) {
	if w.conn.Config.Spool != nil && !s.output.spoolCheckScheduled {
		s.output.spoolCheckScheduled = true
		time.AfterFunc(spoolCheckInterval, func() { s.queue(itemSpoolCheck) })
	}
}

// checkSpool spools a session's waiting deliveries if memory is under pressure, and otherwise checks again later.
func (w *encoder) checkSpool(s *session) {
	o, memory := &s.output, w.conn.OutputMemory()
	o.spoolCheckScheduled = false
	if !memory.Account.UnderPressure() {
		if len(o.waiting) > 0 {
			w.scheduleSpoolCheck(s)
		}
		return
	}
	for i := range o.waiting {
		it := &o.waiting[i]
		if it.kind != itemDelivery || it.spooledBytes > 0 || !w.spoolDelivery(it, i == 0 && o.inProgress) {
			continue
		}
		memory.Release(it.memoryBytes())
		if it.delivery.Memory != nil {
			it.delivery.Memory.Release()
		}
		it.spooledBytes, it.delivery.Content, it.delivery.Memory = len(it.delivery.Content), nil, nil
	}
}

// spoolDelivery writes what is left of a delivery to the file, and reports whether it did.
func (w *encoder) spoolDelivery(it *item, inProgress bool) bool {
	ls := w.spools[it.link]
	if ls == nil {
		ls = &linkSpool{contents: w.conn.Config.Spool.NewBuffer(), remainder: w.conn.Config.Spool.NewBuffer()}
		w.spools[it.link] = ls
	}
	switch m := &it.session.output.remainder; {
	case ls.failed:
	case !inProgress:
		ls.failed = ls.contents.Append(it.delivery.Content) != nil
	case errors.Join(ls.remainder.Append(m.head), ls.remainder.Append(m.body), ls.remainder.Append(m.footer)) != nil:
		ls.failed = true
	default:
		m.spooledBytes, m.head, m.body, m.footer = m.size(), nil, nil, nil
	}
	return !ls.failed
}

// loadDelivery brings a spooled delivery back into memory, before its transfer begins.
func (w *encoder) loadDelivery(it *item) (err error) {
	if it.delivery.Content, err = appendSpooled(mq.Uncleared(it.spooledBytes), w.spools[it.link].contents, it.spooledBytes); err != nil {
		return err
	}
	it.spooledBytes = 0
	w.conn.OutputMemory().Add(it.memoryBytes())
	w.scheduleSpoolCheck(it.session)
	return nil
}

// appendSpooled moves the oldest n bytes of b to dst.
func appendSpooled(dst []byte, b *spool.Buffer, n int) ([]byte, error) {
	dst = slices.Grow(dst, n)[:len(dst)+n]
	if err := b.Peek(dst[len(dst)-n:]); err != nil {
		return nil, err
	}
	b.Discard(n)
	return dst, nil
}

// clearSpool frees a link's part of the file.
func (w *encoder) clearSpool(l *link) {
	if ls := w.spools[l]; ls != nil {
		ls.contents.Clear()
		ls.remainder.Clear()
		delete(w.spools, l)
	}
}

func (w *encoder) clearAllSpools() {
	for l := range w.spools {
		w.clearSpool(l)
	}
}
