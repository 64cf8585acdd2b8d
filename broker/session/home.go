package session

import (
	"context"
	"log/slog"
	"sync/atomic"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/outbox/alarm"
	"warren/broker/outbox/forward"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/route/loss"
	"warren/broker/route/tail"
	"warren/broker/session/directreply"
	"warren/broker/session/fanout"
	"warren/broker/session/queueclient"
	"warren/broker/stream/streamactive"
	"warren/broker/stream/streamclient"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/mq/format"
)

// Home assembles the client side of a node, and dispatches frames, requests and metadata changes to its
// components. It is safe for concurrent use.
type Home struct {
	Alarms    *alarm.Table
	Outboxes  *outbox.Set
	Queues    *queueclient.Client
	Placer    *Placer
	Forwarder *forward.Forwarder
	Exchanges *ExchangeCounters
	Replies   *directreply.Hub
	Fanout    *fanout.Hub
	Tails     *tail.Hub
	Streams   *streamclient.Client

	StreamGroups *streamactive.Client

	sessions      *registry
	consumers     *consumers
	tracker       *tracker
	unrouted      *unroutedSet
	detacher      *detacher
	endings       backgroundTasks // not those of detacher, whose tasks can last indefinitely
	deletions     backgroundTasks // for consumers of deleted queues, which can take longer than a closing session waits
	tracer        *firehoseTracer
	watches       queueWatches
	replayAccount *budget.Account // memory for the histories that are being replayed
	router        *route.Router
	passwords     *topology.PasswordChecker

	peers           *peer.Peers
	meta            *metadata.Replica
	slog            *slog.Logger
	stopping        func() bool  // may be nil
	losses          *loss.Buffer // may be nil
	nowMs           func() int64 // wallclock.Clock.LatestMs
	earliestMs      func() int64 // wallclock.Clock.EarliestMs, from which a stream consumer's age counts back
	rules           atomic.Pointer[Rules]
	queuesDeclared  atomic.Uint64
	settlementWaits atomic.Uint64
}

// Options are the settings of a Home.
type Options struct {
	Clock   wallclock.Clock
	Log     *slog.Logger
	Rules   Rules
	Limits  tuning.Limits
	Budget  *budget.Budget
	Streams streamclient.Replicas
	Pacer   *streamclient.Pacer // for readers of streams
	// Stopping, if set, reports whether the node has begun to shut down.
	Stopping func() bool
	// Losses, if set, receives the unroutable messages.
	Losses *loss.Buffer
	// LocalShard returns the replica of an in-memory group, or nil.
	LocalShard func(mq.GroupID) fanout.Shard
	// AddStreamGroups returns once this node's View has a stream group.
	AddStreamGroups func(context.Context) error
}

// Rules are the operator's restrictions on this node's clients. They can be reloaded.
type Rules struct {
	LoopbackUsers []string // may only connect from this machine
	// ConsumerTimeoutMs is how long a consumer may hold a delivery, unless it or its queue has a
	// timeout of its own; 0 is unlimited.
	ConsumerTimeoutMs uint64
	// ConnectionMax and ChannelMax bound this node's connections and channels; 0 is unlimited.
	// Lowering them closes none.
	ConnectionMax, ChannelMax int
	// Quota bounds the queues and exchanges that clients of this node may add to the cluster.
	Quota struct{ Queues, Exchanges int }
	// NoStreams refuses the declaration of new streams.
	NoStreams bool
}

