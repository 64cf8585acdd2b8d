package session

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/outbox"
	"warren/broker/session/fanout"
	"warren/broker/topology"
	"warren/mq"
)

// closeTimeout is how long Close waits for the removal of a session's consumers and exclusive queues.
const closeTimeout = 5 * time.Second

var errSessionClosed = mq.Errorf(mq.ConnectionForced, "the connection is closed")

// Session is one client connection. It is safe for concurrent use.
type Session struct {
	home         *Home
	vhost        string
	user         string
	externalUser atomic.Bool // the user comes from a backend outside the cluster
	conn         uint64
	claimOwnerID uint64
	trustsDeaths func(mq.Content) bool // see mq.User; nil for clients
	topology     *topology.Editor
	closeConn    atomic.Pointer[func(*mq.Error)] // nil once it was called, or the session is closed
	routes       routeCache
	unrouted     unroutedQueue
	exchanges    exchangeCounterCache
	traced       atomic.Bool  // copies of its messages go to the firehose
	channels     int64        // guarded by registry.mu
	rejectCount  atomic.Int64 // see throttleSettlements
	requeueCount atomic.Int64
	interrupted  atomic.Bool // see MarkInterrupted
	readsStreams atomic.Bool // it has had a consumer of a stream

	refusesBlocked bool // see RefuseBlockedQueues

	generatedNames sync.Map // see recordGeneratedName

	mu              sync.Mutex
	expiry          *time.Timer      // closes the connection when the user's login expires; nil if it never does
	toFlush         []*outbox.Sender // the outboxes that Publish and Settle have used since the last Flush
	consumers       map[mq.ConsumerID]*consumer
	getters         map[mq.QueueID]*consumer   // pseudo-consumers that hold the messages of basic.get
	requesters      map[mq.ConsumerID]struct{} // consumers of direct replies
	exclusiveQueues map[mq.QueueID]struct{}    // nil once Close deletes them
	subscriber      *fanout.Subscriber         // of a transient MQTT session; may be nil
	closed          bool
}

// start initializes a new session. It must be called before other goroutines can find the session.
func (s *Session) start(conn uint64, user mq.User) {
	h := s.home
	s.conn, s.claimOwnerID, s.trustsDeaths = conn, claimOwner(user.Name), user.TrustsDeaths
	identity := topology.Identity{User: user, VHost: s.vhost, Conn: conn, Incarnation: h.peers.IncarnationID}
	s.topology = topology.New(h.meta, h.Queues, h.Placer, identity, s.replay)
	s.topology.LimitBy(func() (int, int) { q := h.rules.Load().Quota; return q.Queues, q.Exchanges })
	s.setPermissions(user)
}

// Renew applies the permissions and the expiry time of a renewed login. It returns an error if that login has
// no access to the vhost.
func (s *Session) Renew(user mq.User) error {
	if err := s.topology.Access().AllowRenewal(s.home.meta.View(), user); err != nil {
		return err
	}
	s.setPermissions(user)
	s.scheduleExpiry(user)
	return nil
}

// CheckConsumer returns an error if the user may no longer read a consumer's queue.
func (s *Session) CheckConsumer(id mq.ConsumerID) error {
	c := s.consumer(id)
	if c == nil {
		return nil // it has ended, or it consumes direct replies
	}
	return s.topology.Access().AllowConsumer(s.home.meta.View(), c.queue.Name)
}

func (s *Session) setPermissions(user mq.User) {
	s.topology.Access().Renew(user)
	s.externalUser.Store(user.Rights != nil)
	s.routes.reset()
}

func (s *Session) scheduleExpiry(user mq.User) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.expiry != nil {
		s.expiry.Stop()
		s.expiry = nil
	}
	if user.Rights == nil || user.Rights.Until().IsZero() || s.closed {
		return
	}
	s.expiry = time.AfterFunc(time.Until(user.Rights.Until()), func() {
		s.forceClose(mq.Errorf(mq.ConnectionForced, "the credentials of user '%s' have expired", s.user).WithCause(mq.LoginExpired))
	})
}

// interrupt closes the client's connection, for a reason that lies with the broker.
func (s *Session) interrupt(err *mq.Error) {
	s.MarkInterrupted()
	s.forceClose(err)
}

