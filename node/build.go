package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"warren/bridge"
	"warren/bridge/catalog"
	"warren/bridge/migration"
	"warren/broker"
	"warren/broker/shard"
	"warren/broker/topology"
	"warren/cluster"
	"warren/cluster/identity"
	"warren/cluster/member"
	"warren/frontend"
	"warren/frontend/spool"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/management"
	"warren/management/command"
	"warren/management/resource"
	"warren/management/timeline"
	"warren/mq"
	"warren/node/admin"
	"warren/node/alarm"
	"warren/node/clock"
	"warren/node/disk"
	"warren/node/events"
	"warren/node/fitness"
	"warren/node/groups"
	"warren/node/links"
	"warren/node/listener"
	"warren/node/logging"
	"warren/node/membership"
	"warren/node/peers"
	"warren/node/preload"
	"warren/node/recovery"
	"warren/node/report"
	"warren/node/settings"
	"warren/node/statistics"
	"warren/node/streams"
	"warren/node/tunnel"
	"warren/storage/background"
	"warren/storage/raftlog"
	"warren/storage/segment"
	"warren/storage/vfs"
)

// spoolFile is the name of the spool.Spool in the data directory.
const spoolFile = "spool"

// preparedNode is the part of a node that can be built without side effects.
type preparedNode struct {
	node     *Node
	logNames *logging.Names
	cluster  cluster.Config
	defaults topology.VHostDefaults
	plan     *recovery.Plan // the unfinished recovery plan, or nil
	advice   []string       // warnings in addition to Config.Advice
	// unresolved is the error for a name that Run waits for, or nil.
	unresolved error
}

// prepare implements Check and the first step of Run. It validates all values and files of the configuration,
// so that Check and Run reject the same configurations, except for an awaitedName.
func prepare(ctx context.Context, cfg settings.Config, log *slog.Logger) (*preparedNode, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	logNames := &logging.Names{}
	n := &Node{cfg: cfg, slog: logNames.Wrap(log).With("node", cfg.Name), startedAt: time.Now(), ports: &listener.Set{}}
	n.liveCfg.Store(&n.cfg) // reload stores a copy
	p := &preparedNode{node: n, logNames: logNames, cluster: cluster.Config{
		DataDir: cfg.DataDir, Name: cfg.Name, Zone: cfg.Zone, Listen: cfg.ClusterListen, Advertise: cfg.ClusterAdvertise,
		Join: cfg.Join, BootstrapExpect: cfg.BootstrapExpect, Access: cfg.Access, LogStore: cfg.LogStore, LogThread: cfg.LogThread, LogFileBytes: int64(cfg.LogFileBytes),
		Recognize: wrongPortProbe(&cfg), Levels: identity.Levels{Oldest: meta.LevelOldest, Newest: meta.LevelNewest}, Network: cfg.Network, Files: cfg.Files, Fatal: n.fatal,
		CheckPeers: checkPeers, Version: reportedVersion(), HoldsLevel: cfg.HoldFeatureLevel, Tuning: cfg.Tuning,
	}}
	for _, err := range []error{checkPortsAndLogFiles(ctx, &cfg), cluster.Check(ctx, p.cluster)} {
		if _, waits := n.awaitedName(err); waits {
			p.unresolved = err
		} else if err != nil {
			return nil, err
		}
	}
	if cfg.DiscoveryProblem != "" && !identity.HasCluster(cfg.DataDir) {
		return nil, fmt.Errorf("this new node cannot find its peers, and does not form a cluster alone: %s", cfg.DiscoveryProblem)
	}
	var err error
	if p.plan, err = recovery.Pending(cfg.DataDir); err != nil {
		return nil, err
	}
	if p.advice, err = preload.CheckConfigured(&cfg); err != nil { // before the node bootstraps or joins a cluster
		return nil, err
	}
	p.advice = append(p.advice, listener.Warnings(cfg.Places())...)
	if p.defaults, err = cfg.VHostDefaults(); err != nil {
		return nil, err
	}
	if err := p.checkOlderData(ctx); err != nil {
		return nil, err
	}
	n.logins, err = newLoginBackends(&cfg, n.slog)
	return p, err
}

