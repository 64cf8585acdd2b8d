package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker"
	"warren/cluster"
	poll "warren/cluster/await"
	"warren/frontend"
	"warren/frontend/spool"
	"warren/fsm/meta"
	"warren/internal/loglimit"
	"warren/management"
	"warren/management/diagnosis"
	"warren/node/admin"
	"warren/node/alarm"
	"warren/node/clock"
	"warren/node/disk"
	"warren/node/events"
	"warren/node/fitness"
	"warren/node/groups"
	"warren/node/history"
	"warren/node/hungdisk"
	"warren/node/links"
	"warren/node/listener"
	"warren/node/membership"
	"warren/node/preload"
	"warren/node/recovery"
	"warren/node/report"
	"warren/node/settings"
	"warren/node/site"
	"warren/node/statistics"
	"warren/node/streams"
	"warren/node/tunnel"
	"warren/storage/background"
	"warren/storage/raftlog"
	"warren/storage/segment"
)

// FeatureLevel is the highest feature level that this build supports.
const FeatureLevel = meta.LevelNewest

// Intervals and timeouts.
const (
	openInterval           = 100 * time.Millisecond // how often the metadata is checked for groups to open
	reconcileInterval      = time.Second            // how often members, leaders and incarnations are reconciled
	reprieveInterval       = 5 * time.Second
	sweepInterval          = time.Minute
	leaderTransferTimeout  = 3 * time.Second        // for leadership transfers at shutdown
	endIncarnationTimeout  = time.Second            // for ending the incarnation; other nodes also detect the shutdown
	closeClientsTimeout    = 5 * time.Second        // for connections to end
	finishPublishesTimeout = 3 * time.Second        // for the results of publishes without confirms
	flushTimeout           = 500 * time.Millisecond // for each step of flushDeferredWork
	bodyFetchTimeout       = 3 * time.Second        // for other nodes to fetch the large messages of their clients
	closeTimeout           = 10 * time.Second
	pollInterval           = 50 * time.Millisecond // for conditions during startup
)

// Node assembles, starts and stops the parts of one Warren node.
type Node struct {
	cfg       settings.Config                 // the configuration at startup
	liveCfg   atomic.Pointer[settings.Config] // cfg with the changes from reloads
	configMu  sync.Mutex                      // orders the changes of liveCfg and of the client ports, and guards servers
	slog      *slog.Logger
	startedAt time.Time

	cluster *cluster.Cluster
	clock   *clock.Clock
	broker  *broker.Broker
	pager   *segment.Pager
	// transientPager pages out transient and exclusive queues.
	transientPager *segment.Pager
	backgroundIO   *background.Scheduler
	logins         *loginBackends
	audit          *auditTrail
	events         *events.Publisher
	alarm          *alarm.Monitor
	diskMeter      *disk.Meter
	diskKeeper     *disk.Keeper
	clients        *frontend.Server
	spool          *spool.Spool

	groups      *groups.Replicas
	fitness     *fitness.Monitor
	diskGuard   *hungdisk.Guard
	leaders     *groups.Leaders
	raftMembers *groups.Members
	startup     *groups.Startup
	placer      *groups.Placer
	spreader    *groups.Spreader

	metadata        admin.Metadata
	loader          *preload.Loader
	recovery        *recovery.Finisher
	members         *membership.Manager
	maintenance     *membership.Maintenance
	resetter        *membership.Resetter
	links           *links.Manager
	site            *site.Site
	reporter        *report.Reporter
	streamDirectory *streams.Directory
	statistics      *statistics.Sampler
	history         statistics.History
	recorder        *history.Recorder
	doctor          *diagnosis.Doctor // for the recorder
	source          management.Source

	ports         *listener.Set  // empty before run
	lacksPorts    bool           // openPorts has left some to awaitPorts
	servers       *clientServers // nil unless the node serves clients
	controlSecret string         // set by run
	cancelRun     func()         // makes run return
	serving       atomic.Bool    // clients can connect
	stopping      atomic.Bool
	mustRestart   atomic.Bool // see restart
	stopRequested atomic.Bool // by Stop, which cancels a pending reset
	awaitsOwnName atomic.Bool // see retryUntilResolved
	throttle      loglimit.Limiter
}

