package membership

import (
	"context"
	"errors"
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
// mode is stored in the metadata and survives a restart.
type Maintenance struct {
	id        mq.NodeID
	view      func() *meta.View
	replicas  *groups.Replicas
	leaders   *groups.Leaders
	clients   *frontend.Server
	linksIdle func() bool // reports whether no link is running or stopping on this node
	log       *slog.Logger

	appStopped atomic.Bool   // set by stop_app
	applySem   chan struct{} // cap 1: full while Apply runs
}

// NewMaintenance returns a Maintenance for the node that owns m.
func NewMaintenance(m *Manager, l *groups.Leaders, clients *frontend.Server, linksIdle func() bool) *Maintenance {
	return &Maintenance{
		id: mq.NodeID(m.Cluster.ID()), view: m.Broker.View, replicas: m.Replicas, leaders: l, clients: clients, log: m.Log,
		linksIdle: linksIdle, applySem: make(chan struct{}, 1),
	}
}

// Drain enters maintenance mode. It returns when all transferable leaderships have moved to other nodes and
// the clients have been disconnected.
func (m *Maintenance) Drain(ctx context.Context) error {
	if m.AppStopped() { // stop_app disconnects clients while the node still leads, so the loop below would end early
		return api.Refused(api.ExitUsage, "%s", api.AppStopped)
	}
	if err := m.replicas.Propose(ctx, meta.BeginMaintenance(m.id)); err != nil {
		return err
	}
	m.log.Info("entering maintenance mode")
	tick := time.NewTicker(drainPollInterval)
	defer tick.Stop()
	for !m.clients.Draining() {
		if !m.inMaintenance() {
			return api.Refused(api.ExitSoftware, "the node was revived while it was draining")
		}
		m.Apply(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return api.Refused(api.ExitUnavailable, "the node is still the leader of some queues; leadership transfers continue in the background")
		}
	}
	return nil
}

// Revive leaves maintenance mode.
func (m *Maintenance) Revive(ctx context.Context) error {
	if err := m.replicas.Propose(ctx, meta.EndMaintenance(m.id)...); err != nil {
		return err
	}
	m.Apply(ctx)
	m.log.Info("left maintenance mode")
	return nil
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
		m.clients.Drain("the node is in maintenance mode: connect to another node")
	}
	if m.AppStopped() {
		m.clients.Drain("the node was stopped with stop_app: connect to another node")
	} else if !m.inMaintenance() {
		m.clients.Revive()
	}
}

// SetAppStopped closes client connections and refuses new ones, or accepts them again. Unlike maintenance
// mode it needs no majority and does not outlive the process, because scripts restart a node after stop_app.
func (m *Maintenance) SetAppStopped(ctx context.Context, stopped bool) error {
	m.appStopped.Store(stopped)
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

// Reason returns the reason why this node deliberately refuses clients, or nil.
func (m *Maintenance) Reason() error {
	if m.AppStopped() {
		return errors.New(api.AppStopped)
	}
	if m.inMaintenance() {
		return errors.New(api.InMaintenance)
	}
	return nil
}
