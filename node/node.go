package node

import (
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
	"warren/management"
	"warren/node/admin"
	"warren/node/advertise"
	"warren/node/alarm"
	"warren/node/audit"
	"warren/node/events"
	"warren/node/groups"
	"warren/node/links"
	"warren/node/listener"
	"warren/node/logging"
	"warren/node/login"
	"warren/node/membership"
	"warren/node/preload"
	"warren/node/recovery"
	"warren/node/report"
	"warren/node/statistics"
	"warren/storage/raftlog"
	"warren/storage/segment"
)

// Version is reported to clients and in metrics. A release is linked with its own.
var Version = "0.1.0"

// FeatureLevel is the newest that this build knows.
const FeatureLevel = meta.LevelNewest

// Timing of a node's own work.
const (
	openInterval      = 100 * time.Millisecond // how often the metadata is asked for groups to open
	reconcileInterval = time.Second            // how often members, leaders and incarnations are reconciled
	sweepInterval     = time.Minute
	handOverWait      = 3 * time.Second // for leaderships, when the node stops
	leaveWait         = time.Second     // for the end of its incarnation; the others also detect it
	clientsWait       = 5 * time.Second // for connections to end
	publishesWait     = 3 * time.Second // for the results of publishes without confirms
	loansWait         = 3 * time.Second // for other nodes to fetch the large messages of their clients
	closeWait         = 10 * time.Second
	pollInterval      = 50 * time.Millisecond // for the conditions of the start
)

// Node assembles, starts and stops the parts of one Warren node.
type Node struct {
	cfg     Config                 // as it was at the start
	liveCfg atomic.Pointer[Config] // with the changes of reload
	slog    *slog.Logger
	started time.Time

	cluster *cluster.Cluster
	broker  *broker.Broker
	pager   *segment.Pager
	logins  *login.Backends
	audit   *audit.Trail
	events  *events.Publisher
	alarm   *alarm.Monitor
	clients *frontend.Server
	spool   *spool.Spool

	groups      *groups.Replicas
	leaders     *groups.Leaders
	raftMembers *groups.Members
	placer      *groups.Placer
	spreader    *groups.Spreader

	metadata    admin.Metadata
	loader      *preload.Loader
	recovery    *recovery.Finisher
	members     *membership.Manager
	maintenance *membership.Maintenance
	links       *links.Manager
	reporter    *report.Reporter
	advertised  *advertise.Directory
	statistics  *statistics.Sampler
	source      management.Source

	ports     *listener.Set // empty before run
	secret    string        // set by writeControlFile
	cancelRun func()        // ends run
	serving   atomic.Bool   // clients can connect
	stopping  atomic.Bool
	throttle  logging.Throttle
}

// Run starts a node, and returns when ctx ends and all of it has stopped, or
// with the error that kept it from running.
func Run(ctx context.Context, cfg Config, log *slog.Logger) error {
	p, err := prepare(cfg, log)
	if err != nil {
		return err
	}
	ports, err := listener.Open(cfg.Places(), log)
	if err != nil {
		return err
	}
	defer ports.Close()
	n, err := p.build()
	if err != nil {
		return err
	}
	return n.run(ctx, ports)
}

