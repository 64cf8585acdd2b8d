package shard

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"warren/broker/arguments"
	"warren/broker/route"
	"warren/mq"
)

// Dead letters are handed over once. The leader withdraws the message
// from its queue, publishes it to the dead-letter exchange through the
// outboxes of its own node, and only when every queue that it reaches has it
// committed does it propose to drop the original. A leader that ends in
// between takes its knowledge of the withdrawal with it: the message is in its
// queue again, and is handed out, or expires, once more; the queues that have its
// dead letter already remember that (see route.DeadLettersRemembered).

// Bounds of what is on its way to dead-letter exchanges from one group. The
// rest waits as names of messages that are still in their queues.
const (
	deadLettersInFlight      = route.DeadLettersRemembered / 4 // see deadLetters.room
	deadLettersInFlightBytes = 4 << 20
	// deadLettersBatch is how many are looked up at once, which is done while
	// nothing else happens in the group.
	deadLettersBatch = 64
	// deadLetterRetry is how long a dead letter waits that could not be delivered
	// because a node had just ended or no metadata leader answered, or for the
	// first time because a queue was full.
	deadLetterRetry = 200 * time.Millisecond
)

// deadLetter is a message that leaves its queue for the dead-letter exchange.
type deadLetter struct {
	route.DeadLetter      // its content is set when its turn has come
	near             bool // the dead letter that left the queue before it was of a message close by
	tries            uint // how often a full queue refused it
	refusals         uint // the same of one that is moved or copied
	unsure           bool // one that is moved, and that its queues may have
}

// deadLetters is a leading shard's way to the dead-letter exchanges. Its
// goroutine lives from the first dead letter to Follow.
type deadLetters struct {
	kick    chan struct{} // cap 1: there is something to do
	stop    context.CancelFunc
	pending pending // guarded by Replica.mu
	// gone are dead letters that need not be sent again and whose originals are still
	// there: dropping them is not committed yet. Guarded by Replica.mu.
	gone map[place]struct{}

	mu      sync.Mutex
	answers []deadLetterAnswer // guarded by mu; at most deadLettersInFlight
}

type deadLetterAnswer struct {
	tag     uint64
	outcome mq.Outcome
	owed    []mq.QueueID
}

// leave takes a message out of its queue by the leader's decision: to the
// dead-letter exchange if there is one, and else for good. Runs with mu held;
// the caller ends with settleDropped.
func (s *Replica) leave(q *ledQueue, seq mq.Seq, why route.Reason) {
	switch why {
	case route.TimedOut:
		s.stats.Expired++
	case route.TooMany:
		s.stats.Overflowed++
	}
	if !q.rules.DeadLetter {
		q.d.Withdraw(seq)
		q.drop(seq)
		return
	}
	if why == route.TimedOut {
		q.d.Expire(seq)
	} else {
		q.d.Withdraw(seq)
	}
	s.send(q, deadLetter{DeadLetter: route.DeadLetter{Seq: seq, Why: why}})
}

// send puts a message on its way to other queues. Runs with mu held.
func (s *Replica) send(q *ledQueue, x deadLetter) {
	l := s.lead
	if l.deadLetters == nil {
		ctx, stop := context.WithCancel(context.Background())
		l.deadLetters = &deadLetters{
			kick: make(chan struct{}, 1), stop: stop, pending: pending{of: map[mq.QueueID]*pendingQueue{}}, gone: map[place]struct{}{},
		}
		go l.deadLetters.run(ctx, s, l) // ends at Follow
	}
	x.Queue, x.near = q.rec, max(x.Seq, q.lastDeadLetter)-min(x.Seq, q.lastDeadLetter) <= deadLettersNear
	q.lastDeadLetter = x.Seq
	l.deadLetters.pending.add(false, x)
	l.deadLetters.wake()
}

func (d *deadLetters) wake() {
	select {
	case d.kick <- struct{}{}:
	default:
	}
}

// Confirm hears that a dead letter has arrived, or may not have.
func (d *deadLetters) Confirm(tag uint64, o mq.Outcome) {
	d.hear(deadLetterAnswer{tag: tag, outcome: o})
}

// Owed hears that some queues have not got a dead letter.
func (d *deadLetters) Owed(tag uint64, o mq.Outcome, owed []mq.QueueID) {
	d.hear(deadLetterAnswer{tag, o, owed})
}

func (d *deadLetters) hear(a deadLetterAnswer) {
	d.mu.Lock()
	d.answers = append(d.answers, a)
	d.mu.Unlock()
	d.wake()
}

// inFlight are the dead letters that await their confirms. They belong to the
// goroutine of deadLetters.
type inFlight struct {
	byTag   map[uint64]deadLetter
	last    uint64 // tag
	oldest  uint64 // none in flight has a lower tag
	bytes   int
	refused int  // dead letters, in flight or not, that a full queue has refused
	lossy   bool // some were dropped since refused was 0
	nowhere int  // dropped for want of a queue since the log was told
	told    time.Time
}