// New returns a Home without clients.
func New(peers *peer.Peers, m *metadata.Replica, o Options) *Home {
	h := &Home{peers: peers, meta: m, slog: o.Log, nowMs: o.Clock.LatestMs, earliestMs: o.Clock.EarliestMs, stopping: o.Stopping, passwords: topology.NewPasswordChecker(o.Clock.LatestMs)}
	h.rules.Store(&o.Rules)
	h.sessions = &registry{peers: peers, meta: m, slog: o.Log, byConn: map[uint64]*Session{}, counts: map[scope]int64{}}
	h.consumers = &consumers{byID: map[mq.ConsumerID]*consumer{}, byGroup: consumerIndex[mq.GroupID]{}, byQueue: consumerIndex[mq.QueueID]{}}
	h.consumers.byAutoDeleteQueue = consumerIndex[mq.QueueID]{}
	h.consumers.keyLease = keyLease{peers: peers, view: m.View, isClosed: h.sessions.isClosed}
	h.tracker = &tracker{peers: peers, meta: m, slog: o.Log, consumers: h.consumers, creditStep: creditStep(o.Limits), resumeCounts: map[mq.GroupID]uint64{}}
	h.Outboxes = outbox.NewSet(peers, m, o.Limits, o.Budget.Account(budget.Outboxes), &h.tracker.resumeMu)
	h.unrouted = newUnroutedSet(o.Budget.Account(budget.Outboxes))
	h.Alarms, h.Exchanges, h.Replies = alarm.New(peers, m.View), newExchangeCounters(), directreply.New(peers, m.View, o.Log, o.Limits)
	h.Queues = queueclient.New(peers, m, h.Outboxes, h.Alarms, o.Clock.LatestMs, h.tracker.bufferedReturns.has)
	h.detacher = &detacher{peers: peers, queues: h.Queues, outboxes: h.Outboxes, slog: o.Log, isClosed: h.sessions.isClosed}
	h.tracker.outboxes, h.tracker.detacher = h.Outboxes, h.detacher
	h.StreamGroups = streamactive.NewClient(peers, h.Outboxes.AwaitResults)
	h.Placer = &Placer{peers: peers, view: m.View, rules: &h.rules, addStreamGroups: o.AddStreamGroups}
	h.router = route.New(o.Clock.LatestMs, h.Placer.queueLocality)
	h.Fanout = fanout.New(fanout.Options{Peers: peers, Meta: m, Shard: o.LocalShard, Clock: o.Clock, Budget: o.Budget})
	h.router.UseFilterTables(h.Fanout)
	h.Streams = streamclient.New(streamclient.Options{
		Peers: peers, Meta: m, Outboxes: h.Outboxes, Alarms: h.Alarms, Replicas: o.Streams, Pacer: o.Pacer, Log: o.Log,
		Account: o.Budget.Account(budget.StreamReads),
	})
	h.losses = o.Losses
	h.Tails = tail.New(o.Clock.LatestMs)
	h.Forwarder = forward.New(h.router, h.Outboxes, h.Tails, o.Clock.LatestMs)
	h.tracer = &firehoseTracer{
		View: m.View, NodeName: h.nodeName, Forwarder: h.Forwarder, Log: o.Log,
		Account: o.Budget.Account(budget.Handovers), LowOnMemory: h.Alarms.LowOnMemory, IsBlocked: h.Alarms.Blocked.Blocks,
	}
	h.replayAccount = budget.NewAccount(replayBytesMax)
	return h
}

func (h *Home) nodeName() string {
	if n := h.meta.View().NodeByID(h.peers.Self()); n != nil {
		return n.Name
	}
	return string(h.peers.Self())
}

// SetRules replaces the rules. Existing consumers get the new timeout, too.
func (h *Home) SetRules(r Rules) {
	if h.rules.Swap(&r).ConsumerTimeoutMs != r.ConsumerTimeoutMs {
		go h.updateTimeouts(nil)
	}
}

// PoliciesChanged applies new policies to the consumers of some queues, as RabbitMQ does.
func (h *Home) PoliciesChanged(queues map[mq.QueueID]bool) {
	go h.updateTimeouts(func(c *consumer) bool { return queues[c.queue.ID] })
}

// LoopbackUsers returns the users who may log in only from this machine.
func (h *Home) LoopbackUsers() []string { return h.rules.Load().LoopbackUsers }

// Begin starts an incarnation of this node.
func (h *Home) Begin(number uint32, id mq.IncarnationID) {
	h.sessions.closeUnlessServing()
	h.tracker.beginIncarnation(number, id)
	h.Outboxes.EndBefore(h.meta.View().Site().Fence)
	h.sessions.incarnation.Store(uint64(id))
}

// PeerDown handles the loss of a node's connection and of the frames in flight on it.
func (h *Home) PeerDown(id mq.NodeID) {
	for _, g := range h.peers.LeaderLost(id) {
		if o := h.Outboxes.Get(g); o != nil {
			o.Leaderless(id)
		}
	}
	h.peers.FailCalls(id)
	h.Alarms.ForgetAlarm(id)
	h.Alarms.Blocked.PeerDown(id)
	h.Replies.PeerDown(id)
	h.Fanout.PeerDown(id)
}

// Frame handles a frame for the client side, and returns false for any other. p reads the frame
// after its kind.
func (h *Home) Frame(from mq.NodeID, kind byte, frame []byte, p *fields.Reader) bool {
	switch kind {
	case peer.FrameLead:
		h.tracker.handleLead(from, p)
	case peer.FrameResend:
		h.tracker.handleResend(from, p)
	case peer.FrameResults:
		h.Outboxes.Results(p, func(g mq.GroupID) { h.tracker.resume(g, from) })
		if p.Err() != nil {
			h.slog.Warn("dropped malformed publish results")
		}
	case peer.FrameDeliver:
		h.tracker.handleDeliver(from, frame, p)
	case peer.FrameBodyRef:
		h.tracker.handleBodyRef(from, p)
	case peer.FrameTimedOut:
		h.tracker.handleTimedOut(from, p)
	case peer.FrameSuperseded:
		h.tracker.handleSuperseded(p)
	case peer.FrameGrantReport:
		h.tracker.handleGrantReport(from, p)
	case peer.FrameFilters:
		h.Fanout.HandleFilters(from, p)
	case peer.FrameFiltersAck:
		h.Fanout.HandleAck(from, p)
	case peer.FrameAlarm:
		h.Alarms.ReceiveAlarm(from, p)
	case peer.FrameDiskReport:
		h.Alarms.Blocked.ReceiveDiskReport(from, p)
	case peer.FrameRoom:
		h.Alarms.Blocked.ReceiveRoom(from, p)
	case peer.FrameQuotaReport:
		h.Alarms.Blocked.ReceiveQuotaReport(from, p)
	case peer.FrameDirect, peer.FrameDirectBodyRef, peer.FrameDirectTaken:
		h.Replies.Frame(from, kind, len(frame), p)
	default:
		return false
	}
	return true
}