// Check returns the error with which Run would reject cfg or wait for a name, and additional advice about cfg. It
// writes nothing and opens no listener.
func Check(cfg settings.Config) (advice []string, err error) {
	p, err := prepare(context.Background(), cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	if p.unresolved != nil {
		return nil, p.unresolved
	}
	return p.advice, nil
}

// exitDiskHung is the exit code when the disk does not respond, while those of the other nodes do. A supervisor should
// wait a while before it restarts the node.
const exitDiskHung = 75

// metadataLedFor returns how long this node has led the metadata, or 0 if it is not the leader.
func (n *Node) metadataLedFor() time.Duration {
	if g := n.groups.Get(groups.Metadata); g != nil {
		return g.LeadershipDuration()
	}
	return 0
}

// metadataVoters returns the voters of the metadata group, or nil if it is not open.
func (n *Node) metadataVoters() []string {
	if g := n.groups.Get(groups.Metadata); g != nil {
		return g.Voters()
	}
	return nil
}

func (n *Node) hasMetadataLeader() (ok bool) {
	if g := n.groups.Get(groups.Metadata); g != nil {
		_, _, ok = g.Leader()
	}
	return ok
}

// fatal exits the process. Continuing after an error such as a failed fsync would violate durability
// guarantees.
func (n *Node) fatal(err error) {
	n.slog.Error("fatal error; the node is exiting", "err", err)
	if n.cfg.Fatal != nil {
		n.cfg.Fatal(err)
		return
	}
	if n.cfg.LogPipes != nil {
		n.cfg.LogPipes.Flush()
	}
	if errors.Is(err, raftlog.ErrHung) {
		os.Exit(exitDiskHung)
	}
	os.Exit(1)
}

// run starts the node's components, serves, and stops them in reverse order. The HTTP servers start first and
// stop last, because they report the progress.
func (n *Node) run(ctx context.Context, ports *listener.Set) error {
	n.ports = ports
	webCtx, stopWeb := context.WithCancel(context.WithoutCancel(ctx))
	ctx, cancel := context.WithCancelCause(ctx)
	n.cancelRun = func() { cancel(nil) } // set before commands are accepted
	defer n.cancelRun()
	var work sync.WaitGroup
	defer n.logins.Close()
	defer work.Wait()
	defer stopWeb()
	defer n.closeCluster()
	ioCtx, stopIO := context.WithCancel(ctx) // the shutdown is not paced
	defer stopIO()
	work.Go(func() { n.backgroundIO.Run(ioCtx) })
	s := management.NewServer(n.source, reportedVersion(), n.slog)
	n.controlSecret = newControlSecret()
	web := newWebServers(n, s, &work)
	defer func() { web.removeControlFile() }()
	if err := web.serveNewPorts(webCtx); err != nil {
		return err
	}
	work.Go(func() { ports.WatchCertificates(webCtx) })
	work.Go(func() { n.spool.Run(webCtx) })
	defer n.serveTunnels(webCtx, s)() // ends before the cluster port closes, so that a remote stop gets its reply

	err := n.awaitPorts(ctx)
	if err == nil {
		err = web.serveNewPorts(webCtx)
	}
	if err == nil {
		err = n.joinAndServe(ctx, cancel)
	}
	if ctx.Err() == nil {
		return err
	}
	if cause := context.Cause(ctx); errors.Is(cause, membership.ErrExpelled) {
		return cause
	}
	if err != nil && !errors.Is(err, ctx.Err()) {
		n.slog.Warn("error during shutdown", "err", err)
	}
	return nil // requested shutdown
}

// serveTunnels serves the commands from other machines. The returned function ends that, and waits for their replies.
func (n *Node) serveTunnels(ctx context.Context, s *management.Server) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	tunnels := tunnel.NewListener()
	n.cluster.OnTunnel(tunnels.Offer)
	var server sync.WaitGroup
	server.Go(func() { n.logStopError("tunnels", s.RunTunnels(ctx, tunnels)) })
	return func() {
		cancel()
		server.Wait()
	}
}

func (n *Node) logStopError(component string, err error) {
	if err != nil {
		n.slog.Error("component stopped with an error", "component", component, "err", err)
	}
}

