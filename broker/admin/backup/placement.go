package backup

import (
	"context"
	"fmt"
	"slices"

	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// placement decides in which queues a backup has a captured message:
//   - in its source, if it is neither buried nor settled, the backup has that queue, and no destination has the message.
//     A dead letter is marked, so that it waits again after a restore. It is read with the redirected messages, which
//     come last, so it does not overtake the messages that its destinations already had;
//   - otherwise in the destinations that lack it, if it is leaving its source. It is then called redirected.
type placement struct {
	router       Router
	current      meta.Current // from after the captures
	capturedAtMs int64

	sourceIDs map[mq.GroupID]uint64 // see queue.State.Source
	receipts  map[mq.QueueID]queue.Receipts
	stamps    map[mq.QueueID]queue.Stamps
	closed    map[mq.QueueID]bool
	sources   []source // the queues that may have redirected messages
	addresses addressCache
	// sourceDeleted is set if a queue with messages was deleted just after its capture. The capture does not
	// show which of them left for other queues in between.
	sourceDeleted bool
}

// source is a queue that may have redirected messages.
type source struct {
	capture captureRef
	id      mq.QueueID
	final   FinalLetters
	stamps  queue.Stamps
}

// Router routes the messages that leave their queues.
type Router interface {
	// Pack is route.Router.Pack.
	Pack(c meta.Current, x *route.Handover) (route.Parcel, error)
}

// loadPlacement prepares the captures and reads their summaries. before is a View from before the captures.
func (r *Reader) loadPlacement(ctx context.Context, pl *placement, before *meta.View) error {
	ctx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()
	summaries := make([]*summary, len(r.captures))
	if err := inParallel(len(r.captures), func(i int) (err error) {
		summaries[i], err = r.fetchSummary(ctx, r.captures[i])
		if isTransient(r.captures[i].group) {
			return nil // without receipts, its queues are taken to lack every message
		}
		return err
	}); err != nil {
		return err
	}
	pl.sourceIDs, pl.receipts, pl.closed = map[mq.GroupID]uint64{}, map[mq.QueueID]queue.Receipts{}, map[mq.QueueID]bool{}
	pl.stamps = map[mq.QueueID]queue.Stamps{}
	for i, c := range r.captures {
		if summaries[i] == nil {
			continue
		}
		pl.sourceIDs[c.group] = summaries[i].sourceID
		for _, s := range summaries[i].queues {
			if !pl.addQueue(c, &s, before) {
				return peer.ErrFrame
			}
		}
	}
	r.placement = pl
	return nil
}

// addQueue adds the summary of a queue, and reports whether it is well formed.
func (pl *placement) addQueue(c captureRef, s *queueSummary, before *meta.View) bool {
	// Two captures can have a relocated queue. If it is deleted as well, before names its group.
	q := pl.current.View().QueueByID(s.id)
	if q != nil && q.Group != c.group {
		return true
	}
	receipts, ok := queue.ParseReceipts(s.receipts)
	if len(s.receipts) > 0 && (q != nil || c.isHomeOf(before, s.id) || s.hasRecords) {
		pl.receipts[s.id] = receipts
	}
	if q != nil && len(s.stamps) > 0 {
		pl.stamps[s.id] = s.stamps
	}
	if s.closed {
		pl.closed[s.id] = true
	}

	// The queue is deleted, but its leader learned of that only after the capture.
	earlier := before.QueueByID(s.id)
	livedHere := earlier != nil && earlier.Group == c.group && earlier.Role == meta.ClientQueue
	leaderKnew := s.closed || s.final.Address != nil
	if q == nil && livedHere && !leaderKnew {
		s.final = FinalLetters{Address: address.DeadLetter(earlier, address.TimedOut), AtMs: pl.capturedAtMs}
		pl.sourceDeleted = pl.sourceDeleted || s.hasMessages && !isTransient(c.group)
	}
	if s.hasMessages && !isTransient(c.group) && (s.hasDeparting || !pl.hasQueue(s.id) && (s.hasRecords || s.final.Address != nil)) {
		pl.sources = append(pl.sources, source{c, s.id, s.final, s.stamps})
	}
	return ok
}

// isHomeOf reports whether v does not place a queue in another group than the capture's.
func (c captureRef) isHomeOf(v *meta.View, id mq.QueueID) bool {
	q := v.QueueByID(id)
	return q == nil || q.Group == c.group
}

// hasQueue reports whether a queue exists and is not closed.
func (pl *placement) hasQueue(id mq.QueueID) bool {
	return pl.current.View().QueueByID(id) != nil && !pl.closed[id]
}

// progress is how far a handover had come when its destinations were captured.
type progress struct {
	address  *address.Address // nil if it has not begun
	received bool             // a destination has, or had, the message
	lacking  []mq.QueueID     // the existing destinations that do not have it
}

func (pl *placement) progressOf(g mq.GroupID, x *record) (progress, error) {
	if x.address == nil {
		return progress{}, nil
	}
	to, destinations, err := pl.addresses.parse(x.address)
	if err != nil {
		return progress{}, fmt.Errorf("address of a handover: %w", err)
	}
	p := progress{address: to, received: to.Narrowed}
	for _, id := range destinations {
		if x.ticket != 0 && pl.receipts[id].Covers(pl.sourceIDs[g], x.ticket) {
			p.received = true
		} else if pl.hasQueue(id) {
			p.lacking = append(p.lacking, id)
		}
	}
	return p, nil
}

// staysInSource reports whether the backup has a message as work in the queue in which it was captured.
func (pl *placement) staysInSource(id mq.QueueID, x *record, p *progress) bool {
	isDeadLetter := x.rejected || p.address != nil && p.address.IsDeadLetter()
	return !p.received && !x.hasLeft() && pl.hasQueue(id) && !isDeadLetter
}

// waitingDeadLetter returns a dead letter in the form in which it is saved in its source.
func waitingDeadLetter(m mq.Stored, to *address.Address) mq.Stored {
	m.DeadLetter = to.Stored()
	return m
}

// redirect calls f with a message for each queue to which it is redirected. The caller assigns its position.
func (pl *placement) redirect(s *source, m *mq.Stored, x *record, f func(mq.QueueID, mq.Stored) error) error {
	p, err := pl.progressOf(s.capture.group, x)
	if err != nil || pl.staysInSource(s.id, x, &p) || p.received && len(p.lacking) == 0 {
		return err
	}
	if x.ticket != 0 && len(p.lacking) == 0 && !p.address.OutlivesDestinations() {
		return nil
	}
	if p.address == nil {
		if p.address = pl.addressOfUnbegun(s, m, x); p.address == nil {
			return nil
		}
	}
	canWait := !p.received && pl.hasQueue(s.id)
	if canWait && !x.hasLeft() {
		return f(s.id, waitingDeadLetter(*m, p.address))
	}
	// Like the Sender, Pack routes the message anew if all its destinations are deleted, and finds no target
	// for a message that it cannot rewrite.
	parcel, _ := pl.router.Pack(pl.current, &route.Handover{
		Address: p.address, Group: s.capture.group, Source: s.id, Seq: m.Seq, Flags: m.Flags, Priority: m.Priority, Content: m.Content,
		Annotations: m.Annotations, ExpiryMs: m.ExpiryMs, Owed: p.lacking,
	})
	saved := false
	for i := range parcel.Targets {
		t := &parcel.Targets[i]
		terms := parcel.Terms(t, func() int64 { return pl.capturedAtMs })
		flags := terms.Flags &^ t.Flags
		for _, id := range t.Queues {
			if isTransient(t.Group) || pl.closed[id] {
				continue
			}
			if err := f(id, mq.Stored{Flags: flags, Priority: parcel.Priority, ExpiryMs: terms.ExpiryMs, Content: parcel.Content}); err != nil {
				return err
			}
			saved = true
		}
	}
	if !saved && canWait && p.address.AtLeastOnce {
		return f(s.id, waitingDeadLetter(*m, p.address)) // no other queue of the backup can keep it
	}
	return nil
}

// addressOfUnbegun returns the address that the leader is about to give to a buried or rejected message, or to a
// message of a deleted queue. It returns nil if the message will be dropped.
func (pl *placement) addressOfUnbegun(s *source, m *mq.Stored, x *record) *address.Address {
	if pl.hasQueue(s.id) {
		why := address.MaxLength
		if x.settled || x.rejected {
			why = address.Rejected
		}
		return address.DeadLetter(pl.current.View().QueueByID(s.id), why)
	}
	if s.final.Address == nil {
		return nil
	}
	to := *s.final.Address
	_, held := slices.BinarySearch(s.final.Held, m.Seq)
	switch {
	case x.rejected:
		to.Why = address.Rejected
	case x.buried:
		to.Why = address.MaxLength
	case !held && s.final.AtMs != 0 && m.ExpiryMs != 0 && m.ExpiryMs <= s.final.AtMs && queue.ScheduledTime(m.ExpiryMs) == 0:
		to.Why = address.TimedOut
	default:
		return nil
	}
	return &to
}
