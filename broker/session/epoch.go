package session

import (
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// checkEpoch returns an error if a consumer cannot have the epoch in its spec.
func checkEpoch(spec *mq.ConsumeSpec) error {
	if spec.Epoch != 0 && (spec.NoAck || spec.Exclusive) {
		return mq.Errorf(mq.PreconditionFailed, "a consumer with an epoch must acknowledge its deliveries, and cannot be exclusive")
	}
	return nil
}

// handleSuperseded handles a peer.FrameSuperseded. Epochs never fall, so even a former leader's frame is valid.
func (t *tracker) handleSuperseded(p *fields.Reader) {
	var notice peer.Superseded
	p.Decode(notice.Layout)
	c := t.consumers.get(notice.Consumer)
	if p.Err() != nil || c == nil || notice.Incarnation != t.peers.IncarnationID() {
		return // under a new incarnation, the consumer is reported and refused again
	}
	c.setFlag(&c.superseded)
	c.sinkMu.Lock()
	defer c.sinkMu.Unlock()
	if c.session.removeConsumer(c) { // a consumer that is still being attached gets the error from Consume
		c.sink.Cancelled(c.queue.SupersededError())
	}
}

// keep adds a note to deliveries, which stay unacknowledged. A note that cannot be committed is reported as
// Rejected, because the caller must not act on it.
func (s *Session) keep(st mq.Settlement) error {
	if st.Note == 0 || st.Note > mq.NoteMax {
		return mq.Errorf(mq.InternalError, "note %d is out of range", st.Note)
	}
	h := s.home
	w := outbox.Waiter{}
	if st.Confirm != nil {
		w = outbox.Join(countRanges(st.Held), outbox.Waiter{Confirm: st.Confirm, Tag: st.Tag})
	}
	for rest := st.Held; len(rest) > 0; {
		n := rangeLength(rest)
		r := outbox.Settled{First: rest[0].Seq, Last: rest[n-1].Seq, Note: st.Note, Waiter: w}
		if o := h.tracker.settle(h.consumers.get(rest[0].Consumer), &rest[0], r); o != nil {
			s.markForFlush(o)
		} else if w.Confirm != nil {
			w.Confirm.Confirm(w.Tag, mq.Rejected)
		}
		rest = rest[n:]
	}
	return nil
}
