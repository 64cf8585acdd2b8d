package unlogged

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// Host is the node's replica of the metadata.
type Host struct {
	// Watch returns the View, and a channel that is closed when there is a newer one.
	Watch func() (*meta.View, <-chan struct{})
	// Publish replaces the View and reports its changes. It must not block or call the Overlay.
	Publish func(*meta.View, []meta.Change)
	// Commit logs operations, possibly twice, and returns when they are visible on all nodes.
	Commit func(context.Context, ...meta.Op) ([]meta.Result, error)
	// EditsWanted reports whether Publish needs meta.Edited changes.
	EditsWanted func() bool
}

// Overlay holds the unlogged changes that a node knows, and makes its own. It is safe for concurrent use.
type Overlay struct {
	lane peer.Lane
	host Host
	ctx  context.Context // ends at Stop
	stop context.CancelFunc

	mu          sync.Mutex
	copies      map[meta.Reservation]*changeList // for the reservations of the View, including this node's
	own         *reservation                     // nil between two reservations
	last        meta.Reserve                     // this node's latest request
	pausedUntil time.Time                        // no reservation begins before this time
	// exchangeDeletions counts this node's pending deletions of exchanges with if-unused.
	exchangeDeletions int
}

// New returns an Overlay without changes.
func New(lane peer.Lane, host Host) *Overlay {
	ctx, stop := context.WithCancel(context.Background())
	return &Overlay{lane: lane, host: host, ctx: ctx, stop: stop, copies: map[meta.Reservation]*changeList{}}
}

// Stop abandons this node's reservation, which then ends with the incarnation.
func (o *Overlay) Stop() { o.stop() }

func (o *Overlay) view() *meta.View {
	v, _ := o.host.Watch()
	return v
}

// changeList is a node's copy of the changes of one reservation.
type changeList struct {
	applied  uint64          // the number of changes so far
	inEffect []meta.Unlogged // the declarations and bindings that no later change has undone
}

// add records a change that had the given result.
func (l *changeList) add(c meta.Unlogged, result meta.Result) {
	l.applied++
	switch op := c.Op.(type) {
	case meta.QueueDelete:
		l.inEffect = slices.DeleteFunc(l.inEffect, func(old meta.Unlogged) bool { return old.Queue == c.Queue })
	case meta.Unbind:
		l.inEffect = slices.DeleteFunc(l.inEffect, func(old meta.Unlogged) bool {
			b, ok := old.Op.(meta.Bind)
			return ok && old.Queue == c.Queue && b.Source == op.Source && meta.CompareBindings(&b.Binding, &op.Binding) == 0
		})
	default:
		if result.Value != false { // otherwise the binding existed
			l.inEffect = append(l.inEffect, c)
		}
	}
}

func (o *Overlay) copyLocked(r meta.Reservation) *changeList {
	if o.copies[r] == nil {
		o.copies[r] = &changeList{}
	}
	return o.copies[r]
}

// applyLocked applies the next change of r, which must be a reservation of the View. If ok is false, the change
// must be logged instead, and nothing has changed.
func (o *Overlay) applyLocked(r meta.Reservation, c meta.Unlogged, reportEdits bool, author string) (result meta.Result, ok bool) {
	if _, binds := c.Op.(meta.Bind); binds && o.exchangeDeletions > 0 {
		return result, false
	}
	v, effects, result := o.view().WithUnlogged(r, []meta.Unlogged{c}, reportEdits, author)
	if result.Err != nil {
		return result, false
	}
	o.copyLocked(r).add(c, result)
	o.host.Publish(v, effects)
	return result, true
}

// A FrameUnlogged has the owner, the reservation's number, the change's number from 1, and the change. A
// FrameUnloggedAck has only the first three. In it, a change number of releaseNow asks for the Release.
const releaseNow = 0

func appendHeader(kind byte, r meta.Reservation, change uint64) []byte {
	f := append(make([]byte, 0, 128), kind)
	return fields.AppendUint(fields.AppendUint(fields.AppendUint(f, uint64(r.Owner)), r.Number), change)
}