// forceClose closes the client's connection. Only the first call has an effect.
func (s *Session) forceClose(err *mq.Error) {
	closeConn := s.closeConn.Swap(nil)
	if closeConn != nil {
		(*closeConn)(err)
	}
}

func (s *Session) checkConnectionLimits(ctx context.Context) error {
	sessions := s.home.sessions
	if limit := s.home.rules.Load().ConnectionMax; limit > 0 && sessions.count(scope{}) > int64(limit) {
		return mq.Errorf(mq.NotAllowed, "connection refused: node connection limit (%d) is reached", limit).WithCause(mq.ConnectionLimit)
	}
	v := s.home.meta.View()
	if limit, ok := v.VHostConnectionLimit(s.vhost); ok && sessions.countCluster(ctx, scope{vhost: s.vhost}) > limit {
		return mq.Errorf(mq.NotAllowed, "access to vhost '%s' refused for user '%s': connection limit (%d) is reached", s.vhost, s.user, limit).WithCause(mq.ConnectionLimit)
	}
	if limit, ok := v.UserConnectionLimit(s.user); ok && sessions.countCluster(ctx, scope{user: s.user}) > limit {
		return mq.Errorf(mq.NotAllowed, "connection refused for user '%s': user connection limit (%d) is reached", s.user, limit).WithCause(mq.ConnectionLimit)
	}
	return nil
}

// ReachedLimit returns the limit of this node that one more connection or channel would exceed, or "".
func (h *Home) ReachedLimit() string {
	rules := h.rules.Load()
	switch {
	case rules.ConnectionMax > 0 && h.sessions.count(scope{}) >= int64(rules.ConnectionMax):
		return "it has reached connection_max"
	case rules.ChannelMax > 0 && h.sessions.count(scope{channels: true}) >= int64(rules.ChannelMax):
		return "it has reached channel_max_per_node"
	}
	return ""
}

// OpenChannel counts a channel, unless it exceeds the limit of the node or the user.
func (s *Session) OpenChannel(ctx context.Context) error {
	s.home.sessions.addChannels(s, 1)
	if limit := s.home.rules.Load().ChannelMax; limit > 0 && s.home.sessions.count(scope{channels: true}) > int64(limit) {
		s.CloseChannel()
		return mq.Errorf(mq.NotAllowed, "number of channels opened on node '%s' has reached the maximum allowed limit of (%d)", s.home.nodeName(), limit).WithCause(mq.ClientLimit)
	}
	limit, ok := s.home.meta.View().UserChannelLimit(s.user)
	if !ok || s.home.sessions.countCluster(ctx, scope{user: s.user, channels: true}) <= limit {
		return nil
	}
	s.CloseChannel()
	return mq.Errorf(mq.NotAllowed, "number of channels opened for user '%s' has reached the maximum allowed user limit of (%d)", s.user, limit).WithCause(mq.ClientLimit)
}

// CloseChannel undoes OpenChannel.
func (s *Session) CloseChannel() { s.home.sessions.addChannels(s, -1) }

// Exchanges returns the exchanges that the session has published to.
func (s *Session) Exchanges() []string { return s.exchanges.Names() }

// Change executes a topology change.
func (s *Session) Change(ctx context.Context, op mq.Op) (mq.Reply, error) {
	if err := s.awaitHeldPublishes(ctx); err != nil {
		return mq.Reply{}, err
	}
	if r, handled, err := s.changeReplyQueue(ctx, op); handled {
		return r, err
	}
	r, err := s.topology.Change(ctx, op)
	if d, ok := op.(mq.QueueDeclare); ok && !d.Passive && err == nil {
		s.home.queuesDeclared.Add(1)
		s.recordGeneratedName(d, r.Queue)
	} else if ok && err == nil {
		err = s.countUnread(ctx, d, &r)
	}
	return r, err
}

