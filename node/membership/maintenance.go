package membership

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"warren/frontend"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
)

// drainPollInterval is how often Drain checks its progress.
const drainPollInterval = 50 * time.Millisecond

// Maintenance takes this node out of service and back. In maintenance mode a node replicates but leads no
// group and has no clients, and it keeps only the transient queues that no other node uses. The
// mode is stored in the metadata and survives a restart, unless DrainUntilRestart has begun it.
type Maintenance struct {
	id           mq.NodeID
	view         func() *meta.View
	current      func(context.Context) (meta.Current, error)
	replicas     *groups.Replicas
	leaders      *groups.Leaders
	clients      *frontend.Server
	linksIdle    func() bool      // reports whether no link is running or stopping on this node
	suspendPorts func(bool) error // see listener.Set.SetSuspended
	evacuation   evacuation
	log          *slog.Logger

	appStopped atomic.Bool            // set by stop_app
	applySem   chan struct{}          // cap 1: full while Apply runs
	changeSem  chan struct{}          // cap 1: full while changeMode runs
	token      atomic.Pointer[string] // of this process's drains until a restart; nil before the first
	portErr    atomic.Pointer[error]  // set while a client port cannot be opened again
}

// NewMaintenance returns a Maintenance for the node that owns m.
func NewMaintenance(m *Manager, l *groups.Leaders, clients *frontend.Server, linksIdle func() bool, suspendPorts func(bool) error) *Maintenance {
	return &Maintenance{
		id: mq.NodeID(m.Cluster.ID()), view: m.Broker.View, replicas: m.Replicas, leaders: l, clients: clients, log: m.Log,
		linksIdle: linksIdle, current: m.Broker.Current, suspendPorts: suspendPorts, evacuation: newEvacuation(m.Broker),
		applySem: make(chan struct{}, 1), changeSem: make(chan struct{}, 1),
	}
}

// Drain enters maintenance mode. It returns when all transferable leaderships have moved to other nodes, the clients have
// been disconnected, and the transient queues have moved or failed to; see UnmovedQueues.
func (m *Maintenance) Drain(ctx context.Context) error {
	return m.drain(ctx, func(*meta.View) []meta.Op { return []meta.Op{meta.BeginMaintenance(m.id)} })
}

// changeMode commits the operations that decide returns for the current metadata. The calls take turns, so that the
// end of an expired drain cannot undo a drain that this node has begun since.
func (m *Maintenance) changeMode(ctx context.Context, decide func(*meta.View) []meta.Op) error {
	select {
	case m.changeSem <- struct{}{}:
		defer func() { <-m.changeSem }()
	case <-ctx.Done():
		return ctx.Err()
	}
	c, err := m.current(ctx)
	if err != nil {
		return err
	}
	return m.commit(ctx, c, decide)
}

func (m *Maintenance) commit(ctx context.Context, c meta.Current, decide func(*meta.View) []meta.Op) error {
	ops := decide(c.View())
	if len(ops) == 0 {
		return nil
	}
	return m.replicas.Propose(ctx, ops...)
}

func (m *Maintenance) drain(ctx context.Context, begin func(*meta.View) []meta.Op) error {
	if m.AppStopped() { // stop_app disconnects clients while the node still leads, so the loop below would end early
		return api.Refused(api.ExitUsage, "%s", api.AppStopped)
	}
	if err := m.changeMode(ctx, begin); err != nil {
		return err
	}
	m.log.Info("entering maintenance mode")
	tick := time.NewTicker(drainPollInterval)
	defer tick.Stop()
	errRevived := api.Refused(api.ExitSoftware, "the node was revived while it was draining")
	for !m.clients.Draining() {
		if !m.inMaintenance() {
			return errRevived
		}
		m.Apply(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			if !m.clients.Draining() {
				return api.Refused(api.ExitUnavailable, "the node is still the leader of some queues; leadership transfers continue in the background")
			}
		}
	}

	err := m.evacuation.await(ctx)
	if err == nil && !m.inMaintenance() {
		return errRevived
	}
	return err
}

// Revive leaves maintenance mode.
func (m *Maintenance) Revive(ctx context.Context) error {
	if err := m.replicas.Propose(ctx, meta.EndMaintenance(m.id)...); err != nil {
		return err
	}
	m.Apply(ctx)
	m.log.Info("left maintenance mode")
	return m.portError()
}

// Apply drains or revives this node, as the metadata and stop_app require. Leaderships move first, so that
// clients find their queues when they reconnect elsewhere. Links stop on their own, and need their local
// connections to shut down cleanly.
func (m *Maintenance) Apply(ctx context.Context) {
	select {
	case m.applySem <- struct{}{}:
		defer func() { <-m.applySem }()
	case <-ctx.Done():
		return
	}
	if m.inMaintenance() && !m.clients.Draining() && m.leaders.TransferLeaderships(ctx) && m.linksIdle() && m.inMaintenance() { // checked again because the transfers take time
		m.refuseClients("the node is in maintenance mode: connect to another node")
	}
	if m.AppStopped() {
		m.refuseClients("the node was stopped with stop_app: connect to another node")
	} else if !m.inMaintenance() {
		m.acceptClients()
	}
}

// refuseClients closes the ports before the connections, so that a client's next attempt fails at once.
func (m *Maintenance) refuseClients(reason string) {
	if err := m.suspendPorts(true); err != nil {
		m.log.Warn("a client port stays open, and closes each new connection", "err", err)
	}
	m.clients.Drain(reason)
}

func (m *Maintenance) acceptClients() {
	m.clients.Revive()
	err := m.suspendPorts(false)
	if err == nil {
		m.portErr.Store(nil)
	} else if m.portErr.Swap(&err) == nil {
		m.log.Error("failed to open a client port again", "err", m.portError())
	}
}

func (m *Maintenance) portError() error {
	if err := m.portErr.Load(); err != nil {
		return fmt.Errorf("%w; free the port, and the node opens it by itself", *err)
	}
	return nil
}

// SetAppStopped closes client connections and refuses new ones, or accepts them again. Unlike maintenance
// mode it needs no majority and does not outlive the process, because scripts restart a node after stop_app.
func (m *Maintenance) SetAppStopped(ctx context.Context, stopped bool) error {
	wasStopped := m.appStopped.Swap(stopped)
	if wasStopped && !stopped { // in RabbitMQ, this is a restart
		m.token.Store(nil)
		_ = m.EndExpiredDrain(ctx) // without a majority, the node tries again later
	}
	m.log.Info("received stop_app or start_app", "refuses_clients", stopped)
	m.Apply(ctx)
	return ctx.Err()
}

// AppStopped returns the value last passed to SetAppStopped.
func (m *Maintenance) AppStopped() bool { return m.appStopped.Load() }

// inMaintenance reports whether this node is in maintenance mode or was removed from the cluster. Removal
// ends maintenance mode, but the node must not accept clients before it exits.
func (m *Maintenance) inMaintenance() bool {
	return m.view().InMaintenance(m.id) || m.view().IsForgotten(m.id)
}

// Reason returns the reason why this node refuses clients, or nil.
func (m *Maintenance) Reason() error {
	if m.AppStopped() {
		return api.NotReady(api.CodeAppStopped, api.AppStopped)
	}
	if !m.inMaintenance() {
		return m.portError()
	}
	if m.hasLastingDrain(m.view()) || m.view().IsForgotten(m.id) {
		return api.NotReady(api.CodeMaintenance, api.InMaintenance)
	}
	return api.NotReady(api.CodeMaintenance, api.InMaintenance+" or its restart")
}
