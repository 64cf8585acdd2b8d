package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/admin/backup"
	"warren/broker/admin/deadletter"
	"warren/broker/admin/move"
	"warren/broker/admin/relocate"
	"warren/broker/admin/trash"
	"warren/broker/compacted"
	"warren/broker/compacted/retained"
	"warren/broker/metadata"
	"warren/broker/metadata/restart"
	"warren/broker/mqttsession"
	"warren/broker/outbox/alarm"
	"warren/broker/outbox/forward"
	"warren/broker/peer"
	"warren/broker/peer/consistency"
	"warren/broker/route/loss"
	"warren/broker/session"
	"warren/broker/session/fanout"
	"warren/broker/session/queueclient"
	"warren/broker/shard"
	"warren/broker/shard/handover"
	"warren/broker/standby"
	"warren/broker/stream/retention"
	"warren/broker/stream/streamactive"
	"warren/broker/stream/streamclient"
	"warren/broker/stream/streamlog"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/internal/tuning"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/storage/segment"
)

// Broker is one node's part of the broker: its clients' sessions, its metadata replica and its shards.
type Broker struct {
	*session.Home
	*queueclient.Client
	*alarm.Table
	*session.ExchangeCounters
	Compacted    *compacted.Store
	Retained     *retained.Store
	MQTTSessions *mqttsession.Manager
	Restart      *restart.Checker

	slog            *slog.Logger
	clock           wallclock.Clock
	stopping        func() bool    // may be nil
	cpuScarcity     func() float64 // may be nil
	registered      atomic.Uint64  // see shard.Options
	prefetchLimits  atomic.Uint64  // see shard.Options
	zone            string
	limits          tuning.Limits
	budget          *budget.Budget
	transit         *handover.Transit
	transientPager  *segment.Pager  // may be nil
	staging         *budget.Account // memory for the parts of large messages; see shard.Options
	peers           *peer.Peers
	handlers        peer.Handlers
	meta            *metadata.Replica
	checker         *consistency.Checker
	operator        topology.Operator
	mover           *move.Mover
	inbox           *deadletter.Inbox
	trash           *trash.Service
	captures        *backup.Server
	standbyCaptures *standby.Server
	relocator       *relocate.Relocator
	activeConsumers *streamactive.Coordinator
	incarnationLost chan struct{}
	groupsChanged   chan struct{}
	settingsChanged chan struct{} // cap 1: wakes MeasureQuotas
	churn           churn
	losses          *loss.Buffer // may be nil
	watcher         Watcher      // may be nil

	mu               sync.RWMutex
	transientShard   *shard.Replica // transient queues of the current incarnation
	shards           map[mq.GroupID]*shard.Replica
	retentionKeepers map[mq.GroupID]*retention.Keeper
	closed           bool
}

// Options are the dependencies of a Broker, other than its Lane.
type Options struct {
	Clock  wallclock.Clock
	Log    *slog.Logger
	Rules  session.Rules // initial rules; see SetRules
	Limits tuning.Limits
	Budget *budget.Budget // nil is unlimited
	// TransientPager, if set, is the scratch pager for transient and exclusive queues. Otherwise they stay in memory.
	TransientPager *segment.Pager
	// SpooledBytes, if set, returns how much output for this node's clients waits on disk.
	SpooledBytes func() int64
	// VHosts are the defaults for vhosts created through this node.
	VHosts     topology.VHostDefaults
	Level      int            // 0 means the newest; meta.LevelOldest emulates the last release
	HoldsLevel bool           // the node's configuration holds the cluster's level
	Fatal      func(error)    // terminates the process after an unrecoverable error
	Note       func(mq.Event) // if set, called with each requested change and its requester
	// Losses, if set, receives what queues and exchanges lose.
	Losses *loss.Buffer
	// Erased, if set, is trash.Options.Erased.
	Erased func(trash.Erasure)
	// Watcher, if set, receives metadata changes.
	Watcher Watcher
	// AddStreamGroups is called before the cluster's first stream is created; see session.Options.
	AddStreamGroups func(context.Context) error
	// Absent, if set, reports whether a node has certainly stopped, so that its single active consumers are
	// replaced sooner.
	Absent streamactive.Absence
	// Stopping, if set, reports whether the node has begun to shut down. Once true, it must stay true. Clients
	// of other nodes then wait to declare or consume this node's transient queues; see EvacuateStopping.
	Stopping func() bool
	// DisksPaused, if set, is peer.Peers.DisksPaused.
	DisksPaused func(mq.GroupID) bool
	// CPUScarcity, if set, is settings.Config.CPUScarcity.
	CPUScarcity func() float64
	// Zone is recorded in the metadata whenever the node registers. It may be empty.
	Zone string
	// RetainedMaxBytes limits the retained MQTT messages of each vhost; 0 is unlimited.
	RetainedMaxBytes int64
}

