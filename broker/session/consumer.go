package session

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/ordered"
	"warren/mq"
)

// consumer is the state of a consumer on its home node. It outlives the leaders of its queue: each
// new leader learns of it, and of its unacknowledged messages, from a resume.
type consumer struct {
	id                mq.ConsumerID
	session           *Session
	queue             *meta.Queue
	spec              mq.ConsumeSpec
	sink              mq.Sink       // nil for the pseudo-consumer of basic.get
	stream            *streamReader // nil unless its queue is a stream
	groupID           atomic.Uint64 // the queue's group; changed with tracker.resumeMu held
	queueArrivalIndex atomic.Uint64 // the metadata index of the queue's last relocation, or 0; changes with groupID

	settingsSem       chan struct{} // a semaphore, held while the settings are sent to the leader
	retryingSettings  atomic.Bool   // its settings are being sent in the background
	wasResumed        atomic.Bool   // more than one leader may have delivered to the consumer
	leaderUnreachable atomic.Bool   // its leader did not respond when it was paused or cancelled, or its keys are lost
	// unreadSince is the arrival time of the first delivery since the last socket write, in Unix nanoseconds,
	// or 0.
	unreadSince atomic.Int64

	mu                sync.Mutex
	timeoutMs         uint64                        // how long the consumer may hold a delivery; 0 is unlimited
	prefetch          uint32                        // spec.Prefetch, until Resize
	credit            uint32                        // its share of the channel's limit: spec.Credit, until Resize
	unacked           ordered.Map[mq.Seq, struct{}] // delivered, and not settled by its client
	pending           peer.InboundQueue             // deliveries that wait because a body is being fetched
	receiverDone      chan struct{}                 // closed when the goroutine that empties pending ends; nil if there is none
	unread            peer.InboundCount             // deliveries whose link credit has not been returned
	written           peer.InboundCount             // the part of unread that needs no more memory
	lastDelivery      dispatch.Latest
	grant             grantState
	timeouts          timeoutState
	endIndex          uint64 // the metadata index when the consumer's cancellation started
	interrupted       bool   // the broker started that cancellation; see Session.MarkInterrupted
	allowsReprieve    bool   // see Session.allowsReprieve; constant
	attached          bool   // a leader has attached the consumer, so later leaders must attach it too
	ended             bool   // no delivery may reach the sink any more
	paused            bool   // the consumer is about to end, so its leader must send nothing more
	refusesDeliveries bool
	superseded        bool // a consumer with a higher epoch has replaced it
	cancelling        bool // the consumer is being cancelled, so a new leader need not attach it

	// sinkMu is held from adding a pending delivery to unacked until the sink has it. A revocation takes the same
	// lock, so it never finds a delivery in unacked that the sink has not received.
	sinkMu sync.Mutex
}

func (c *consumer) group() mq.GroupID { return mq.GroupID(c.groupID.Load()) }

// stalledAfter is how long a consumer's socket may accept no data before the consumer counts as stalled.
const stalledAfter = 50 * time.Millisecond

// noteDeliveryAndCheckStall records the arrival of a delivery, and reports whether earlier ones have waited longer than
// stalledAfter.
func (c *consumer) noteDeliveryAndCheckStall(now time.Time) bool {
	since := c.unreadSince.Load()
	if since == 0 {
		c.unreadSince.Store(now.UnixNano())
		return false
	}
	return now.UnixNano()-since > int64(stalledAfter)
}

// deliver passes a message to the sink, after any pending ones. It returns false if the consumer has ended.
// Calls do not overlap, because only the current leader's frames get here, one at a time. term is the Raft
// term of the leader that sent the message.
func (c *consumer) deliver(d mq.Delivery, term uint64) bool {
	c.mu.Lock()
	accepted, hasPending := c.acceptLocked(&d, term, len(d.Content)), c.pending.Len() > 0
	switch {
	case !accepted:
	case hasPending:
		c.pending.Add(peer.NewInboundDelivery(d, nil, nil))
	case !c.spec.NoAck:
		c.addUnackedLocked(d.Seq)
	}
	c.mu.Unlock()
	if accepted && !hasPending {
		c.passToSink(d)
	}
	return accepted
}

