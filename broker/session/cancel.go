package session

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"warren/broker/dispatch"
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/session/queueclient"
	"warren/fsm/meta"
	"warren/mq"
)

// A consumer ends in three steps. Pause stops its deliveries but leaves it in the queue's consumer list. Then
// its channel returns the messages that the client does not keep. Finally Cancel detaches it. The lane
// preserves that order, so a single active consumer's successor starts with the returned messages, and no
// returned message goes to a consumer that is ending.
//
// A no-ack delivery cannot be returned, because the leader settles it when sending it. Pause therefore also
// detaches a no-ack consumer, and waits until all its deliveries have reached its sink.

// formerLeaderTimeout is how long an ending no-ack consumer waits for an unresponsive node that may have led
// its queue.
const formerLeaderTimeout = time.Second

// AwaitPublishes waits until this node's publishes have reached a consumer's queue, and the leader has
// delivered as many of them as the consumers have credit for.
func (s *Session) AwaitPublishes(ctx context.Context, id mq.ConsumerID) error {
	c, h := s.consumer(id), s.home
	if c == nil || c.stream != nil { // a stream keeps its messages for the next consumer
		return nil
	}
	if err := s.awaitHeldPublishes(ctx); err != nil {
		return err
	}
	if err := h.Outboxes.AwaitPublishes(ctx, c.group()); err != nil {
		return err
	}
	if _, err := peer.CallBarrier.Send(ctx, h.Queues.To(c.queue), peer.Barrier{AwaitsMove: true}); ctx.Err() != nil {
		return err
	}
	return nil // an error response is still a barrier: the queue is deleted
}

// Pause stops the deliveries to consumers that are about to end. On return, even with an error, every
// delivery has reached its sink or been requeued, and no more follow. It returns the first error.
func (s *Session) Pause(ctx context.Context, ids ...mq.ConsumerID) error {
	consumers := make([]*consumer, 0, len(ids))
	for _, id := range ids {
		if c := s.consumer(id); c != nil {
			consumers = append(consumers, c)
		}
	}
	var firstErr error
	var failed sync.Once
	s.home.endings.forEach(consumers, func(c *consumer) {
		if err := s.pauseConsumer(ctx, c); err != nil {
			failed.Do(func() { firstErr = err })
		}
	})
	return firstErr
}

func (s *Session) pauseConsumer(ctx context.Context, c *consumer) error {
	if !c.pause() {
		return nil
	}
	if c.stream != nil {
		c.stream.stop()
		return nil
	}
	if c.spec.NoAck {
		c.setFlag(&c.cancelling)
	}
	if c.leaderUnreachable.Load() {
		s.home.tracker.stopReceiving(c, true)
		return nil
	}
	err := queueclient.IgnoreNotFound(c.sendSettings(ctx)) // a leader applies new settings even while it refuses to detach
	if err == nil && c.spec.NoAck {
		err = c.drain(ctx)
	}
	if err != nil {
		c.leaderUnreachable.Store(true)
	}
	s.home.tracker.stopReceiving(c, err != nil || c.spec.NoAck)
	return err
}

// drain detaches a no-ack consumer, and waits for its deliveries in flight.
func (c *consumer) drain(ctx context.Context) error {
	if err := c.detach(ctx, keepHeld); err != nil {
		return err
	}
	if c.wasResumed.Load() { // the detach response follows only the current leader's deliveries, not those of former leaders
		c.awaitSenders(ctx)
	}
	return c.awaitPending(ctx)
}

// awaitSenders waits for the frames sent so far by all nodes that may have delivered to the consumer.
func (c *consumer) awaitSenders(ctx context.Context) {
	peers, g := c.session.home.peers, c.group()
	leader, hasLeader := peers.Leader(g)
	senders := []mq.NodeID{leader.Node}
	if !hasLeader || c.wasResumed.Load() {
		senders = append(peers.Peers(), peers.Self())
	}
	ctx, cancel := context.WithTimeout(ctx, formerLeaderTimeout)
	defer cancel()
	var barriers sync.WaitGroup
	for _, node := range senders {
		barriers.Go(func() { peers.Barrier(ctx, node, g) })
	}
	barriers.Wait()
}

// Cancel ends a consumer. The client can still settle its unacknowledged messages.
func (s *Session) Cancel(ctx context.Context, id mq.ConsumerID) error {
	c := s.consumer(id)
	if c == nil {
		s.removeRequester(id) // id is a consumer of direct replies, or a consumer that ended with its queue
		return nil
	}
	if c.stream != nil {
		c.cancelStream(ctx)
		return nil
	}
	err := s.pauseConsumer(ctx, c)
	if !c.spec.NoAck && !c.leaderUnreachable.Load() {
		c.setFlag(&c.cancelling)
		if detachErr := c.detach(ctx, keepHeld); detachErr != nil {
			c.leaderUnreachable.Store(true)
			err = detachErr
		}
		s.home.tracker.stopReceiving(c, true)
	}
	if c.leaderUnreachable.Load() {
		s.home.detacher.detachLater(c.detachArguments(), keepHeld)
	}
	if c.hasEndedAndSettled() {
		s.removeConsumer(c)
	}
	return err
}