// Check reports why Run would refuse cfg, and returns more advice on it. It writes nothing and
// listens nowhere.
func Check(cfg Config) (advice []string, err error) {
	p, err := prepare(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return p.advice, nil
}

// exitDiskHung is the exit code after a disk that does not answer: a
// supervisor should wait a while before it starts the node again.
const exitDiskHung = 75

// metadataLedFor is for how long this node has led the metadata; 0 if it does not.
func (n *Node) metadataLedFor() time.Duration {
	if g := n.groups.Get(groups.Metadata); g != nil {
		return g.LedFor()
	}
	return 0
}

// fatal ends the process: to go on after a failed fsync would break promises.
func (n *Node) fatal(err error) {
	n.slog.Error("fatal error; the node is exiting", "err", err)
	if n.cfg.Fatal != nil {
		n.cfg.Fatal(err)
		return
	}
	if errors.Is(err, raftlog.ErrHung) {
		os.Exit(exitDiskHung)
	}
	os.Exit(1)
}

// run brings the node up step by step, serves, and takes it down in the
// opposite order. The HTTP side comes first and goes last: it reports the
// progress.
func (n *Node) run(ctx context.Context, ports *listener.Set) error {
	n.ports = ports
	webCtx, stopWeb := context.WithCancel(context.WithoutCancel(ctx))
	ctx, cancel := context.WithCancelCause(ctx)
	n.cancelRun = func() { cancel(nil) } // before commands are taken
	defer n.cancelRun()
	var work sync.WaitGroup
	defer n.logins.Close()
	defer work.Wait()
	defer stopWeb()
	defer n.closeCluster()
	s := management.NewServer(n.source, Version, n.slog)
	if http := ports.For(listener.HTTP); len(http) > 0 {
		removeControlFile, err := n.writeControlFile(http[0].Addr())
		if err != nil {
			return err
		}
		defer removeControlFile()
		for _, l := range http {
			work.Go(func() { n.logStopError("http", s.Run(webCtx, l)) })
		}
	}
	for _, l := range ports.For(listener.PublicHTTP) {
		work.Go(func() { n.logStopError("public http", s.RunPublic(webCtx, l)) })
	}
	for _, l := range ports.For(listener.Metrics) {
		work.Go(func() { n.logStopError("metrics", management.RunMetrics(webCtx, l, n.source, Version, n.slog)) })
	}
	for _, l := range ports.For(listener.Profiles) {
		work.Go(func() { n.logStopError("pprof", management.RunPprof(webCtx, l, n.slog)) })
	}
	work.Go(func() { ports.WatchCertificates(webCtx) })
	work.Go(func() { n.spool.Run(webCtx) })
	err := n.joinAndServe(ctx, cancel)
	if ctx.Err() == nil {
		return err
	}
	if cause := context.Cause(ctx); errors.Is(cause, membership.ErrExpelled) {
		return cause
	}
	if err != nil && !errors.Is(err, ctx.Err()) {
		n.slog.Warn("error during shutdown", "err", err)
	}
	return nil // asked to stop
}

func (n *Node) logStopError(component string, err error) {
	if err != nil {
		n.slog.Error("component stopped with an error", "component", component, "err", err)
	}
}

// joinAndServe makes the node part of its cluster, which is formed or found, and
// serves until ctx ends. It calls end if the cluster has removed the node.
func (n *Node) joinAndServe(ctx context.Context, cancel func(error)) error {
	if err := n.cluster.Start(ctx); err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	monitorCtx, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { n.members.RepeatWarnings(monitorCtx) })
	wg.Go(func() {
		if err := n.members.AwaitExpulsion(monitorCtx); err != nil {
			cancel(err)
		}
	})
	if n.cfg.Begun != nil {
		n.cfg.Begun(n.reload)
	}
	formation, err := n.cluster.Formed(ctx)
	if err != nil {
		return err
	}
	if err := n.groups.Begin(ctx, formation); err != nil {
		return err
	}
	return n.serve(ctx)
}