// deliverRef delivers a message whose body has to be fetched. It returns false if the consumer accepts no
// more deliveries.
func (c *consumer) deliverRef(d mq.Delivery, term uint64, body *peer.Body) bool {
	h := c.session.home
	c.mu.Lock()
	hasPending := c.pending.Len() > 0
	c.mu.Unlock()
	if !hasPending && !h.peers.Flow.Account.Full() { // pending stays empty, because calls do not overlap
		if content, ok := h.peers.TakeLocal(body); ok {
			d.Content = content
			return c.deliver(d, term)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.acceptLocked(&d, term, body.Size()) {
		return false
	}
	c.pending.Add(peer.NewInboundDelivery(d, body, h.peers))
	if c.receiverDone == nil {
		c.receiverDone = make(chan struct{})
		go h.tracker.receivePending(c)
	}
	return true
}

// acceptLocked counts a delivery. It returns false if the consumer accepts no more.
func (c *consumer) acceptLocked(d *mq.Delivery, term uint64, bytes int) bool {
	if c.ended || c.refusesDeliveries || c.sink == nil {
		return false
	}
	if d.Group != c.group() {
		term = 0 // from the queue's former group, whose terms are not comparable
	}
	if latest := (dispatch.Latest{Arrived: c.queueArrivalIndex.Load(), Term: term, Seq: d.Seq}); c.lastDelivery.Before(latest) {
		c.lastDelivery = latest
	}
	c.unread.Add(bytes)
	c.grant.arrived++
	return true
}

// acceptsFromFormerLeader reports whether c, which may be nil, accepts deliveries from a former leader. Only
// a no-ack consumer does: that leader has already settled the message, so the delivery may be the only copy.
// If the settlement was not committed, a duplicate follows, so both are marked as redelivered.
func (c *consumer) acceptsFromFormerLeader() bool { return c != nil && c.spec.NoAck }

// passToSink passes a delivery to the sink. The caller must not hold mu, because the sink holds its own lock
// while it settles messages.
func (c *consumer) passToSink(d mq.Delivery) {
	if c.session.traced.Load() {
		d.Memory = nil // the buffer is never released for reuse, because the firehose tracer reads it later
		c.session.traceDelivery(c.queue.Name, c.spec.Origin, &d)
	}
	c.sink.Deliver(d)
}

// nextPending returns the first pending delivery. If it returns nil, the receiving goroutine must end.
func (c *consumer) nextPending() *peer.InboundDelivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending.Len() == 0 {
		close(c.receiverDone)
		c.receiverDone = nil
	}
	return c.pending.First()
}

func (c *consumer) awaitPending(ctx context.Context) error {
	c.mu.Lock()
	done := c.receiverDone
	c.mu.Unlock()
	if done == nil {
		return nil
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *consumer) addUnackedLocked(seq mq.Seq) {
	c.unacked.Set(seq, struct{}{})
	if c.timeoutMs > 0 {
		c.timeouts.recordArrival(seq)
	}
}

func (c *consumer) removeUnacked(first, last mq.Seq) {
	c.mu.Lock()
	deleted := c.unacked.DeleteRange(first, last)
	c.timeouts.noteCrossedSettlements(int(last-first) + 1 - deleted)
	if c.timeouts.arrivals.Len() > 0 {
		c.timeouts.arrivals.DeleteRange(first, last)
	}
	c.mu.Unlock()
}

// setFlag sets one of the flags that mu guards.
func (c *consumer) setFlag(flag *bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*flag = true
}

// hasFlag reads one of the flags that mu guards.
func (c *consumer) hasFlag(flag *bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *flag
}

// pause marks the consumer as about to end. It returns false if it was paused or has ended.
func (c *consumer) pause() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	alreadyEnding := c.paused || c.ended
	c.paused = true
	c.recordEndLocked()
	return !alreadyEnding
}

// end stops deliveries, and reports whether this call ended an attached consumer. It drops the
// pending deliveries, although the leader may still count them as held.
func (c *consumer) end() (ended bool) {
	c.stream.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	ended = c.attached && !c.ended
	c.ended = true
	c.recordEndLocked()
	c.pending.Drop(nil)
	return ended
}

// recordEndLocked records the metadata index at which the consumer's cancellation started. The index shows
// whether a declaration of the queue came before or after the cancellation.
func (c *consumer) recordEndLocked() {
	if c.endIndex == 0 {
		c.endIndex = c.session.home.meta.View().Index()
		c.interrupted = c.allowsReprieve && c.session.isInterrupted()
	}
}

// markAttached records a leader's acceptance. It returns false if the consumer has ended meanwhile.
func (c *consumer) markAttached() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attached = true
	return !c.ended
}

func (c *consumer) hasEndedAndSettled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended && c.unsettledCountLocked() == 0
}

func (c *consumer) unsettledCountLocked() int {
	if c.stream != nil {
		return c.stream.Unsettled()
	}
	return c.unacked.Len()
}

// attachment returns the consumer's settings and progress for its leader.
func (c *consumer) attachment() peer.Attachment {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := peer.Attachment{Queue: c.queue.ID, TimeoutMs: c.timeoutMs, UnreadMessages: c.unread.Messages, UnreadBytes: c.unread.Bytes, Latest: c.lastDelivery}
	a.Key.Consumer, a.Prefetch = c.id, c.prefetchLimitLocked()
	a.NoAck, a.Exclusive, a.Priority = c.spec.NoAck, c.spec.Exclusive, c.spec.Priority
	a.Grant, a.Delivered, a.Epoch = c.grant.forLeader(), c.grant.arrived, c.spec.Epoch
	a.TimedOut, a.Overdue = c.timeouts.timedOut.Load(), uint32(c.timeouts.overdue)
	return a
}

// prefetchLimitLocked returns how many unsettled deliveries the leader may send, for
// dispatch.Consumer.Prefetch.
func (c *consumer) prefetchLimitLocked() uint32 {
	switch {
	case c.paused:
		return mq.NoCredit
	case c.spec.NoAck && !c.attached: // see Session.attach
		return mq.NoCredit
	case c.credit == mq.NoCredit, c.prefetch == 0:
		return c.credit
	case c.credit == 0:
		return c.prefetch
	}
	return min(c.prefetch, c.credit)
}

// isActiveLocked reports whether a new leader has to attach the consumer.
func (c *consumer) isActiveLocked() bool {
	return c.sink != nil && c.attached && !c.ended && !c.cancelling
}

// prepareResume returns whether a new leader has to attach the consumer, and its unacknowledged messages. It
// drops the pending deliveries, because the new leader resends them. Pending no-ack deliveries are kept,
// because they have already left the queue.
func (c *consumer) prepareResume() (active bool, held []mq.Seq) {
	c.wasResumed.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.spec.NoAck {
		for _, d := range c.pending.Drop(nil) {
			c.unread.Sub(1, d.Bytes())
			c.grant.arrived--
		}
	}
	c.grant.drainReport = nil // the new leader answers again
	return c.isActiveLocked(), c.unacked.Keys()
}

func (c *consumer) detachArguments() endedConsumer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return endedConsumer{
		queue:       c.queue,
		consumer:    c.id,
		wasAttached: c.attached,
		endIndex:    c.endIndex,
		interrupted: c.interrupted,
	}
}