// ChangeTogether implements frontend.Session.
func (s *Session) ChangeTogether(ctx context.Context, ops iter.Seq[mq.Op]) ([]mq.Reply, error) {
	if err := s.awaitHeldPublishes(ctx); err != nil {
		return nil, err
	}

	replies, err := s.topology.ChangeTogether(ctx, func(yield func(mq.Op) bool) {
		for op := range ops {
			if _, isAboutReplies, _ := s.changeReplyQueue(ctx, op); isAboutReplies || !yield(op) {
				return
			}
		}
	})

	for _, r := range replies {
		if r.Created {
			s.home.queuesDeclared.Add(1)
		}
	}
	return replies, err
}

// addExclusive records an exclusive queue for Close to delete. It returns false if Close has already
// collected the queues.
func (s *Session) addExclusive(id mq.QueueID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.exclusiveQueues == nil {
		return false
	}
	s.exclusiveQueues[id] = struct{}{}
	return true
}

// OwnsNamedQueue reports whether the session has an exclusive queue whose name another connection may want.
func (s *Session) OwnsNamedQueue() bool {
	v := s.home.meta.View()
	s.mu.Lock()
	defer s.mu.Unlock()

	for id := range s.exclusiveQueues {
		q := v.QueueByID(id)
		if q != nil && !q.HasGeneratedName() {
			return true
		}
	}
	return false
}

func (s *Session) removeExclusive(id mq.QueueID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.exclusiveQueues, id)
}

func (s *Session) markForFlush(o *outbox.Sender) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.toFlush, o) {
		s.toFlush = append(s.toFlush, o)
	}
}

// Flush sends the batches that Publish and Settle have filled.
func (s *Session) Flush() {
	s.mu.Lock()
	if len(s.toFlush) == 0 {
		s.mu.Unlock()
		return
	}
	toFlush := s.toFlush
	s.toFlush = nil
	s.mu.Unlock()
	for _, o := range toFlush {
		o.Flush()
	}
	s.mu.Lock()
	if s.toFlush == nil {
		clear(toFlush)
		s.toFlush = toFlush[:0]
	}
	s.mu.Unlock()
}

// Close ends the session. It requeues its unacknowledged messages and deletes its exclusive queues.
func (s *Session) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	if s.expiry != nil {
		s.expiry.Stop()
	}
	consumers := slices.Collect(maps.Values(s.consumers))
	requesters := slices.Collect(maps.Keys(s.requesters))
	subscriber := s.subscriber
	s.mu.Unlock()
	if subscriber != nil {
		subscriber.Close()
	}
	for _, id := range requesters {
		s.removeRequester(id)
	}
	s.Flush()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	for _, c := range consumers {
		c.end()
		s.home.consumers.remove(c)
	}
	// Close waits, so that the next client sees the messages requeued and auto-delete queues deleted.
	s.home.endings.forEach(consumers, func(c *consumer) { c.endWithSession(ctx) })
	err := s.deleteExclusive(ctx)
	s.home.sessions.remove(s)
	s.forgetConnection()
	return err
}

// forgetConnection drops all that refers to the connection, because messages that still wait keep the session in memory.
func (s *Session) forgetConnection() {
	s.closeConn.Store(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.consumers)
	s.subscriber = nil
}

// deleteExclusive deletes the connection's queues, including those whose declare timed out.
func (s *Session) deleteExclusive(ctx context.Context) error {
	h := s.home
	err := h.meta.AwaitNotified(ctx) // a queue can be in the View before addExclusive is called
	s.mu.Lock()
	queues := slices.Collect(maps.Keys(s.exclusiveQueues))
	s.exclusiveQueues = nil
	s.mu.Unlock()
	if err != nil || len(queues) == 0 {
		return err
	}
	// The deletion must not overtake rejects: they may become dead letters.
	if err := h.Outboxes.AwaitResults(ctx, mq.LocalGroup(h.peers.IncarnationID())); err != nil {
		h.slog.Debug("settlements not answered before exclusive queues are deleted", "err", err)
	}
	return h.sessions.deleteQueues(ctx, queues)
}

// User returns the name of the session's user.
func (s *Session) User() string { return s.user }

// Access returns the permissions of the session's user.
func (s *Session) Access() *topology.Access { return s.topology.Access() }

// ID returns the session's number, which is unique on this node and never 0.
func (s *Session) ID() uint64 { return s.conn }