// Watcher observes the metadata. Its methods must not block.
type Watcher interface {
	// Enabled reports whether Changed should also receive meta.Edited changes; see metadata.Options.Watched.
	Enabled() bool
	Changed([]meta.Change)
}

// New returns a Broker without groups. The caller adds the groups, and then calls BeginIncarnation to serve
// clients.
func New(lane peer.Lane, o Options) *Broker {
	b := &Broker{slog: o.Log, clock: o.Clock, stopping: o.Stopping, cpuScarcity: o.CPUScarcity, zone: o.Zone, limits: o.Limits, budget: o.Budget, shards: map[mq.GroupID]*shard.Replica{}, incarnationLost: make(chan struct{}, 1), watcher: o.Watcher}
	b.losses, b.transientPager = o.Losses, o.TransientPager
	b.settingsChanged = make(chan struct{}, 1)
	b.staging = budget.NewAccount(o.Budget.Account(budget.RaftLog).Limit())
	b.groupsChanged, b.retentionKeepers = make(chan struct{}, 1), map[mq.GroupID]*retention.Keeper{}
	b.peers = peer.New(lane, func(g mq.GroupID) bool { return b.meta.IsGroupGone(g) })
	if o.DisksPaused != nil {
		b.peers.DisksPaused = o.DisksPaused
	}
	b.peers.Tune(o.Limits)
	b.peers.Flow.FlowOptions = peer.FlowOptions{Account: o.Budget.Account(budget.Deliveries), SpooledBytes: o.SpooledBytes, WindowBytes: o.Limits.WindowBytes}
	b.meta = metadata.New(b.peers, metadata.Options{
		Clock: o.Clock, Log: o.Log, Level: cmp.Or(o.Level, meta.LevelNewest), HoldsLevel: o.HoldsLevel,
		Fatal: o.Fatal, Changed: b.applyChanges, Note: o.Note,
		Watched:  func() bool { return b.watcher != nil && b.watcher.Enabled() },
		Backstop: o.Budget.Backstop(),
	})
	b.Restart = b.newRestartChecker()
	b.Home = session.New(b.peers, b.meta, session.Options{
		Clock: o.Clock, Log: o.Log, Rules: o.Rules, Limits: o.Limits, Budget: o.Budget, Streams: b.streamReplica, AddStreamGroups: o.AddStreamGroups,
		Pacer: streamclient.NewPacer(streamclient.Contention(b.appliedEntries)), LocalShard: b.fanoutShard, Losses: o.Losses, Stopping: o.Stopping,
	})
	b.transit = &handover.Transit{Account: o.Budget.Account(budget.Handovers), LowOnMemory: b.Alarms.LowOnMemory, Blocked: b.Alarms.Blocked, Peers: b.peers}
	b.Client, b.Table, b.ExchangeCounters = b.Queues, b.Alarms, b.Exchanges
	b.operator = topology.Operator{Catalog: b.meta, Queues: b.Queues, Placement: b.Placer, Incarnation: b.peers.IncarnationID, VHosts: o.VHosts}
	b.openCompactedQueues(&o)
	b.MQTTSessions = mqttsession.New(mqttsession.Options{
		Peers: b.peers, Meta: b.meta, Store: b.Compacted, Retained: b.Retained, Queues: b.Queues, Alarms: b.Alarms, Clock: o.Clock, Log: o.Log,
	})
	b.mover, b.inbox = move.New(b, o.Limits), deadletter.New(b)
	b.trash = trash.New(trash.Options{
		Peers: b.peers, Meta: b.meta, Operator: &b.operator, NowMs: o.Clock.EarliestMs, Log: o.Log, Groups: b.trashGroups, Erased: o.Erased,
		Browse: b.Queues.Browse, Streams: b.Queues, StreamGroups: b.trashStreamGroups, Quotas: b.Blocked.Quotas, CheckRoom: b.Blocked.CheckRoom, LowOnMemory: b.Alarms.AnyLowOnMemory,
	})
	b.operator.AfterPolicyChange = b.trash.EraseUnwantedAcks
	b.captures = backup.NewServer(b.backupGroup, b.peers.Lent, o.Limits)
	b.standbyCaptures = standby.NewServer(b.standbyGroup, b.Home.Drain, o.Limits)
	b.relocator = relocate.New(relocateHost{b}, b.peers, b.Blocked, o.Log)
	b.activeConsumers = streamactive.NewCoordinator(b.peers, b.meta.Current, b.leasedTerm, o.Absent)
	b.checker = consistency.New(b.peers, o.Log, b.comparedGroups, b.replica)
	b.addHandlers()
	return b
}

