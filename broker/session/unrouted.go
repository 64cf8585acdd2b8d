package session

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/topology/permit"
	"warren/internal/budget"
	"warren/internal/progress"
	"warren/mq"
)

// A node that cannot reach the metadata leader may not route. Publishes with confirms are then nacked. Other
// publishes are held, and routed in order once the leader is reachable, even if their connection has closed.

const (
	// holdAfter is how long a publish waits for the routing lease before it is held.
	holdAfter = 500 * time.Millisecond
	// holdNoticeAfter is how long messages are held before their publisher is notified. It exceeds the
	// duration of an election.
	holdNoticeAfter = 2 * time.Second
	// unroutedBytesMax bounds the held messages of one session.
	unroutedBytesMax = 8 << 20
	// unroutedOverhead is the memory of a held message besides its content.
	unroutedOverhead = 256

	noMetadataLeader = "this node cannot reach a majority of the cluster; messages are held until it can"
)

// unroutedQueue contains the held messages of one session.
type unroutedQueue struct {
	nonEmpty atomic.Bool // read for every publish

	mu      sync.Mutex
	pending []*mq.Publish // not yet taken by routeHeld
	bytes   int64         // of all held messages
	drained chan struct{} // closed when nonEmpty becomes false
	// heldCount and routedCount are the numbers of messages that have ever entered and left the queue.
	heldCount, routedCount uint64
	routed                 chan struct{} // closed when routedCount rises; nil while nobody waits for that
}