func (d *deadLetters) run(ctx context.Context, s *Replica, l *lead) {
	f := inFlight{byTag: map[uint64]deadLetter{}}
	for {
		select {
		case <-d.kick:
		case <-ctx.Done():
			return
		}
		d.takeConfirms(s, l, &f)
		for {
			batch := s.takeDeadLetters(l, &f)
			if len(batch) == 0 {
				break
			}
			d.forward(ctx, s, l, &f, batch)
		}
	}
}

// takeConfirms handles the confirms that have come in.
func (d *deadLetters) takeConfirms(s *Replica, l *lead, f *inFlight) {
	d.mu.Lock()
	answers := d.answers
	d.answers = nil
	d.mu.Unlock()
	var arrived, again, refused, moved []deadLetter
	for _, a := range answers {
		x := f.remove(a.tag)
		if len(a.owed) > 0 {
			x.Owed = a.owed
		}
		if x.To != nil {
			moved = append(moved, x.answered(a.outcome))
			continue
		}
		switch a.outcome {
		case mq.Confirmed:
			f.done(&x)
			arrived = append(arrived, x)
		case mq.Refused:
			refused = append(refused, x)
		default:
			again = append(again, x) // the node that held one of its queues has ended
		}
	}
	s.deadLettersDone(l, arrived, len(arrived))
	s.retryLater(l, again, deadLetterRetry)
	s.deadLettersRefused(l, f, refused)
	s.moveAnswered(l, moved)
}

// remove takes a dead letter off what is in flight.
func (f *inFlight) remove(tag uint64) deadLetter {
	x := f.byTag[tag]
	delete(f.byTag, tag)
	f.bytes -= len(x.Content)
	x.Content = nil
	return x
}

// forward sends a batch. That a dead letter reaches no queue counts only if a View
// says so that is certainly new enough.
func (d *deadLetters) forward(ctx context.Context, s *Replica, l *lead, f *inFlight, batch []route.DeadLetter) {
	nowhere := batch
	sure, err := d.awaitRouting(ctx, s, l, f)
	if err == nil {
		nowhere = s.host.Forward(batch, d)
	}
	if len(nowhere) == 0 {
		return
	}
	if err == nil && !sure {
		if err = s.host.ReadIndex(ctx); err == nil {
			nowhere = s.host.Forward(nowhere, d)
		}
	}
	back := make([]deadLetter, len(nowhere))
	for i := range nowhere {
		back[i] = f.remove(nowhere[i].Tag)
	}
	if err != nil {
		s.retryLater(l, back, deadLetterRetry)
		return
	}
	var kept, dropped, moved []deadLetter
	for _, x := range back {
		if x.To != nil {
			moved = append(moved, x.lost())
			continue
		}
		if arguments.RulesOf(x.Queue).NeverDropped && len(x.Owed) == 0 {
			kept = append(kept, x) // until something is bound
			continue
		}
		f.done(&x)
		dropped = append(dropped, x)
	}
	s.moveAnswered(l, moved)
	s.deadLettersRefused(l, f, kept)
	s.deadLettersDone(l, dropped, 0)
	f.unrouted(s.slog, dropped)
}