// build assembles the node. It starts nothing, but locks the data directory, which run unlocks.
func (p *preparedNode) build() (*Node, error) {
	n, cfg := p.node, p.node.cfg
	n.audit = newAuditTrail(cfg.Name, cfg.Audit)
	n.diskMeter = disk.NewMeter(&cfg, n.slog)
	n.alarm = alarm.New(&cfg, n.diskMeter, n.slog)
	cfg.Advice = append(p.advice, cfg.Advice...)
	n.slog.Info("starting Warren", "version", reportedVersion(), "config", cmp.Or(strings.Join(cfg.ConfigFiles, ","), "none"), "data_dir", cfg.DataDir)
	n.logConfigWarnings(&cfg)
	n.diskMeter.ReleaseBallast() // the log needs free space to open
	p.cluster.LogMemory = n.alarm.Budget.Account(budget.RaftLog)
	p.cluster.Stalls = raftlog.NewStalls()
	files := cmp.Or[vfs.FS](cfg.Files, vfs.OS{})
	n.backgroundIO = n.newBackgroundIO(files)
	p.cluster.Background, p.cluster.DiskSpace = n.backgroundIO, n.diskSpace
	c, err := cluster.New(p.cluster, n.slog)
	if err != nil {
		return nil, err
	}
	n.cluster = c
	n.alarm.Budget.Lower(budget.Deliveries, cfg.Tuning.Limits.DeliveryMemoryBytes)
	n.spool = spool.New(filepath.Join(cfg.DataDir, spoolFile), n.alarm.Budget.Account(budget.Deliveries), n.slog)
	n.clock = clock.New(clock.Sources{ID: c.ID(), Peers: c, Voters: n.metadataVoters, Offset: cfg.Tuning.ClockOffset}, n.slog)
	n.events = &events.Publisher{Clock: n.clock.LatestMs, Config: n.liveCfg.Load, Started: n.startedAt, Log: n.slog}
	n.recorder = n.openHistory(files)
	n.audit.Observe = n.recorder.NoteAudit
	n.transientPager = n.newTransientPager(n.backgroundIO.Files(background.Transient)) // it deletes files, so the data directory must be locked
	n.broker = broker.New(lane{c, n.metadataLedFor}, broker.Options{
		Clock: n.clock, Limits: cfg.Tuning.Limits, Budget: n.alarm.Budget, SpooledBytes: n.spool.Bytes,
		TransientPager: n.transientPager,
		Rules:          brokerRules(&cfg), VHosts: p.defaults, Log: n.slog, Fatal: n.fatal, Note: n.audit.Record, Watcher: n.events,
		AddStreamGroups:  func(ctx context.Context) error { return n.placer.AddStreamGroups(ctx) },
		Absent:           func(ctx context.Context, id mq.NodeID) bool { return c.IsAbsent(ctx, string(id)) },
		Stopping:         n.stopping.Load,
		Losses:           n.recorder.Losses,
		Erased:           n.recorder.NoteErasure,
		Zone:             cfg.Zone,
		RetainedMaxBytes: cfg.MQTT.RetainedBytesMax,
		CPUScarcity:      cfg.CPUScarcity,
		DisksPaused:      n.disksPaused,
		HoldsLevel:       cfg.HoldFeatureLevel,
	})
	p.logNames.SetDirectory(logDirectory{n.broker, c})
	n.events.Broker, n.events.Offer = n.broker, n.broker.Forwarder.Offer
	n.pager = n.newPager(n.backgroundIO.Files(background.Bodies))
	n.diskKeeper = n.newDiskKeeper()
	n.groups = groups.NewReplicas(c, n.broker, n.pager, n.backgroundIO.Files(background.Streams), n.fatal, n.slog)
	n.diskGuard = n.newDiskGuard(p.cluster.Stalls, files)
	observe := func() fitness.Observation { return n.reporter.Observe() } // the reporter is built later
	n.fitness = fitness.New(fitness.Sources{
		ID: c.ID(), Peers: c, Clock: n.clock, Observe: observe, LogWrites: c.LogWrites, DiskStalled: n.diskGuard.IsStalled, CPUScarcity: cfg.CPUScarcity,
	}, n.slog)
	n.leaders, n.placer, n.spreader = groups.NewLeaders(n.groups, n.fitness), groups.NewPlacer(n.groups), groups.NewSpreader(n.groups, n.fitness)
	n.raftMembers = groups.NewMembers(n.leaders)
	n.logins.Attach(n.broker)
	n.logins.UseClock(n.clock)
	n.clients = frontend.New(clientBroker{n.broker, n.logins.Guard}, n.frontendConfig(&cfg), n.slog)
	n.alarm.SocketBytes = n.clients.CheckSockets
	c.Handle(frameHandler{n.broker, n.recorder, n.clock})
	c.OnJoin(n.admitNode)
	c.OnFullFollower(n.giveWayToFollower)
	groups.AppliedCall.Handle(c, n.groups.OnApplied)
	groups.NonMemberCall.Handle(c, n.groups.OnNonMemberQuery)
	n.buildServices(p.plan)
	if watch := cfg.Tuning.WatchQueues; watch != nil {
		watch(n.visitQueues)
	}
	return n, nil
}

// visitQueues is a tuning.QueueLister.
func (n *Node) visitQueues(group uint32, visit func(vhost, queue string)) {
	for q := range n.broker.View().QueuesOf(mq.GroupID(group)) {
		visit(q.VHost, q.Name)
	}
}

