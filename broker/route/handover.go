package route

import (
	"encoding/binary"
	"slices"

	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// DeadLettersRemembered is the number of handovers from one source group that a queue remembers in order to
// discard duplicates; see Handover.Window. A sender must keep the number of handovers that it might resend
// below this limit.
const DeadLettersRemembered = 2048

// Handover is a message that leaves its queue for other queues: a dead letter, a message whose
// delay is over, or one that an operator moves or copies.
type Handover struct {
	*address.Address
	Group           mq.GroupID
	Source          mq.QueueID
	Seq             mq.Seq
	Flags, Priority uint8
	Content         mq.Content
	Failed          uint32 // its failed deliveries in the source queue
	Annotations     string // of its returns and its reject in the source queue
	Delivered       bool   // a consumer may have received the message; used for a recall
	ExpiryMs        int64  // as it is stored
	TrashedMs       int64  // when it was put into the trash; used for an undo
	// HoldsKey is set if the source queue has not released the message's deduplication key.
	HoldsKey bool
	// Owed lists the destination queues. It is nil before routing.
	Owed []mq.QueueID
}

// Parcel is a routed Handover: the message to enqueue, and its targets.
type Parcel struct {
	Message
	Targets []Target
	Trail   Trail
	Source  mq.QueueID
	Tag     uint64 // identifies its results
	// Cycle names the queues of a dead letter that has no Targets because it would return to the first of them.
	Cycle string
}

// Queues lists the queues of all targets.
func (p *Parcel) Queues() (all []mq.QueueID) {
	for i := range p.Targets {
		all = append(all, p.Targets[i].Queues...)
	}
	return all
}

// ParcelResult is what some queues of a parcel did with it.
type ParcelResult struct {
	Tag    uint64
	Group  mq.GroupID // to which it was sent
	Queues []mq.QueueID
	Result queue.EnqueueResult
	// Unknown is set instead of Result if the queues may have the message, for example because their node has ended.
	Unknown bool
}

// IsTaken reports whether the queues have the message. One that has buried it passes it on.
func (r *ParcelResult) IsTaken() bool { return r.Result == queue.Stored || r.Result == queue.Buried }

// ParcelConfirmer receives one result for each queue of a parcel. It must not block.
type ParcelConfirmer interface {
	ConfirmParcel(ParcelResult)
}

// Window returns the deduplication window that makes a handover enter each queue once, even if several
// leaders send it. The window remembers the given number of keys. It is used for handovers that have no
// queue.Receipt: copies, and those of old data. An in-memory group has only one leader and needs no window.
// The term lets the queue refuse a deposed leader's parcel that arrives after its key was evicted.
func (x *Handover) Window(term uint64, keys int) []queue.Window {
	w := queue.Window{ID: uint64(x.Group), Keys: uint32(keys), Key: x.identity(), Term: term}
	if _, local := x.Group.Local(); x.Why == address.Copied {
		w.ID |= copyWindowBit
	} else if local {
		return nil
	}
	return []queue.Window{w}
}

// identity returns a key that is the same for every leader that sends the message.
func (x *Handover) identity() (k queue.Key) {
	if x.Why == address.Copied {
		return x.copyKey()
	}
	binary.BigEndian.PutUint64(k[:], uint64(x.Source))
	binary.BigEndian.PutUint64(k[8:], uint64(x.Seq))
	return k
}

// Pack builds the message to enqueue and finds its queues. If x.Owed is set, the targets are those of its
// queues that still exist, regardless of current bindings. There are no targets if the exchange does not
// exist, no binding matches, a dead letter would cycle forever, or the message's vhost was deleted and
// recreated.
func (r *Router) Pack(c meta.Current, x *Handover) (Parcel, error) {
	switch v := c.View(); {
	case x.Resumes != "":
		return r.packResumed(v, x)
	case x.IsRecall():
		return r.packRecalled(v, x), nil
	case v.VHostIsNewer(x.VHost, x.Source.Source()):
		return Parcel{}, nil
	default:
		return r.packRouted(v, x)
	}
}

func (r *Router) packRouted(v *meta.View, x *Handover) (p Parcel, err error) {
	var m rewrittenMessage
	content := format.WithAnnotations(x.Content, x.Annotations)
	switch {
	case x.To != nil:
		m, err = buildMovedMessage(x.To, x.Flags, content)
	case x.Why == address.Committed, x.Why == address.Published:
		m = buildCommittedMessage(x.Flags, content)
	case x.Why == address.DelayOver:
		m, err = buildDelayedMessage(x, content, r.nowMs())
	default:
		m, err = buildDeadLetter(x.Address, x.Flags, content, r.nowMs())
	}
	if err != nil {
		return p, err
	}
	w := r.handoverWalk(v, x, &m)
	if from := v.Exchange(x.VHost, m.exchange); from != nil {
		if err := w.run(from); err != nil {
			return p, err
		}
	}
	if x.Owed != nil {
		w.restrictTargets(x.Owed)
	}
	if x.Failed > 0 && x.To == nil && anyCountsAttempts(v, w.targets) {
		failed := x.Failed + EarlierFailures(x.Flags, x.Content)
		m.content = format.WithCounts(m.content, failed, failed)
	}
	p = Parcel{Message: m.toMessage(x.Priority), Targets: w.targets, Trail: w.trail, Source: x.Source}
	if len(p.Targets) == 0 && w.skipped != "" {
		p.Cycle = describeCycle(m.deaths, w.skipped)
	}
	if (x.Why == address.Moved || x.AtLeastOnce) && HistoryOnly(p.Targets) {
		p.Targets = nil // a history keeps only its latest messages, and this one must not be dropped
	}
	p.NowMs = r.nowMs()
	return p, nil
}

// buildCommittedMessage returns a message of an atomic transaction or a compacted queue, unchanged. The queues of the
// former are fixed, and it is routed only to find the deduplication exchanges on their paths.
func buildCommittedMessage(flags uint8, c mq.Content) rewrittenMessage {
	senderKeys, _ := format.ReadSenderKeys(c) // the client's node has checked them
	return rewrittenMessage{content: c, exchange: string(c.Exchange()), keys: append([][]byte{c.RoutingKey()}, senderKeys.Keys...), flags: flags, ttlMs: format.TTL(c)}
}

func (r *Router) handoverWalk(v *meta.View, x *Handover, m *rewrittenMessage) *walk {
	w := r.newWalk(v, x.VHost, m.content, m.keys)
	w.skipQueue = func(queue string) bool { return isCycle(m.deaths, queue) }
	w.handover, w.deaths = x, m.deaths
	w.seed(x.identity())
	return w
}

// restrictTargets makes the walk's targets exactly the given queues that still exist.
func (w *walk) restrictTargets(queues []mq.QueueID) {
	w.windows = nil // no filter applies to a queue that is no longer bound
	allowed := make(map[mq.QueueID]bool, len(queues))
	for _, id := range queues {
		allowed[id] = true
	}
	for i := range w.targets {
		t := &w.targets[i]
		t.Queues = slices.DeleteFunc(t.Queues, func(id mq.QueueID) bool { return !allowed[id] })
	}
	for _, id := range queues {
		if q := w.view.QueueByID(id); q != nil && q.Role == meta.ClientQueue {
			w.addQueue(q)
		} else if q != nil && q.Role == meta.RoleFanout {
			w.addFanoutQueue(q, Subscribed)
		} else if q != nil {
			w.applyInternalQueue(w.view.Exchange(q.VHost, q.Name))
		}
	}
	w.targets = slices.DeleteFunc(w.targets, func(t Target) bool { return len(t.Queues) == 0 })
}

// MayBeFull reports whether one of the target's queues refuses messages at a length limit.
func (t Target) MayBeFull() bool { return t.Flags&queue.Refusable != 0 }
