package v10

import (
	"warren/frontend/spool"
)

// linkSpool holds a link's spooled deliveries.
type linkSpool struct {
	contents  *spool.Deliveries // of those that have not begun
	remainder *spool.Deliveries // the rest of the one that is in progress
}

// SpoolWaiting implements spool.Waiter.
func (s *session) SpoolWaiting() { s.queue(itemSpool) }

// spoolWaiting moves the deliveries that wait for a session's window to the spool file.
func (w *encoder) spoolWaiting(s *session) {
	o := &s.output
	firstNew := len(o.waiting)
	for firstNew > 0 && o.waiting[firstNew-1].spooledBytes == 0 {
		firstNew--
	}
	if firstNew > 0 && o.inProgress { // it was loaded for its transfer
		w.spoolItem(o, 0)
	}
	for i := firstNew; i < len(o.waiting); i++ {
		w.spoolItem(o, i)
	}
}

// spoolItem moves a waiting item to the spool file, if it is a delivery in memory.
func (w *encoder) spoolItem(o *sessionOutput, i int) {
	it := &o.waiting[i]
	if it.kind != itemDelivery || it.spooledBytes > 0 || !w.spoolDelivery(it, i == 0 && o.inProgress) {
		return
	}
	w.conn.OutputMemory().Release(it.memoryBytes())
	if it.delivery.Memory != nil {
		it.delivery.Memory.Release()
	}
	it.spooledBytes, it.delivery.Content, it.delivery.Memory = len(it.delivery.Content), nil, nil
}

// spoolDelivery writes what is left of a delivery to the file, and reports whether it did.
func (w *encoder) spoolDelivery(it *item, inProgress bool) bool {
	ls := w.spools[it.link]
	if ls == nil {
		ls = &linkSpool{contents: w.conn.Config.Spool.NewDeliveries(), remainder: w.conn.Config.Spool.NewDeliveries()}
		w.spools[it.link] = ls
	}
	if !inProgress {
		return ls.contents.Store(it.delivery.Content)
	}
	m := &it.session.output.remainder
	if !ls.remainder.Store(m.head, m.body, m.footer) {
		return false
	}
	m.spooledBytes, m.head, m.body, m.footer = m.size(), nil, nil, nil
	return true
}

// loadDelivery brings a spooled delivery back into memory, before its transfer begins.
func (w *encoder) loadDelivery(it *item) (err error) {
	it.delivery.Content, err = w.spools[it.link].contents.Load(it.spooledBytes)
	if err != nil {
		return err
	}
	it.spooledBytes = 0
	w.conn.OutputMemory().Add(it.memoryBytes())
	w.conn.WatchPressure(it.session)
	return nil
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