// PrefetchLimits returns the count of shard.Options.PrefetchLimits for all shards.
func (b *Broker) PrefetchLimits() uint64 { return b.prefetchLimits.Load() }

// WindowWaits returns the count of peer.Flow.WindowWaits.
func (b *Broker) WindowWaits() uint64 { return b.peers.Flow.WindowWaits() }

// ChangeWaits returns the count of metadata.Replica.ChangeWaits.
func (b *Broker) ChangeWaits() uint64 { return b.meta.ChangeWaits() }

// AddShard adds this node's replica of a queue group. The replica pages bodies out to folder and closes it
// when it is closed. If folder is nil, bodies stay in memory.
func (b *Broker) AddShard(g mq.GroupID, folder *segment.Folder) *shard.Replica {
	return b.addShard(b.newShard(g, folder, nil))
}

// AddStreamShard adds this node's replica of a stream group. The replica takes ownership of streams.
func (b *Broker) AddStreamShard(g mq.GroupID, streams *streamlog.Replica) *shard.Replica {
	b.stopRetention(g) // in case this replaces a replica
	s := b.addShard(b.newShard(g, nil, streams))
	b.startRetention(s)
	return s
}

func (b *Broker) addShard(s *shard.Replica) *shard.Replica {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.shards[s.Group()] = s
	return s
}

func (b *Broker) newShard(g mq.GroupID, folder *segment.Folder, streams *streamlog.Replica) *shard.Replica {
	return shard.New(g, shard.Options{
		Buffers: b.peers.Buffers(), Lane: b.peers, Host: shardHost{b.meta, b.Forwarder, b.peers, b.Restart}, Clock: b.clock, Lent: b.peers.Lent, Flow: b.peers.Flow,
		Tails: b.Tails, Blocked: b.Blocked, Losses: b.losses, Folder: folder, Streams: streams, Log: b.slog, Limits: b.limits, Budget: b.budget, Transit: b.transit, Staging: b.staging,
		Stopping: b.stopping, CPUScarcity: b.cpuScarcity, PrefetchLimits: &b.prefetchLimits, Registered: &b.registered, WakeFanout: b.Fanout.Wake, Rewrite: b.Compacted.StartRewrite,
	})
}