// newPager returns a pager whose cache follows the memory budget, unless its size is configured.
func (n *Node) newPager(files vfs.FS) *segment.Pager {
	cfg := &n.cfg
	limits := segment.Limits{Account: n.alarm.Budget.Account(budget.Bodies), MostBytes: cfg.BodyMemoryCeiling()}
	if cfg.BodyMemoryBytes > 0 || cfg.Tuning.Limits.BodyMemoryBytes > 0 {
		limits.CacheBytes = cfg.BodyMemory()
		n.alarm.Budget.Override(budget.Bodies, segment.LimitOfCache(limits.CacheBytes))
	}
	p := segment.NewPagerWithin(files, limits, shard.BodySense(), n.slog)
	p.Tune(cfg.Tuning.Limits)
	if cfg.BodyMemoryBytes == 0 {
		p.LimitBacklog()
	}
	p.FitDisk(n.cluster.DiskBytes())
	return p
}

// buildServices creates the services for operators and other nodes. It needs the components that build
// creates.
func (n *Node) buildServices(plan *recovery.Plan) {
	c, b, config, network := n.cluster, n.broker, n.liveCfg.Load, peers.Network{Transport: n.cluster, Log: n.slog}
	queues, messages, explainer := admin.Queues{Broker: b, Replicas: n.groups}, admin.Messages{Broker: b}, admin.Explainer{Broker: b, Peers: network}
	explainer.HandlePeers()
	migrator := &migration.Service{Dialer: n.newDialer()}
	n.links = n.newLinks(network, migrator)
	n.metadata = admin.Metadata{Operator: b.Operator(), Broker: b, Links: n.links, Config: config, Time: n.clock}
	n.loader = &preload.Loader{Target: n.metadata, Broker: b, Replicas: n.groups, Config: config, Log: n.slog}
	n.startup = groups.NewStartup(n.raftMembers, n.placementConfig)
	n.recovery = &recovery.Finisher{Plan: plan, DataDir: n.cfg.DataDir, Cluster: c, Broker: b, Replicas: n.groups, Log: n.slog}
	n.members = &membership.Manager{
		Cluster: c, Broker: b, Replicas: n.groups, Placer: n.placer, Config: config, Log: n.slog, Serving: n.serving.Load, Recovered: n.recovery.Recovered,
	}
	n.maintenance = membership.NewMaintenance(n.members, n.leaders, n.clients, n.links.Idle, n.suspendPorts)
	n.reporter = &report.Reporter{
		Broker: b, Frontend: n.clients, Peers: network, Cluster: c, Replicas: n.groups, Pager: n.pager, Alarm: n.alarm, Disk: n.diskKeeper, Members: n.members,
		Maintenance: n.maintenance, Queues: queues, Config: config, Listeners: n.listenerInfos, Phase: n.notServingReason, Version: reportedVersion(), Started: n.startedAt,
		EventsDropped: n.events.Dropped, Fitness: n.fitness, Protections: n.protections, Startup: n.startup, TransientPager: n.transientPager, BackgroundIO: n.backgroundIO,
		Misrouted: n.recorder.Misrouted.Load, AwaitsOwnName: n.awaitsOwnName.Load, Clock: n.clock,
		DiskStalledFor: n.diskGuard.StalledFor, DisksPaused: n.disksPaused,
	}
	n.site = n.newSite(network, migrator.Dialer)
	n.reporter.Standby = n.site.Summary
	n.resetter = &membership.Resetter{
		Manager: n.members, Maintenance: n.maintenance, CaughtUp: n.reporter.CaughtUp, Stop: func() { n.cancelRun() },
		Placed: func() bool { return n.placer.IsSettled(n.placementConfig()) && n.startup.Pending() == nil },
	}
	n.statistics = statistics.New(statistics.Sources{Node: c.ID(), Clock: n.clock, NodeInfo: n.reporter.Info, Peers: c.Peers, Broker: b, Clients: n.clients, OnActivity: n.recorder.NoteActivity})
	history := statistics.History{Sampler: n.statistics, Peers: network}
	n.history = history
	streamReports := &streams.Reporter{
		ID: mq.NodeID(c.ID()), Name: n.cfg.Name, Broker: b, Frontend: n.clients, Peers: network, MaxMessageBytes: func() int { return int(config().MaxMessageBytes) },
	}
	clients := &report.Clients{ID: c.ID(), Name: n.cfg.Name, Frontend: n.clients, Broker: b, Peers: network, Backstop: n.alarm.Budget.Backstop()}
	migrator.Metadata, migrator.Manager, migrator.Clients, migrator.Cluster = n.metadata, n.links, clients, n.reporter
	flows := report.Flows{Clients: clients, Trends: n.statistics.Trends, Members: func() int { return len(b.View().Nodes()) }, Links: n.links.Publishers}
	moves := &admin.Mover{ID: mq.NodeID(c.ID()), Name: n.cfg.Name, Broker: b, Peers: network, Audit: n.audit.Record, Log: n.slog}
	tails := admin.Tails{ID: mq.NodeID(c.ID()), Broker: b, Peers: network}
	logins := &operatorLogins{Backends: n.logins, Config: config, Starting: n.isStarting, HasMetadataLeader: n.hasMetadataLeader}
	mqtt := admin.MQTT{Name: n.cfg.Name, Broker: b, Frontend: n.clients, Peers: network}
	n.streamDirectory = &streams.Directory{Transport: c, Own: n.streamAddresses}
	for _, service := range []interface{ HandlePeers() }{n.recovery, n.startup, n.members, n.reporter, history, clients, flows, moves, tails, mqtt, n.links, streamReports, n.streamDirectory, n.site, n.recorder} {
		service.HandlePeers()
	}
	trash := admin.Trash{Broker: b, MayUse: explainer.MayUse, Audit: n.audit.Record}
	past := &timeline.Service{Clock: n.clock.LatestMs, Source: n.recorder, Messages: messages, Trash: trash, Status: n.reporter, Rank: history.Rank}
	n.source = management.Source{
		Commands: command.Node{
			Status: n.reporter, Logins: logins, Queues: queues, History: history, Messages: messages, Tails: tails, Moves: moves, Clients: clients,
			Explainer: explainer, Members: n.members, Maintenance: n.maintenance, Alarms: n.alarm, Process: n, Refusals: n.recorder.Refusals, Links: n.links,
			Streams: streamReports, ConsumerGroups: queues.ConsumerGroups, Resetter: n.resetter, MQTT: mqtt, Timeline: past, Standby: n.site, Trash: trash,
			QueueChanger: queues,
		},
		API: resource.Node{
			Status: n.reporter, Queues: queues, History: history, Messages: messages, Tails: tails, Moves: moves, Clients: clients,
			Explainer: explainer, Environment: n.Environment, Labels: n.labels, Restrictions: n.Restrictions, Note: n.audit.Record, Refusals: n.recorder.Refusals, Flows: flows.List,
			Links: n.links, Streams: streamReports, MQTT: mqtt, Timeline: past, Backstop: n.alarm.Budget.Backstop(), Trash: trash,
			QueueChanger:   queues,
			RefusedMessage: n.recorder.NoteRefusedMessage,
		},
		Metadata: n.metadata, Logins: logins, Backups: n.metadata, Feed: n.site, Storage: n.reporter, Past: n.recorder.Past,
		Metrics:   report.Local{Reporter: n.reporter, Clients: clients, Sampler: n.statistics, Streams: streamReports},
		Tunnels:   tunnel.Service{Cluster: c, Config: config},
		Migration: migrator, ControlSecret: func() string { return n.controlSecret },
		AwaitsPeers: func() bool { return c.Waiting().NeedsPeers },
		LastBackup:  management.ReadLastBackup(n.cfg.DataDir),
	}
	n.doctor = n.source.NewDoctor()
}

