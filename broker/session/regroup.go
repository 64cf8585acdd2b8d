package session

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// A queue can go to another group while clients here use it. In the moment in which it goes,
// this node keeps back what is for it. When the metadata say where it is, that gets on its
// way, and the leader there is told who consumes from the queue and what they hold: as after
// a change of leader, for one queue.

// groupOf is where a queue is now: it may have gone to another group since q was looked up.
func (h *Home) groupOf(q *meta.Queue) mq.GroupID {
	if now := h.meta.View().QueueByID(q.ID); now != nil {
		return now.Group
	}
	return q.Group
}

// askQueue asks the leader of a queue's group, wherever the queue goes meanwhile.
func (h *Home) askQueue(ctx context.Context, kind byte, q *meta.Queue, question func(mq.RunID) []byte, e *peer.OnReply) ([]byte, error) {
	if err := h.awaitReturns(ctx, q); err != nil {
		return nil, err
	}
	return h.askQueueAtOnce(ctx, kind, q, question, e)
}

// askQueueAtOnce is askQueue for a request that may overtake the returns that are kept.
func (h *Home) askQueueAtOnce(ctx context.Context, kind byte, q *meta.Queue, question func(mq.RunID) []byte, e *peer.OnReply) ([]byte, error) {
	return h.peers.AskLeaderOf(ctx, kind, func() mq.GroupID { return h.groupOf(q) }, question, e)
}

// CallQueue is askQueue for a question that does not depend on this node's run. All such
// questions begin with the queue's number.
func (h *Home) CallQueue(ctx context.Context, kind byte, q *meta.Queue, more []byte) ([]byte, error) {
	question := append(fields.AppendUint(nil, uint64(q.ID)), more...)
	return h.askQueue(ctx, kind, q, func(mq.RunID) []byte { return question }, nil)
}

// holdBack answers the leader of a group that a queue is about to leave: from now on nothing
// for the queue goes there, all that went before has been answered, and all that came from there has
// been taken.
func (h *Home) holdBack(a peer.Request, p *fields.Reader) {
	id, attempt := mq.QueueID(p.Uint()), p.Uint()
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	go func() { // ends after HoldWait at the latest
		ctx, cancel := context.WithTimeout(context.Background(), peer.HoldWait)
		defer cancel()
		err := h.meta.Await(ctx, meta.AttemptedAt(attempt))
		q := h.meta.View().QueueByID(id)
		if err != nil || !goes(q, attempt) {
			a.Fail(errAttemptOver)
			return
		}
		o, err := h.outbox(q.Group)
		if err == nil {
			err = h.expect(q)
		}
		if err != nil {
			a.Fail(err)
			return
		}
		if err = o.Hold(ctx, id, attempt); err == nil {
			// The answer comes behind deliveries, and the question behind what clients gave back.
			_, err = h.peers.CallLeader(ctx, peer.CallBarrier, q.Group, fields.AppendUint(nil, uint64(id)))
		}
		if !goes(h.meta.View().QueueByID(id), attempt) {
			h.release(o, id, attempt) // who told of its end may have come too early
		}
		if err != nil {
			a.Fail(err) // the attempt is given up, and that releases what is held
		} else {
			a.OK(nil)
		}
	}()
}

// expect closes the outbox of the group that a queue is about to go to for its messages, until follow
// has put the kept settlements there. The View names the new group a moment before that, and a
// publish that overtook an acknowledgement would be filtered as a duplicate of its message.
func (h *Home) expect(q *meta.Queue) error {
	next, err := h.outbox(q.Leaving.To)
	if err != nil {
		return err
	}
	h.resuming.RLock() // follow comes afterwards, or the View has the end of the attempt
	defer h.resuming.RUnlock()
	if goes(h.meta.View().QueueByID(q.ID), q.Leaving.Attempt) {
		next.Expect(q.ID)
	}
	return nil
}

// goes reports whether an attempt to bring a queue to another group is open.
func goes(q *meta.Queue, attempt uint64) bool {
	return q != nil && q.Leaving != nil && q.Leaving.Attempt == attempt
}

var errAttemptOver = errors.New("the queue does not go any more, or has gone")

// release sends what was held back for a queue that stays, as one step in the eyes of a new leader.
func (h *Home) release(o *outbox.Sender, id mq.QueueID, attempt uint64) {
	h.resuming.Lock()
	for _, r := range h.keptReturns.take(id) {
		h.sendReturned(r)
	}
	later := o.Release(id, attempt)
	h.resuming.Unlock()
	for _, do := range later {
		do()
	}
}

// regrouped hears that an attempt to bring a queue to another group has ended.
func (h *Home) regrouped(c *meta.QueueRegrouped) {
	old, _ := h.outbox(c.From)
	if c.Queue.Group == c.From {
		if old != nil {
			h.release(old, c.Queue.ID, c.Attempt)
		}
		return
	}
	next, _ := h.outbox(c.Queue.Group)
	for _, do := range h.follow(c.Queue, old, next) {
		do()
	}
}