// shardHost implements shard.Host.
type shardHost struct {
	*metadata.Replica
	*forward.Forwarder
	peers   *peer.Peers
	restart *restart.Checker
}

// Leased implements shard.Host. It first waits for an incarnation, because a node that has just started may
// become a leader before it has one.
func (h shardHost) Leased(ctx context.Context) (meta.Current, error) {
	if err := h.peers.AwaitIncarnation(ctx); err != nil {
		return meta.Current{}, err
	}
	return h.Replica.Leased(ctx)
}

// RemoveShard removes and closes this node's replica of a group.
func (b *Broker) RemoveShard(g mq.GroupID) {
	b.stopRetention(g)
	b.mu.Lock()
	s := b.shards[g]
	delete(b.shards, g)
	b.mu.Unlock()
	if s != nil {
		s.Close()
	}
}

// Shard returns this node's replica of a group, or nil.
func (b *Broker) Shard(g mq.GroupID) *shard.Replica {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if _, local := g.Local(); local {
		if b.transientShard != nil && b.transientShard.Group() == g {
			return b.transientShard
		}
		return nil
	}
	return b.shards[g]
}

// streamReplica returns this node's replica of a stream group, or nil.
func (b *Broker) streamReplica(g mq.GroupID) *streamlog.Replica {
	if s := b.Shard(g); s != nil {
		return s.Streams()
	}
	return nil
}

// fanoutShard returns this node's replica of an in-memory group, or nil.
func (b *Broker) fanoutShard(g mq.GroupID) fanout.Shard {
	if s := b.Shard(g); s != nil {
		return s
	}
	return nil
}

// leasedTerm implements streamactive.Leadership.
func (b *Broker) leasedTerm(g mq.GroupID) (term uint64, began time.Time, ok bool) {
	if s := b.Shard(g); s != nil {
		return s.LeasedTerm()
	}
	return 0, began, false
}

// appliedEntries returns the sum of the shards' applied indexes.
func (b *Broker) appliedEntries() (sum uint64) {
	for _, s := range b.allShards() {
		sum += s.Applied()
	}
	return sum
}

func (b *Broker) allShards() []*shard.Replica {
	b.mu.RLock()
	defer b.mu.RUnlock()
	out := make([]*shard.Replica, 0, len(b.shards)+1)
	for _, s := range b.shards {
		out = append(out, s)
	}
	if b.transientShard != nil {
		out = append(out, b.transientShard)
	}
	return out
}

// BeginIncarnation registers this node's name and address in the metadata and starts a new incarnation, after
// which the node serves clients. It retries until a metadata leader responds or ctx ends.
func (b *Broker) BeginIncarnation(ctx context.Context, name, addr string) error {
	self := b.peers.Self()
	for {
		r, err := b.Propose(ctx, meta.NodePut{ID: self, Name: name, Addr: addr}, meta.IncarnationBegin{Node: self}, meta.SetZone(self, b.zone))
		if err == nil {
			err = errors.Join(r[0].Error(), r[1].Error())
		}
		if err == nil {
			number, _ := r[0].Value.(uint32)
			id, _ := r[1].Value.(mq.IncarnationID)
			if b.peers.IncarnationID() == 0 { // this process may have missed unlogged changes
				if err := b.meta.Unlogged.AwaitLogged(ctx, uint64(id)); err != nil {
					return fmt.Errorf("wait for the exclusive queues of other nodes: %w", err)
				}
			}
			b.startIncarnation(number, id)
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("register this node with the cluster: %w", ctx.Err())
		}
		b.slog.Info("waiting for the metadata leader", "err", err)
		wait := time.NewTimer(100 * time.Millisecond)
		select {
		case <-wait.C:
		case <-ctx.Done():
		}
		wait.Stop()
	}
}