// joinAndServe bootstraps or joins the cluster and serves until ctx is done. It calls cancel if the cluster
// has removed the node.
func (n *Node) joinAndServe(ctx context.Context, cancel func(error)) error {
	if err := n.retryUntilResolved(ctx, n.cluster.Start); err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	monitorCtx, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { n.diskGuard.Run(monitorCtx) })
	wg.Go(func() { n.members.RepeatWarnings(monitorCtx) })
	wg.Go(func() {
		if err := n.members.AwaitExpulsion(monitorCtx); err != nil {
			cancel(err)
		}
	})
	if n.cfg.Begun != nil {
		n.cfg.Begun(n.reload)
	}
	if n.cfg.Waiting != nil {
		wg.Go(func() { n.reportWaiting(monitorCtx) })
	}
	formation, err := n.cluster.WaitFormed(ctx)
	if err != nil {
		return err
	}
	if err := n.groups.Start(ctx, formation); err != nil {
		return err
	}

	clockCtx, stopClock := context.WithCancel(context.WithoutCancel(ctx)) // messages are routed during the shutdown too
	defer stopClock()
	wg.Go(func() { n.clock.Run(clockCtx) })

	return n.serve(ctx)
}

// serve runs the background tasks, starts an incarnation and serves clients, until ctx is done.
func (n *Node) serve(ctx context.Context) error {
	background := context.WithoutCancel(ctx)
	tasksCtx, stopTasks := context.WithCancel(background)
	var tasks sync.WaitGroup
	startTask := func(task func(context.Context)) { tasks.Go(func() { task(tasksCtx) }) }
	startTask(n.openGroupsLoop)
	startTask(n.reconcileLoop)
	startTask(n.moveLeadersLoop)
	startTask(n.renewIncarnationLoop)
	startTask(func(ctx context.Context) { n.maintenance.Evacuate(ctx, reconcileInterval) })
	tasks.Go(func() { n.alarm.Run(tasksCtx, n.onAlarm) })
	startTask(n.diskKeeper.Run)
	startTask(n.broker.MeasureQuotas)
	startTask(n.broker.Trash().EraseExpired)
	startTask(n.fitness.Run)
	startTask(n.compareReplicasLoop)
	startTask(n.statistics.Run)
	startTask(n.reporter.WatchProgress)
	tasks.Go(func() { n.leaders.LogOutages(tasksCtx, n.recorder.SetOutage) })
	startTask(n.recorder.Run)
	// Clients must not connect before a recovery has finished. The recovery deletes and redeclares the queues
	// of lost groups, so a message published meanwhile could be confirmed and then lost.
	poll.Until(ctx, openInterval, n.recovery.Recovered)
	_ = n.clock.AwaitCheck(ctx) // the next step starts the leaders, which would deliver expired messages without a time
	startTask(n.broker.Restart.Run)
	n.broker.Restart.AwaitDecision(ctx)
	err := n.broker.BeginIncarnation(ctx, n.cfg.Name, n.cluster.Advertised())
	n.diskMeter.NoteOpened()
	if err == nil {
		err = n.awaitLevel(ctx) // only now, because a node that restored disks do not list gets no metadata before it registers
	}

	var serveWG sync.WaitGroup
	defer serveWG.Wait()
	clientsCtx, stopClients := context.WithCancel(background)
	defer stopClients()
	serveDone := make(chan struct{})
	if err == nil {
		startTask(n.startup.Run)
		startTask(n.links.Run)
		startTask(n.site.Run)
		err = n.admitClients(ctx, startTask)
	}
	if err == nil {
		serveWG.Go(func() {
			defer close(serveDone)
			err = n.serveAll(clientsCtx)
		})
		n.serving.Store(true)
		if n.cfg.Served != nil {
			n.cfg.Served()
		}
		n.logListeners()
		startTask(n.logReady)
		startTask(n.leaders.LogLeadership)
		select {
		case <-ctx.Done():
		case <-serveDone:
		}
	} else {
		close(serveDone)
	}
	n.stopping.Store(true) // before any client is closed, because it may redeclare its transient queues elsewhere at once
	n.serving.Store(false)
	n.slog.Info("shutting down")
	n.markConsumed(shutdownContext(flushTimeout)) // before the links and clients end
	stopTasks()                                   // the tasks would otherwise reclaim leaderships and start a new incarnation
	tasks.Wait()
	n.shutdown(stopClients, serveDone)
	serveWG.Wait()
	if err != nil {
		return fmt.Errorf("serve clients: %w", err)
	}
	return nil
}