// endWithSession detaches the consumer of a closed session. Its unacknowledged deliveries count as failed.
func (c *consumer) endWithSession(ctx context.Context) {
	if c.stream != nil {
		c.leaveStream(ctx)
		return
	}
	mode := requeueHeld
	if !c.hasEndedAndSettled() {
		mode = failHeld
	}
	// If the leader was unreachable before, do not wait for it again. A new leader will not learn of this
	// consumer, because resumes omit it.
	if c.leaderUnreachable.Load() || c.detach(ctx, mode) != nil {
		c.session.home.detacher.detachLater(c.detachArguments(), mode)
	}
}

// endWithQueue ends a consumer whose queue is deleted. Its no-ack deliveries left the queue before the
// deletion, and reach its sink first.
func (c *consumer) endWithQueue() {
	end := func() {
		if c.session.removeConsumer(c) { // a consumer that is still being attached gets a NotFound error instead
			c.sink.Cancelled(meta.NoQueue(c.queue.VHost, c.queue.Name))
		}
	}
	switch {
	case !c.spec.NoAck:
		end()
	case c.hasFlag(&c.cancelling): // drain is running, and its detach deleted the auto-delete queue
	default: // the deletion may have overtaken the consumer's deliveries, even if this node is the leader
		c.session.home.deletions.run(c.group(), func() { // bounded by peer.PieceTimeout per fetched piece
			c.awaitSenders(context.Background())
			_ = c.awaitPending(context.Background())
			end()
		})
	}
}

// detach removes the consumer from its leader. A deleted queue is not an error.
func (c *consumer) detach(ctx context.Context, mode detachMode) error {
	return queueclient.IgnoreNotFound(c.session.home.detacher.detach(ctx, c.detachArguments(), mode))
}

// detacher removes ended consumers from their leaders, and retries until a leader responds.
type detacher struct {
	peers         *peer.Peers
	queues        *queueclient.Client
	outboxes      *outbox.Set
	slog          *slog.Logger
	isClosed      func() bool
	background    backgroundTasks
	activeRetries sync.Map // the requests of detachLater that are in progress
}

type detachMode uint8

const (
	keepHeld    detachMode = iota // the client may still settle them
	requeueHeld                   // requeue them
	failHeld                      // requeue them as failed deliveries
)

// endedConsumer is a consumer that has ended on this node, but may still be attached at its leader.
type endedConsumer struct {
	queue       *meta.Queue
	consumer    mq.ConsumerID
	endIndex    uint64 // the metadata index when the consumer ended; 0 if unknown
	wasAttached bool   // a leader is known to have attached it
	interrupted bool   // see Session.MarkInterrupted
	background  bool   // the request is sent in the background, possibly long after the consumer ended
}

// detach sends a peer.CallDetach. If held messages are requeued, earlier settlements are sent first.
func (d *detacher) detach(ctx context.Context, x endedConsumer, mode detachMode) error {
	ctx, cancel := context.WithTimeout(ctx, peer.ChangeWait)
	defer cancel()
	if o := d.outboxes.Get(d.queues.GroupOf(x.queue)); o != nil && (mode != keepHeld || x.queue.AutoDelete) {
		if err := o.SendSettled(ctx, x.queue.ID); err != nil { // otherwise the leader would requeue settled messages, or delete rejected ones
			return err
		}
	}

	_, err := peer.CallDetach.SendFunc(ctx, d.queues.To(x.queue), func() peer.Detach {
		return peer.Detach{
			Key:         dispatch.Key{Incarnation: d.peers.IncarnationID(), Consumer: x.consumer},
			Requeues:    mode != keepHeld,
			WasAttached: x.wasAttached,
			HasFailed:   mode == failHeld,
			IsLate:      x.background,
			EndIndex:    x.endIndex,
			Interrupted: x.interrupted,
		}
	})
	return err
}

// detachLater calls detach in the background. It retries indefinitely, because a paused consumer gets no
// delivery that would reveal that it is still attached.
func (d *detacher) detachLater(x endedConsumer, mode detachMode) {
	key := struct {
		mq.ConsumerID
		detachMode
		endedAt uint64 // 0 for tracker.detachRefusingConsumer, whose request does not delete an auto-delete queue and so must not replace one that does
	}{x.consumer, mode, x.endIndex}
	if _, running := d.activeRetries.LoadOrStore(key, true); running {
		return
	}
	x.background = true
	d.background.run(d.queues.GroupOf(x.queue), func() { // ends when a leader responds or the node closes
		defer d.activeRetries.Delete(key)
		for !d.isClosed() {
			start := time.Now()
			err := d.detach(context.Background(), x, mode)
			if err != nil {
				d.slog.Debug("consumer not detached", "queue", x.queue.Name, "err", err)
			}
			if err == nil || time.Since(start) < peer.ChangeWait { // an error before the timeout came from a leader, so retrying is pointless
				return
			}
		}
	})
}