// newLinks builds the manager of this node's shovels, federation links and migration links.
func (n *Node) newLinks(network peers.Network, migrator *migration.Service) *links.Manager {
	b, dialer := n.broker, migrator.Dialer
	return links.New(links.Config{
		ID: mq.NodeID(n.cluster.ID()), Name: n.cfg.Name, Metadata: b.Metadata(), Peers: network, Clock: n.clock, Log: n.slog,
		Links:       func(v *meta.View) []bridge.Link { return append(catalog.Links(v), migrator.Links(v)...) },
		Incarnation: b.Operator().Incarnation, Leader: b.Leader, EndDead: n.raftMembers.EndDeadIncarnations, AwaitDemand: b.AwaitDemand, Dial: dialer.Dial,
		DialAMQP10:  dialer.DialAMQP10,
		Serving:     func() bool { return n.serving.Load() && !n.clients.Draining() },
		CheckURI:    dialer.Check,
		ClusterName: func() string { return n.reporter.UniqueClusterName() },
	})
}

// admitNode lets a node join, but only after any disaster recovery has finished. A new node has no recovery plan,
// so it would accept clients too early (see serve), and would not finish the recovery if it became the
// metadata leader.
func (n *Node) admitNode(ctx context.Context, joiner member.Joiner) error {
	if !n.recovery.Recovered() {
		return recovery.ErrUnfinished
	}
	if err := n.resetter.CheckAdmits(); err != nil {
		return err
	}
	return n.raftMembers.Admit(ctx, joiner)
}