// awaitRouting waits until this node may route, or leads no more. No dead letter can go before that,
// and one that was put back meanwhile would be overtaken by later ones.
func (d *deadLetters) awaitRouting(ctx context.Context, s *Replica, l *lead, f *inFlight) (sure bool, err error) {
	for {
		if sure, err := s.host.MayRoute(ctx); err == nil {
			return sure, nil
		}
		select {
		case <-time.After(deadLetterRetry):
			d.takeConfirms(s, l, f)
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// unroutedEvery is how often the log tells of dead letters that reach no queue.
const unroutedEvery = time.Minute

// unrouted tells the log of dead letters that were dropped since no queue takes them.
func (f *inFlight) unrouted(log *slog.Logger, dropped []deadLetter) {
	f.nowhere += len(dropped)
	if len(dropped) == 0 || time.Since(f.told) < unroutedEvery {
		return
	}
	q := dropped[0].Queue
	log.Warn("messages dropped that left their queue and reached no other: nothing is bound to its dead-letter exchange for them",
		"vhost", q.VHost, "queue", q.Name, "messages", f.nowhere)
	f.nowhere, f.told = 0, time.Now()
}

// takeDeadLetters takes the next dead letters that may be sent. Those whose messages
// have gone meanwhile, with their queues, are forgotten.
func (s *Replica) takeDeadLetters(l *lead, f *inFlight) (batch []route.DeadLetter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead != l {
		return nil
	}
	for d := l.deadLetters; len(batch) < deadLettersBatch && d.room(f); {
		ln := d.pending.next()
		if ln == nil {
			break
		}
		batch = s.takeFrom(l, f, ln, batch)
	}
	return batch
}

// deadLettersDone drops the originals of dead letters that need not be sent again.
func (s *Replica) deadLettersDone(l *lead, gone []deadLetter, arrived int) {
	if len(gone) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.DeadLettered += uint64(arrived)
	s.stats.LettersDropped += uint64(len(gone) - arrived)
	if s.lead != l {
		return // sent again by whoever leads now
	}
	for _, x := range gone {
		st := s.state.Queue(x.Queue.ID)
		if q := l.queues[x.Queue.ID]; q != nil && st != nil && st.Live(x.Seq) { // not settled by somebody else meanwhile
			q.drop(x.Seq)
			l.deadLetters.gone[place{x.Queue.ID, x.Seq}] = struct{}{}
		}
	}
	for _, x := range gone {
		if q := l.queues[x.Queue.ID]; q != nil {
			s.settleDropped(q) // does nothing the second time
		}
	}
}

// retryLater puts dead letters back to be sent again after a while, in front of
// those that have not been, unless they may have to wait for long.
func (s *Replica) retryLater(l *lead, again []deadLetter, wait time.Duration) {
	if len(again) == 0 {
		return
	}
	time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.lead != l {
			return
		}
		first := again[0].tries == 0
		if first {
			slices.Reverse(again) // one after the other to the front
		}
		for _, x := range again {
			l.deadLetters.pending.add(first, x)
		}
		l.deadLetters.wake()
	})
}

// What becomes of a dead letter that a full queue refuses: it stays in its
// source, checked out, and is sent again after a while, to the queues that have
// not got it. Others of the same source go on meanwhile. What is kept so is
// bounded; beyond that a dead letter that is refused is dropped, as RabbitMQ drops
// all of them unless x-dead-letter-strategy is at-least-once.
const (
	// DeadLettersRefusedMax is how many dead letters of one group wait for room.
	DeadLettersRefusedMax = deadLettersInFlight
	// deadLetterRetryMax is how long a dead letter waits at most that was
	// refused often: each time twice as long as before.
	deadLetterRetryMax = 30 * time.Second
)

// done notes that a dead letter is not to be sent any more.
func (f *inFlight) done(x *deadLetter) {
	if x.tries == 0 {
		return
	}
	if f.refused--; f.refused == 0 {
		f.lossy = false
	}
}

// deadLettersRefused keeps dead letters for which there was no room, to be sent
// again, and drops those that are too many.
func (s *Replica) deadLettersRefused(l *lead, f *inFlight, letters []deadLetter) {
	var dropped []deadLetter
	lease := s.log.Lease()           // without it, perhaps they were refused because another node leads
	again := map[uint][]deadLetter{} // by tries
	for _, x := range letters {
		if x.tries == 0 && f.refused >= DeadLettersRefusedMax && lease && !x.mustArrive() {
			dropped = append(dropped, x)
			continue
		}
		if x.tries == 0 {
			f.refused++
		}
		x.tries++
		again[x.tries] = append(again[x.tries], x)
	}
	for tries, xs := range again {
		wait := deadLetterRetryMax
		if tries < 16 {
			wait = min(wait, deadLetterRetry<<(tries-1))
		}
		s.retryLater(l, xs, wait)
	}
	if len(dropped) > 0 && !f.lossy {
		f.lossy = true
		s.slog.Warn("dead letters dropped: the queue that they go to is full, and as many wait for room as may",
			"vhost", dropped[0].Queue.VHost, "queue", dropped[0].Queue.Name, "waiting", f.refused)
	}
	s.deadLettersDone(l, dropped, 0)
}

// mustArrive reports whether a message waits for room however many do. A delayed one was confirmed, and
// has been nowhere yet.
func (x *deadLetter) mustArrive() bool {
	return x.Why == route.DelayOver || arguments.RulesOf(x.Queue).NeverDropped
}

// place names a message of a group.
type place struct {
	queue mq.QueueID
	seq   mq.Seq
}

// room reports whether one more dead letter may be sent. In flight, or arrived
// and not yet gone from their queue by a committed entry, are
// deadLettersInFlight at most: these, a next leader may send again. And none is
// in flight while half of what is remembered is sent after it. So no queue
// forgets a dead letter that may come once more. (Except one that another queue
// refuses for that long: dead letters that wait for room are not in flight.)
// Runs with Replica.mu held.
func (d *deadLetters) room(f *inFlight) bool {
	if len(f.byTag)+len(d.gone) >= deadLettersInFlight || f.bytes >= deadLettersInFlightBytes {
		return false
	}
	if f.last-f.oldest < route.DeadLettersRemembered/2 {
		return true
	}
	f.oldest = f.last
	for tag := range f.byTag {
		f.oldest = min(f.oldest, tag)
	}
	return f.last-f.oldest < route.DeadLettersRemembered/2
}

// settled hears that first..last of a queue are gone by a committed entry.
func (d *deadLetters) settled(id mq.QueueID, first, last mq.Seq) {
	if d.pending.settled(id, first, last) {
		d.wake()
	}
	before := len(d.gone)
	if before == 0 {
		return
	}
	if last-first < mq.Seq(before) {
		for seq := first; seq <= last; seq++ {
			delete(d.gone, place{id, seq})
		}
	} else {
		for p := range d.gone {
			if p.queue == id && first <= p.seq && p.seq <= last {
				delete(d.gone, p)
			}
		}
	}
	if len(d.gone) < before && len(d.pending.of) > 0 {
		d.wake()
	}
}