func readHeader(p *fields.Reader) (r meta.Reservation, change uint64) {
	return meta.Reservation{Owner: mq.IncarnationID(p.Uint()), Number: p.Uint()}, p.Uint()
}

// HandleChange handles a FrameUnlogged. After a change that it cannot apply, it refuses all later ones of the
// reservation, because their numbers do not follow.
func (o *Overlay) HandleChange(from mq.NodeID, p *fields.Reader) {
	named, number := readHeader(p)
	c, err := meta.ParseUnlogged(p.Rest())
	applied := false
	o.mu.Lock()
	r, ok := o.view().Reservation(named.Owner)
	if err == nil && ok && r.Number == named.Number && number == o.copyLocked(r).applied+1 {
		_, applied = o.applyLocked(r, c, false, "")
	}
	o.mu.Unlock()
	if !applied {
		number = releaseNow
	}
	o.lane.Send(from, appendHeader(peer.FrameUnloggedAck, named, number))
}

// Rebase publishes a new state of the log, with the unlogged changes that are still in effect. changes are those
// of the log, and reportsEdits is whether they include meta.Edited changes.
func (o *Overlay) Rebase(logged *meta.View, changes []meta.Change, reportsEdits bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	v := logged
	var before []meta.Unlogged
	for r, list := range o.copies {
		before = append(before, list.inEffect...)
		if !isOpen(logged, r) {
			delete(o.copies, r)
			if o.own != nil && o.own.Reservation == r {
				o.own.atRelease = logged
			}
		} else if len(list.inEffect) > 0 {
			v, _, _ = v.WithUnlogged(r, list.inEffect, false, "")
		}
	}
	if len(before) > 0 {
		changes = mergeChanges(o.view(), v, before, changes, reportsEdits)
	}
	o.host.Publish(v, changes)
	o.releaseLateLocked()
}

func isOpen(v *meta.View, r meta.Reservation) bool {
	current, _ := v.Reservation(r.Owner)
	return current == r
}

// mergeChanges corrects the changes of the log for a node whose old View had unlogged changes. It removes the
// creations that are known, and adds what the entries did to queues that the log does not have. A Release also
// removes what the owner deleted in a frame that this node missed, but the owner has reported those edits.
func mergeChanges(old, next *meta.View, unlogged []meta.Unlogged, logged []meta.Change, reportsEdits bool) (merged []meta.Change) {
	reported, deletedExchanges := map[mq.QueueID]bool{}, map[[2]string]bool{}
	deletedByLog := func(q *meta.Queue) bool {
		_, live := next.IncarnationNode(q.Owner)
		return !live || !next.SameVHost(old, q.VHost)
	}
	logged = slices.DeleteFunc(logged, func(c meta.Change) bool {
		if x, ok := c.(meta.Edited[meta.Exchange]); ok && x.New == nil {
			deletedExchanges[[2]string{x.Old.VHost, x.Old.Name}] = true
		}
		if deleted, ok := c.(meta.QueueDeleted); ok {
			reported[deleted.Queue.ID] = true
		}
		created, ok := c.(meta.QueueCreated)
		return ok && old.QueueByID(created.Queue.ID) != nil
	})
	for _, c := range unlogged {
		was, is := old.QueueByID(c.Queue), next.QueueByID(c.Queue)
		switch b, binds := c.Op.(meta.Bind); {
		case was == nil || reported[c.Queue]:
		case binds:
			byLog := deletedByLog(was) || deletedExchanges[[2]string{b.VHost, b.Source}]
			if reportsEdits && byLog && old.HasBinding(b.Binding) && !next.HasBinding(b.Binding) {
				merged = append(merged, meta.Edited[meta.Binding]{Old: &b.Binding})
			}
		case is == nil:
			if reportsEdits && deletedByLog(was) {
				merged = append(merged, meta.Edited[meta.Queue]{Old: was})
			}
			merged = append(merged, meta.QueueDeleted{Queue: was})
		case !slices.Equal(was.Policies(), is.Policies()):
			merged = append(merged, meta.QueueChanged{Queue: is})
		}
	}
	return append(merged, logged...) // IncarnationEnded follows the deletions of its queues
}