// serve runs the background tasks, begins an incarnation and serves clients, until ctx ends.
func (n *Node) serve(ctx context.Context) error {
	background := context.WithoutCancel(ctx)
	tasksCtx, stopTasks := context.WithCancel(background)
	var tasks sync.WaitGroup
	tasks.Go(func() { n.openGroupsLoop(tasksCtx) })
	tasks.Go(func() { n.reconcileLoop(tasksCtx) })
	tasks.Go(func() { n.renewIncarnation(tasksCtx) })
	tasks.Go(func() { n.alarm.Run(tasksCtx, n.onAlarm) })
	tasks.Go(func() { n.compareReplicasLoop(tasksCtx) })
	tasks.Go(func() { n.statistics.Run(tasksCtx) })
	// Clients must not connect before a recovery ends: it deletes the queues of lost groups and declares
	// them again, and a message for a deleted queue is confirmed.
	poll.Until(ctx, openInterval, n.recovery.Recovered)
	err := n.broker.BeginIncarnation(ctx, n.cfg.Name, n.cluster.Advertised())

	var serving sync.WaitGroup
	defer serving.Wait()
	clientsCtx, stopClients := context.WithCancel(background)
	defer stopClients()
	ended := make(chan struct{})
	if err == nil {
		tasks.Go(func() { n.links.Run(tasksCtx) })
		err = n.admitClients(ctx)
	}
	if err == nil {
		serving.Go(func() {
			defer close(ended)
			err = n.serveAll(clientsCtx)
		})
		n.serving.Store(true)
		if n.cfg.Served != nil {
			n.cfg.Served()
		}
		n.logListeners()
		tasks.Go(func() { n.logReady(tasksCtx) })
		tasks.Go(func() { n.leaders.LogLeadership(tasksCtx) })
		select {
		case <-ctx.Done():
		case <-ended:
		}
	} else {
		close(ended)
	}
	n.stopping.Store(true)
	n.serving.Store(false)
	n.slog.Info("shutting down")
	stopTasks() // or it would take back what is handed over, and begin a new incarnation for the one that ends
	tasks.Wait()
	n.shutdown(stopClients, ended)
	serving.Wait()
	if err != nil {
		return fmt.Errorf("serve clients: %w", err)
	}
	return nil
}

// admitClients does what must precede the first client, and opens the ports.
func (n *Node) admitClients(ctx context.Context) error {
	// Or a new cluster would refuse its first clients what all of its nodes can do.
	n.warnFailed("raising the feature level", n.raftMembers.RaiseLevel(ctx))
	n.warnFailed("declaring the event exchange", n.events.Prepare(ctx)) // first, because definitions may bind to it
	if err := n.loader.Import(ctx); err != nil {
		return err
	}
	poll.Until(ctx, pollInterval, func() bool { return n.broker.View().Initialized() }) // or a new cluster would refuse its default user
	if err := ctx.Err(); err != nil {
		return err
	}
	n.loader.WarnOfGuest()
	n.maintenance.Apply(ctx) // or clients would be let in, and sent away
	return n.ports.Admit()
}

// Stop begins the end of this node.
func (n *Node) Stop() { n.cancelRun() }

// starting reports whether the node has neither served clients nor begun to stop.
func (n *Node) starting() bool { return !n.serving.Load() && !n.stopping.Load() }

// phase returns nil while the node serves clients, and otherwise the step of its start or shutdown.
func (n *Node) phase() error {
	switch loading := n.loader.Progress(); {
	case n.stopping.Load():
		return errors.New("this node is stopping")
	case loading != nil:
		return errors.New(*loading)
	case !n.serving.Load():
		return errors.New("this node has not registered with the cluster yet")
	}
	return nil
}

// shutdown takes the node out of its cluster in the order that clients feel the
// least: leaderships first, then connections, then the incarnation.
func (n *Node) shutdown(stopClients func(), ended <-chan struct{}) {
	n.groups.Stop()
	n.leaders.HandOver(shutdownContext(handOverWait))
	stopClients()
	select {
	case <-ended:
	case <-time.After(clientsWait):
		n.slog.Warn("timed out waiting for client connections to close")
	}
	n.broker.FinishPublishes(shutdownContext(publishesWait))
	n.broker.AwaitLoans(shutdownContext(loansWait))
	n.broker.Close()
	n.raftMembers.EndIncarnation(shutdownContext(leaveWait))
	n.pager.Hurry()
	n.groups.Close(shutdownContext(closeWait))
}

// shutdownContext is a context for the last steps, which the end of the node's
// own context must not cut short.
func shutdownContext(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func (n *Node) closeCluster() {
	n.pager.Hurry()
	n.logStopError("cluster", n.cluster.Close(shutdownContext(closeWait)))
	n.pager.Close()
}
