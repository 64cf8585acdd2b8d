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

// DeadLettersRemembered is how many handovers without a ticket a queue remembers of one group.
// The sender must keep the number of those that may be sent again below it.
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
	// Owed are the queues that it was routed to and that do not have it yet; nil before it is routed.
	Owed []mq.QueueID
	// Shown says that live tails have seen an earlier attempt, whose route was discarded.
	Shown bool
}

// Parcel is a Handover that is routed: the message as it arrives, and its targets.
type Parcel struct {
	Message
	Targets []Target
	Trail   Trail
	Source  mq.QueueID // parcels of one source keep their order
	Tag     uint64     // of its confirm
}

// Queues lists the queues of all targets.
func (p *Parcel) Queues() (all []mq.QueueID) {
	for i := range p.Targets {
		all = append(all, p.Targets[i].Queues...)
	}
	return all
}

// Refusable reports whether one of its queues may refuse the parcel.
func (p *Parcel) Refusable() bool {
	return slices.ContainsFunc(p.Targets, func(t Target) bool { return t.Flags&queue.Refusable != 0 })
}

// ParcelConfirmer is told the outcome of each parcel once.
type ParcelConfirmer interface {
	mq.Confirmer
	// Owed replaces Confirm when some queues have the parcel and those in owed do not.
	Owed(tag uint64, o mq.Outcome, owed []mq.QueueID)
}

// Window makes a handover without a ticket enter each of its queues once, however many leaders
// send it. That serves copies, and all handovers below feature level 9. A group in a node's memory
// has no second leader and needs none. The term keeps out a deposed leader's parcel that arrives
// after its key was forgotten: the queue refuses it. keys is the size of the window.
func (x *Handover) Window(level int, term uint64, keys int) []queue.Window {
	w := queue.Window{ID: uint64(x.Group), Keys: uint32(keys), Key: x.identity()}
	if _, local := x.Group.Local(); x.Why == address.Copied {
		w.ID |= copyWindowBit
	} else if local {
		return nil
	}
	if level >= meta.LevelFenced {
		w.Term = term
	}
	return []queue.Window{w}
}

// identity is the same for every leader that sends the message.
func (x *Handover) identity() (k queue.Key) {
	if x.Why == address.Copied {
		return x.copyKey()
	}
	binary.BigEndian.PutUint64(k[:], uint64(x.Source))
	binary.BigEndian.PutUint64(k[8:], uint64(x.Seq))
	return k
}

// Pack makes the message that arrives, and finds its queues. If x.Owed is set they are those of
// it that still exist, whatever the bindings are by now. There are no targets if the exchange
// does not exist, no binding matches, a dead letter would cycle for ever, or the vhost of the
// message was deleted and another has its name.
func (r *Router) Pack(c meta.Current, x *Handover) (p Parcel, err error) {
	v := c.View()
	if v.VHostIsNewer(x.VHost, x.Source) {
		return p, nil
	}
	var m republished
	switch {
	case x.To != nil:
		m, err = republishMoved(x.To, x.Flags, x.Content)
	case x.Why == address.DelayOver:
		m, err = undelay(x.Queue, x.Flags, x.Content)
	default:
		m, err = republish(x.Address, x.Flags, x.Content, r.nowMs())
	}
	if err != nil {
		return p, err
	}
	if v.Level() < meta.LevelBlindKeys {
		m.content = format.HideBlindKeys(m.content)
	}
	w := r.handoverWalk(v, x, &m)
	if from := v.Exchange(x.VHost, m.exchange); from != nil {
		if err := w.run(from); err != nil {
			return p, err
		}
	}
	if x.Owed != nil {
		w.restrict(x.Owed)
	}
	p = Parcel{Message: m.outgoing(x.Priority), Targets: splitRefusable(w.targets), Trail: w.trail, Source: x.Source}
	if (x.Why == address.Moved || x.AtLeastOnce) && HistoryOnly(p.Targets) {
		p.Targets = nil // a history keeps only its latest messages, and this one must not be dropped
	}
	p.NowMs = r.nowMs()
	return p, nil
}

func (r *Router) handoverWalk(v *meta.View, x *Handover, m *republished) *walk {
	w := r.walk(v, x.VHost, m.content, m.keys)
	w.avoid = func(queue string) bool { return isCycle(m.deaths, queue) }
	w.handover, w.deaths = x, m.deaths
	w.seed(x.identity())
	return w
}

// restrict makes the walk reach exactly those of some queues that exist.
func (w *walk) restrict(queues []mq.QueueID) {
	w.windows = nil // a queue that no binding reaches any more is behind no filter
	missing := make(map[mq.QueueID]bool, len(queues))
	for _, id := range queues {
		missing[id] = true
	}
	for i := range w.targets {
		t := &w.targets[i]
		t.Queues = slices.DeleteFunc(t.Queues, func(id mq.QueueID) bool { return !missing[id] })
	}
	for _, id := range queues {
		if q := w.view.QueueByID(id); q != nil && q.Role == meta.ClientQueue {
			w.addQueue(q)
		} else if q != nil {
			w.applyInternalQueue(w.view.Exchange(q.VHost, q.Name))
		}
	}
}

// splitRefusable gives each queue that may refuse a message a target of its own, so that it is
// answered for separately. Targets without queues are left out.
func splitRefusable(targets []Target) (out []Target) {
	for _, t := range targets {
		step := max(1, len(t.Queues))
		if t.Flags&queue.Refusable != 0 {
			step = 1
		}
		for queues := range slices.Chunk(t.Queues, step) {
			t.Queues = queues
			out = append(out, t)
		}
	}
	return out
}