// admitClients completes the steps that must precede the first client, and opens the client ports.
func (n *Node) admitClients(ctx context.Context, startTask func(func(context.Context))) error {
	if err := n.site.FollowIfNew(ctx); err != nil {
		return err
	}
	postponed, err := n.loadContents(ctx)
	if err != nil {
		return err
	}
	if postponed {
		startTask(n.loadContentsOncePrimary)
	}
	poll.Until(ctx, pollInterval, func() bool { return n.maintenance.EndExpiredDrain(ctx) == nil })
	if err := ctx.Err(); err != nil {
		return err
	}
	n.maintenance.WarnOfLastingDrain()
	n.loader.WarnOfGuest()
	n.members.WarnOfReplicaCount()
	n.maintenance.Apply(ctx) // otherwise clients would be accepted and then disconnected
	return n.ports.Admit()
}

// Stop initiates the node's shutdown.
func (n *Node) Stop() {
	n.stopRequested.Store(true)
	n.cancelRun()
}

// isStarting reports whether the node has neither served clients nor started to shut down.
func (n *Node) isStarting() bool { return !n.serving.Load() && !n.stopping.Load() }

// notServingReason returns nil while the node serves clients, and otherwise the current startup or shutdown
// step.
func (n *Node) notServingReason() error {
	switch importProgress := n.loader.Progress(); {
	case n.stopping.Load():
		return errors.New("this node is stopping")
	case importProgress != nil:
		return errors.New(*importProgress)
	case !n.serving.Load():
		return cmp.Or(n.site.Pending(), errors.New("this node has not registered with the cluster yet"))
	}
	return nil
}

// shutdown takes the node out of its cluster in the order that disrupts clients least: first leaderships,
// then connections and transient queues, then the incarnation.
func (n *Node) shutdown(stopClients func(), serveDone <-chan struct{}) {
	n.groups.Stop()
	n.flushDeferredWork() // already now, because the other nodes may be stopping too
	n.leaders.StepDownAll(shutdownContext(leaderTransferTimeout))
	n.clients.ReleaseOrphans()
	stopClients()
	clientsClosed := make(chan struct{})
	var evacuation sync.WaitGroup
	evacuation.Go(func() { n.broker.EvacuateStopping(clientsClosed) })
	select {
	case <-serveDone:
	case <-time.After(closeClientsTimeout):
		n.slog.Warn("timed out waiting for client connections to close")
	}
	n.clients.FinishOrphans(shutdownContext(finishPublishesTimeout))
	n.broker.MQTTSessions.Finish(shutdownContext(finishPublishesTimeout))
	n.broker.FinishPublishes(shutdownContext(finishPublishesTimeout))
	n.flushDeferredWork()
	close(clientsClosed)
	evacuation.Wait()
	n.broker.AwaitLoans(shutdownContext(bodyFetchTimeout))
	n.broker.Close()
	n.raftMembers.EndIncarnation(shutdownContext(endIncarnationTimeout))
	n.recorder.Close()
	n.pager.CancelWaits()
	n.groups.Close(shutdownContext(closeTimeout))
	n.recordLevel()
}

// flushDeferredWork commits this node's acknowledgements, gives back the deliveries that its leaders have reserved, and
// brings the spare voters of its groups up to date.
func (n *Node) flushDeferredWork() {
	n.broker.Outboxes.CommitAll(shutdownContext(flushTimeout)) // a group without a leader takes all of this time
	n.broker.ReturnReserves(shutdownContext(flushTimeout))
	n.cluster.FlushSpareVoters(shutdownContext(flushTimeout))
}

// shutdownContext returns a context with timeout d for a shutdown step. It is independent of the node's own
// context, which is already canceled.
func shutdownContext(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func (n *Node) closeCluster() {
	n.transientPager.Close() // it deletes files, so the data directory must still be locked
	n.pager.CancelWaits()
	n.logStopError("cluster", n.cluster.Close(shutdownContext(closeTimeout)))
	n.pager.Close()
}