// startIncarnation creates the shard for transient queues, and resumes the consumers
// that this node already has (after a partition).
func (b *Broker) startIncarnation(number uint32, id mq.IncarnationID) {
	var folder *segment.Folder
	if b.transientPager != nil {
		folder = b.transientPager.ScratchFolder()
	}
	local := b.newShard(mq.LocalGroup(id), folder, nil)

	b.mu.Lock()
	old := b.transientShard
	b.transientShard = local
	b.mu.Unlock()
	if old != nil {
		old.Follow()
		old.Close()
	}
	b.Home.Begin(number, id)
	b.registered.Store(uint64(id))
	b.updateRoles()
	local.StartLocal(uint64(id))
	b.MQTTSessions.Start()
	b.slog.Debug("node session opened", "session", uint64(id), "number", number)
	if b.meta.IsGroupGone(local.Group()) {
		b.reportIncarnationLost() // the incarnation ended before this node started to use it
	}
}

// IncarnationLost signals that the cluster ended this node's incarnation while the node was unreachable. The
// receiver must call BeginIncarnation again.
func (b *Broker) IncarnationLost() <-chan struct{} { return b.incarnationLost }

func (b *Broker) reportIncarnationLost() {
	if b.registered.Load() >= b.View().Site().Fence { // otherwise the cluster's role has changed
		b.slog.Warn("the cluster declared this node down while it was unreachable; its transient and exclusive queues were deleted")
	}
	select {
	case b.incarnationLost <- struct{}{}:
	default:
	}
}

// Sweep removes leftover state. Call it about once a minute.
func (b *Broker) Sweep() {
	for _, s := range b.allShards() {
		s.Sweep()
	}
	b.Home.Sweep()
	b.Retained.Sweep()
}

// Metadata returns this node's metadata replica.
func (b *Broker) Metadata() *metadata.Replica { return b.meta }

// Leader returns a group's leader, as last announced to this node, unless it has resigned or is disconnected.
func (b *Broker) Leader(g mq.GroupID) (node mq.NodeID, term uint64, ok bool) {
	k, ok := b.peers.ActiveLeader(g)
	return k.Node, k.Term, ok
}

// ReturnReserves calls shard.Replica.ReturnReserves for all groups.
func (b *Broker) ReturnReserves(ctx context.Context) {
	var returns sync.WaitGroup
	for _, s := range b.allShards() {
		returns.Go(func() { s.ReturnReserves(ctx) })
	}
	returns.Wait()
}

// OutboxBytes returns the size of this node's batches that await a result.
func (b *Broker) OutboxBytes() int { return b.Outboxes.Bytes() }

// Operator returns the executor of operators' topology changes.
func (b *Broker) Operator() *topology.Operator { return &b.operator }

// Mover returns the executor of operators' message moves.
func (b *Broker) Mover() *move.Mover { return b.mover }

// Inbox returns the scanner that counts dead letters for operators.
func (b *Broker) Inbox() *deadletter.Inbox { return b.inbox }

// View returns the newest metadata that this node has applied. A View is immutable.
func (b *Broker) View() *meta.View { return b.meta.View() }

// Current returns a View that has every change that was acknowledged before the call.
func (b *Broker) Current(ctx context.Context) (meta.Current, error) { return b.meta.Current(ctx) }

// Propose commits metadata changes and returns when every live node, including this one, has applied them.
func (b *Broker) Propose(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	return b.meta.Propose(ctx, ops...)
}

// Close stops the broker; no session can be opened afterwards. The caller has already closed all connections.
func (b *Broker) Close() {
	b.mu.Lock()
	b.closed = true
	local, streamGroups := b.transientShard, slices.Collect(maps.Keys(b.retentionKeepers))
	b.mu.Unlock()
	for _, g := range streamGroups {
		b.stopRetention(g)
	}
	b.MQTTSessions.Close()
	b.Compacted.Close()
	b.mover.Close()
	b.relocator.Close()
	b.captures.Close()
	b.standbyCaptures.Close()
	b.Home.Close()
	if local != nil {
		local.Follow()
		local.Close()
	}
	b.meta.Stop()
}