// follow has consumers here go along with a queue, and returns what is to be done after that.
func (h *Home) follow(q *meta.Queue, old, next *outbox.Sender) (later []func()) {
	h.resuming.Lock()
	defer h.resuming.Unlock()
	on := h.consumers.regroup(q)
	h.followed = max(h.followed, q.Arrived)
	h.resumes[q.Group]++ // who attaches at this moment asks again
	kept := h.keptReturns.take(q.ID)
	returns := fields.AppendUint(nil, uint64(len(kept)))
	for _, r := range kept {
		returns = r.release().Append(fields.AppendUint(append(returns, r.kind), 1)) // a list of one
	}
	if old == nil || next == nil {
		return nil // this node has no run: its clients have nothing that they could settle
	}
	settled, later := old.Left(q.ID)
	for _, s := range settled {
		next.Add(q.ID, s)
	}
	next.Here(q.ID)
	next.SendAll() // ahead of what the leader is told: what is settled is not held
	if k, ok := h.peers.Leader(q.Group); ok {
		f := fields.AppendUint([]byte{peer.FrameRegrouped}, uint64(q.Group))
		f = fields.AppendUint(fields.AppendUint(f, k.Term), uint64(q.ID))
		f, unread, tail := h.appendHeld(f, on, nil)
		// An older leader ignores the returns: it finds the messages ready, and counts no attempt.
		h.peers.Send(k.Node, slices.Concat(f, unread, returns, tail))
	}
	return later
}

// keptReturns are the returns to queues that are about to leave their group, whose log takes no more
// counts. The messages stay held until it is known where the queue is. Then the returns reach its
// leader ahead of the settlements, publishes and requests that came after them.
type keptReturns struct {
	mu sync.Mutex
	of map[mq.QueueID][]returned
}

func (k *keptReturns) add(id mq.QueueID, r returned) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.of == nil {
		k.of = map[mq.QueueID][]returned{}
	}
	k.of[id] = append(k.of[id], r)
}

func (k *keptReturns) has(id mq.QueueID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.of[id]) > 0
}

func (k *keptReturns) take(id mq.QueueID) []returned {
	k.mu.Lock()
	defer k.mu.Unlock()
	kept := k.of[id]
	delete(k.of, id)
	return kept
}

// keepReturn keeps a return if its queue is about to leave, and reports whether it did. Runs with
// resuming read.
func (h *Home) keepReturn(r returned) bool {
	id, o := r.held[0].Queue, h.knownOutbox(h.groupOfHeld(r.c, &r.held[0]))
	switch {
	case o == nil:
		return false
	case r.kind == peer.FrameReject: // it has no place to keep, and an older leader must not miss it
		return o.Later(id, func() { h.giveBackLate(r.kind, r.c, r.held) })
	case !o.Later(id, r.tidy):
		return false
	}
	h.keptReturns.add(id, r)
	return true
}

// awaitReturns waits until the returns that are kept for a queue are on their way.
func (h *Home) awaitReturns(ctx context.Context, q *meta.Queue) error {
	if !h.keptReturns.has(q.ID) {
		return nil
	}
	g := h.groupOf(q)
	if o := h.knownOutbox(g); o != nil {
		return h.peers.Explain(ctx, g, o.SendSettled(ctx, q.ID))
	}
	return nil
}

// know takes a consumer in, with the group that its queue is in.
func (h *Home) know(c *consumer) {
	h.resuming.RLock() // a queue that goes to another group now takes the consumer with it, or has gone
	defer h.resuming.RUnlock()
	h.consumers.add(c, cmp.Or(h.meta.View().QueueByID(c.queue.ID), c.queue))
}

// split is where the queues of a target are by now, and who waits for each part so that w is told once.
// If all of them were deleted meanwhile, w is told at once.
func (h *Home) split(t *route.Target, w outbox.Waiter) (parts []route.Target, each outbox.Waiter) {
	v := h.meta.View()
	for _, id := range t.Queues {
		q := v.QueueByID(id)
		if q == nil {
			continue
		}
		at := 0
		for at < len(parts) && parts[at].Group != q.Group {
			at++
		}
		if at == len(parts) {
			part := *t
			part.Group, part.Queues = q.Group, nil
			parts = append(parts, part)
		}
		parts[at].Queues = append(parts[at].Queues, id)
	}
	switch {
	case w.Confirm == nil:
	case len(parts) == 0:
		w.Confirm.Confirm(w.Tag, mq.Confirmed)
	case len(parts) > 1:
		w = outbox.Join(len(parts), w)
	}
	return parts, w
}

// sendSplit sends a message for queues some of which have gone elsewhere since it was routed.
func (s *Session) sendSplit(ctx context.Context, t *route.Target, m *route.Message, w outbox.Waiter) error {
	if err := s.home.meta.AwaitFollowed(ctx); err != nil { // or the same outbox would answer the same
		return err
	}
	parts, w := s.home.split(t, w)
	for i := range parts {
		if err := s.send(ctx, &parts[i], m, w); err != nil {
			return err
		}
	}
	return nil
}