// Register adds the handlers of the requests for the client side.
func (h *Home) Register(t *peer.Handlers) {
	t.Add(countCall, h.sessions.serveCount)
	t.Add(peer.CallHold, h.tracker.serveHold)
	h.Replies.Register(t)
	h.Streams.Register(t)
	h.StreamGroups.Register(t)
}

// Changed handles a change of the metadata. It must not block.
func (h *Home) Changed(c meta.Change) {
	switch c := c.(type) {
	case meta.QueueCreated:
		h.sessions.queueCreated(c.Queue)
		h.Fanout.QueueCreated(c.Queue)
	case meta.QueueDeleted:
		q := c.Queue
		h.Outboxes.Forget(q.ID)
		h.Streams.Deleted(q.ID)
		h.tracker.bufferedReturns.take(q.ID)
		for _, c := range h.consumers.listByQueue(q.ID) {
			c.endWithQueue()
		}
		h.sessions.queueDeleted(q)
		h.watches.notify(q.ID)
		h.Fanout.QueueDeleted(q)
	case meta.QueueRelocated:
		h.tracker.handleMoveEnded(&c)
	case meta.IncarnationEnded:
		h.peers.Forget(mq.LocalGroup(c.Incarnation))
		h.Outboxes.End(mq.LocalGroup(c.Incarnation))
	case meta.SettingsChanged:
		h.sessions.closeUnlessServing()
	case meta.TracingChanged:
		v := h.meta.View()
		h.sessions.forEach(func(s *Session) { s.traced.Store(v.Tracing(s.vhost)) })
	case meta.VHostDeleted:
		h.sessions.closeMatching(func(s *Session) bool { return s.vhost == c.Name }, "vhost '%s' is down", c.Name)
	case meta.UserDeleted:
		h.sessions.closeMatching(func(s *Session) bool { return s.user == c.Name && !s.externalUser.Load() }, "user '%s' is deleted", c.Name)
	}
}

// Stats holds the client statistics of a node.
type Stats struct {
	directreply.Stats
	Sessions, Consumers uint64
	QueuesDeclared      uint64 // includes redeclarations, but not passive ones
}

// Stats returns the current statistics.
func (h *Home) Stats() Stats {
	return Stats{h.Replies.Stats(), h.sessions.size(), h.consumers.count(), h.queuesDeclared.Load()}
}

// Sweep deletes the exclusive queues of connections that closed while the metadata were unavailable, and the
// queues of shared MQTT subscriptions that have no members.
func (h *Home) Sweep() {
	h.sessions.sweepOrphans()
	h.sweepSharedQueues()
}

// Close refuses further sessions, and ends retries in the background.
func (h *Home) Close() {
	h.sessions.close()
	h.unrouted.cancel()
	h.Fanout.Close()
	h.StreamGroups.Close()
}

// Login authenticates a client.
func (h *Home) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	return topology.Login(ctx, h.meta, h.passwords, c, h.LoopbackUsers())
}

// CheckAvailable returns the error with which Open would refuse every client, or nil.
func (h *Home) CheckAvailable(ctx context.Context) error {
	if err := h.sessions.checkServing(); err != nil {
		return err
	}
	return topology.CheckLoginsPossible(ctx, h.meta)
}

// Open starts a session in a vhost. The broker calls closeConn, at most once, when it has to close the
// session's connection.
func (h *Home) Open(ctx context.Context, user mq.User, vhost string, closeConn func(*mq.Error)) (*Session, error) {
	if err := h.sessions.checkServing(); err != nil {
		return nil, err
	}
	if err := topology.CheckVHost(ctx, h.meta, user, vhost); err != nil {
		return nil, err
	}
	s := &Session{
		home: h, vhost: vhost, user: user.Name,
		consumers: map[mq.ConsumerID]*consumer{}, getters: map[mq.QueueID]*consumer{}, exclusiveQueues: map[mq.QueueID]struct{}{},
	}
	s.closeConn.Store(&closeConn)
	if err := h.sessions.add(s, user); err != nil {
		return nil, err
	}
	if err := s.checkConnectionLimits(ctx); err != nil {
		h.sessions.remove(s)
		return nil, err
	}
	s.scheduleExpiry(user)
	return s, nil
}

// Path lists the routing steps from a message's exchange to its queues. more reports that the
// list is truncated.
func (h *Home) Path(vhost string, c mq.Content) (steps []route.Step, more bool, err error) {
	v := h.meta.View()
	x := v.Exchange(vhost, string(c.Exchange()))
	if x == nil {
		return nil, false, meta.NoExchange(vhost, string(c.Exchange()))
	}
	senderKeys, err := format.ReadSenderKeys(c)
	if err != nil {
		return nil, false, err
	}
	return h.router.Path(v, x, c, append([][]byte{c.RoutingKey()}, senderKeys.Keys...))
}

// Router returns the node's router.
func (h *Home) Router() *route.Router { return h.router }