// awaitEmpty returns once no message is held. A session's requests call it so as not to overtake its publishes.
// Each message that was held at the call is reported as progress when it is routed.
func (q *unroutedQueue) awaitEmpty(ctx context.Context) error {
	if !q.nonEmpty.Load() {
		return nil
	}
	q.mu.Lock()
	drained, last := q.drained, q.heldCount
	q.mu.Unlock()
	for {
		select {
		case <-drained:
			return nil
		case <-q.watchRouting(last):
			progress.Report(ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// watchRouting returns a channel that is closed when the next message is routed. It returns nil once the messages up
// to number last are routed.
func (q *unroutedQueue) watchRouting(last uint64) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.routedCount >= last {
		return nil
	}
	if q.routed == nil {
		q.routed = make(chan struct{})
	}
	return q.routed
}

// recordRouted records that the oldest message, of the given size, has left the queue.
func (q *unroutedQueue) recordRouted(bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes -= bytes
	q.routedCount++
	if q.routed != nil {
		close(q.routed)
		q.routed = nil
	}
}

// takePending returns the pending messages. If there are none, it marks the queue as empty.
func (q *unroutedQueue) takePending() (pending []*mq.Publish) {
	q.mu.Lock()
	defer q.mu.Unlock()
	pending, q.pending = q.pending, nil
	if pending == nil {
		q.nonEmpty.Store(false)
		close(q.drained)
	}
	return pending
}

func heldBytes(p *mq.Publish) int64 { return int64(cap(p.Content) + unroutedOverhead) }

// unroutedSet tracks the held messages of all sessions of a node, including closed ones.
type unroutedSet struct {
	account *budget.Account
	ctx     context.Context // ends when the node stops
	cancel  context.CancelFunc

	mu        sync.Mutex
	queues    map[*unroutedQueue]int // number of goroutines per queue
	abandoned atomic.Int64           // messages that were held when ctx ended
}

func newUnroutedSet(a *budget.Account) *unroutedSet {
	set := &unroutedSet{account: a, queues: map[*unroutedQueue]int{}}
	set.ctx, set.cancel = context.WithCancel(context.Background())
	return set
}

func (set *unroutedSet) addRoutingGoroutines(q *unroutedQueue, delta int) {
	set.mu.Lock()
	defer set.mu.Unlock()
	set.queues[q] += delta
	if set.queues[q] == 0 {
		delete(set.queues, q)
	}
}

// awaitAllRouted waits until the held messages are routed or ctx ends, and returns how many it had to drop.
func (set *unroutedSet) awaitAllRouted(ctx context.Context) int {
	defer context.AfterFunc(ctx, set.cancel)()
	set.mu.Lock()
	queues := slices.Collect(maps.Keys(set.queues))
	set.mu.Unlock()
	for _, q := range queues {
		_ = q.awaitEmpty(context.Background()) // set.cancel ends this wait
	}
	return int(set.abandoned.Load())
}

// awaitRoutingOrHold waits until a message may be routed, while the lease has lapsed or earlier messages are held. A
// message without a confirm may be held instead.
func (s *Session) awaitRoutingOrHold(ctx context.Context, p *mq.Publish, waiter alarmWaiter) (held bool, err error) {
	s.Flush() // earlier messages must not wait for this one
	if !p.Unconfirmed {
		return false, s.awaitRouting(ctx)
	}
	lease := s.home.meta.Lease
	if !s.unrouted.nonEmpty.Load() {
		waitCtx, cancel := context.WithTimeout(ctx, holdAfter)
		err := lease.Await(waitCtx)
		cancel()
		if err == nil {
			return false, nil
		}
	}
	if !lease.Check() {
		held, err := s.holdMessage(ctx, p, waiter)
		if held || err != nil {
			return held, err
		}
	}
	if err := s.unrouted.awaitEmpty(ctx); err != nil {
		return false, err
	}
	return false, s.awaitLease(ctx, p)
}

// holdMessage queues a message for routeHeld. It returns false if there is no memory for it, or if the last known
// metadata would refuse or return it; the publisher must then wait for the result.
func (s *Session) holdMessage(ctx context.Context, p *mq.Publish, waiter alarmWaiter) (bool, error) {
	v, resets := s.home.meta.View(), s.routes.resets.Load()
	if permit.Exchange(s.topology.Access(), v, string(exchangeOf(p))) != nil {
		return false, nil
	}
	senderKeys, err := s.checkPublish(v, p, false)
	if err != nil {
		return false, nil
	}
	routed, err := s.findRoute(v, resets, p, senderKeys.Keys)
	if err != nil || p.Mandatory && len(routed.Targets) == 0 {
		return false, nil
	}
	if s.home.Alarms.MayBlock() {
		if err := s.awaitAlarms(ctx, routed.Targets, p, waiter); err != nil {
			return false, err
		}
	}
	q, set := &s.unrouted, s.home.unrouted
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes >= unroutedBytesMax || !set.account.TryReserve(heldBytes(p)) {
		return false, nil
	}
	held := *p
	held.Waits = nil
	if p.Mark != nil {
		held.Mark = new(*p.Mark)
	}
	q.pending, q.bytes = append(q.pending, &held), q.bytes+heldBytes(p)
	q.heldCount++
	if !q.nonEmpty.Load() {
		q.drained = make(chan struct{})
		q.nonEmpty.Store(true)
		set.addRoutingGoroutines(q, 1)
		go s.routeHeld()
	}
	return true, nil
}

// routeHeld publishes the held messages until none is left. Each arrived before the wait for the lease
// began, so it is routed by metadata that were current after its arrival.
func (s *Session) routeHeld() {
	q, set := &s.unrouted, s.home.unrouted
	defer set.addRoutingGoroutines(q, -1)
	for batch := q.takePending(); batch != nil; batch = q.takePending() {
		_ = s.awaitLease(set.ctx, batch[0]) // publishHeld checks set.ctx
		for i, p := range batch {
			bytes := heldBytes(p)
			if o := s.publishHeld(p); o != mq.Pending {
				p.Confirm.Confirm(p.Tag, o)
			}
			batch[i] = nil
			set.account.Release(bytes)
			q.recordRouted(bytes)
		}
		s.Flush()
	}
}

// publishHeld publishes one held message. If the metadata have changed so that the message would cause an
// error or a basic.return, it is rejected, because the publisher can no longer be sent either.
func (s *Session) publishHeld(p *mq.Publish) mq.Outcome {
	set := s.home.unrouted
	var r routing
	o, err := mq.Rejected, set.ctx.Err()
	if err == nil {
		r, err = s.route(set.ctx, p)
	}
	if err == nil {
		o, err = s.enqueue(set.ctx, p, &r) // ignore alarms: waiting would only keep the message in memory longer
	}
	switch {
	case err != nil && set.ctx.Err() != nil:
		set.abandoned.Add(1)
		return mq.Rejected
	case err != nil, o == mq.Unroutable && p.Mandatory:
		return mq.Rejected
	case o == mq.Unroutable:
		return mq.Confirmed
	}
	return o
}

// awaitLease waits for the routing lease without a deadline, and notifies p's publisher after
// holdNoticeAfter.
func (s *Session) awaitLease(ctx context.Context, p *mq.Publish) error {
	lease := s.home.meta.Lease
	if l, isListener := p.Confirm.(mq.HoldListener); isListener {
		defer holdAfterNotice(l, noMetadataLeader)()
	}
	return lease.AwaitWithoutDeadline(ctx)
}

// awaitHeldPublishes waits until the session has no held messages. Its error is meant for the client.
func (s *Session) awaitHeldPublishes(ctx context.Context) error {
	return s.home.peers.ClientError(ctx, mq.MetadataGroup, s.unrouted.awaitEmpty(ctx))
}

// FinishPublishes waits until the publishes without confirms are stored or ctx ends, and logs how many
// may be lost. A node that stops calls it after its connections have ended.
func (h *Home) FinishPublishes(ctx context.Context) {
	if n := h.unrouted.awaitAllRouted(ctx) + h.Outboxes.FinishUnconfirmed(ctx); n > 0 {
		h.slog.Warn("the node stops before a leader has stored messages that were published without confirms; they may be lost", "messages", n)
	}
}
