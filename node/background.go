package node

import (
	"context"
	"errors"
	"time"

	"warren/fsm/meta"
	"warren/internal/tick"
	"warren/mq"
	"warren/node/preload"
)

// openGroupsLoop initializes the metadata of a new cluster and opens the groups that the metadata assigns to
// this node, until ctx is done.
func (n *Node) openGroupsLoop(ctx context.Context) {
	interval := openInterval
	n.groups.Reopen(time.Now())
	for {
		if !n.broker.View().Initialized() {
			n.warnFailed("initializing the cluster metadata", n.loader.Bootstrap(ctx))
		}
		if n.recovery.Recovered() { // before a recovery finishes, the metadata may list lost nodes as a group's initial members
			n.warnFailed("creating replicas", n.groups.Sync(ctx, time.Now()))
		}
		if n.serving.Load() {
			interval = reconcileInterval // later changes are not urgent, and an idle node should wake up rarely
		}
		select {
		case <-tick.After(interval):
		case <-n.broker.GroupsChanged(): // declaring the first stream blocks until its new group is open
		case <-ctx.Done():
			return
		}
	}
}

// reconcileLoop reconciles replicas, leaders and incarnations until ctx is done. A failed task is retried in
// the next round.
func (n *Node) reconcileLoop(ctx context.Context) {
	sweep := time.NewTicker(sweepInterval)
	defer sweep.Stop()
	var reprievesCheckedAt time.Time
	for {
		select {
		case <-sweep.C:
			n.broker.Sweep()
		case <-tick.After(reconcileInterval):
			if !n.mayReconcile() {
				continue
			}
			n.raiseLevel(ctx)
			n.warnFailed("saving the addresses of members", n.raftMembers.TrackMembers())
			n.warnFailed("recording this node's new address", n.recordAddress(ctx))
			n.warnFailed("releasing the resources of nodes that are down", n.raftMembers.EndDeadIncarnations(ctx))
			n.warnFailed("recording unreachable new members", n.raftMembers.RegisterUnreachable(ctx))
			n.warnFailed("finishing a recovery", n.recovery.Advance(ctx))
			n.warnFailed("replacing a lost node", n.members.ReplaceLost(ctx))
			n.members.WarnOfReplaced()
			n.raftMembers.DropForgotten()
			n.warnFailed("requiring the cluster secret", n.members.EnforceSecret(ctx))
			n.pager.SetTurn(n.compactionTurn())
			n.warnFailed("placing groups", n.placer.Place(ctx, n.placementConfig()))
			n.warnFailed("changing a group's members", n.raftMembers.Reconcile(ctx, n.placementConfig()))
			n.warnFailed("removing a replica", n.groups.Retire(ctx))
			n.warnFailed("removing a replica of an unknown group", n.groups.RemoveOrphans(ctx))
			n.warnFailed("leaving maintenance mode", n.maintenance.EndExpiredDrain(ctx))
			n.leaders.TransferLeaderships(ctx)
			n.markConsumed(ctx) // before a drain closes the consumers
			n.maintenance.Apply(ctx)
			n.cluster.ReplaceFullFollowers(ctx)
			n.groups.RebuildDamaged(ctx, n.restart)
			n.maintainContents(ctx)
			if time.Since(reprievesCheckedAt) >= reprieveInterval && !n.broker.View().IsPassive() {
				reprievesCheckedAt = time.Now()
				n.warnFailed("cleaning up after auto-delete queues", n.broker.CheckReprieves(ctx))
			}
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) markConsumed(ctx context.Context) {
	n.warnFailed("recording the consumers of auto-delete queues", n.broker.MarkConsumed(ctx))
}

func (n *Node) mayReconcile() bool {
	if !n.broker.View().Initialized() {
		return false
	}
	return !n.recovery.Recovered() || !n.broker.Restart.OwesSkip()
}

// moveLeadersLoop hands over and balances leaderships until ctx is done. It is separate from reconcileLoop, whose
// tasks wait for commits, and would keep a leader that cannot commit from giving way.
func (n *Node) moveLeadersLoop(ctx context.Context) {
	for tick.Wait(ctx, reconcileInterval) {
		if n.mayReconcile() {
			n.leaders.TransferIfUnfit(ctx)
			n.leaders.Balance(ctx)
		}
	}
}

// maintainContents runs the periodic tasks that change definitions or move queues. A standby copies their results.
func (n *Node) maintainContents(ctx context.Context) {
	if n.broker.View().IsPassive() {
		return
	}
	n.warnFailed("cleaning up abandoned queue moves", n.broker.EndAbandoned(ctx))
	n.warnFailed("expiring old passwords", n.metadata.ExpireOldPasswords(ctx))
	n.warnFailed("recording a clock that was ahead", n.recordClockAhead(ctx))
	n.warnFailed("declaring the event exchange", n.events.Declare(ctx))
	n.warnFailed("erasing kept messages for the disk of a standby", n.giveWayToStandby(ctx))
	n.warnFailed("spreading queues", n.spreader.SpreadQueues(ctx))
}

// recordClockAhead lets the leaders of queues correct the expiries that this node may have dated too late.
func (n *Node) recordClockAhead(ctx context.Context) error {
	fromMs, toMs, found := n.clock.DatedAhead()
	if !found || n.broker.View().DatedAhead(fromMs, toMs) {
		return nil
	}
	return n.recordDatedAhead(ctx, fromMs, toMs)
}

func (n *Node) recordDatedAhead(ctx context.Context, fromMs, toMs int64) error {
	ctx, cancel := context.WithTimeout(ctx, reconcileInterval)
	defer cancel()
	current, err := n.broker.Metadata().Current(ctx)
	if err != nil {
		return err
	}

	_, err = n.broker.Metadata().Propose(ctx, current.NoteDatedAhead(fromMs, toMs, n.clock.EarliestMs()))
	return err
}

// loadContents creates the event exchange and imports the definitions, unless the cluster is passive.
func (n *Node) loadContents(ctx context.Context) (postponed bool, _ error) {
	if n.broker.View().IsPassive() {
		return true, nil
	}
	n.warnFailed("declaring the event exchange", n.events.Prepare(ctx)) // first, because definitions may bind to it
	err := n.loader.Import(ctx)
	if errors.Is(err, preload.ErrPassive) {
		return true, nil
	}
	return false, err
}

// loadContentsOncePrimary makes up for a postponed loadContents. A failure does not stop the node, because its
// cluster may be the only one left.
func (n *Node) loadContentsOncePrimary(ctx context.Context) {
	for n.site.AwaitPrimaryRole(ctx) {
		postponed, err := n.loadContents(ctx)
		if err != nil && ctx.Err() == nil {
			n.slog.Error("failed to load the definitions after a promotion; correct them before this node restarts", "err", err)
		}
		if !postponed {
			return
		}
	}
}

// recordAddressTimeout keeps recordAddress from delaying the other tasks of reconcileLoop.
const recordAddressTimeout = 2 * time.Second

// recordAddress updates this node's address in the metadata, from which operators see it, after it has changed.
func (n *Node) recordAddress(ctx context.Context) error {
	if !n.serving.Load() || !n.hasOutdatedAddress(n.broker.View()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recordAddressTimeout)
	defer cancel()
	c, err := n.broker.Current(ctx)
	if err != nil {
		return err
	}
	return n.proposeAddress(ctx, c)
}

func (n *Node) proposeAddress(ctx context.Context, c meta.Current) error {
	if !n.hasOutdatedAddress(c.View()) {
		return nil
	}
	// If the node is removed meanwhile, the metadata leader refuses to make it a member again.
	return n.groups.Propose(ctx, meta.NodePut{ID: mq.NodeID(n.cluster.ID()), Name: n.cfg.Name, Addr: n.cluster.Advertised()})
}

func (n *Node) hasOutdatedAddress(v *meta.View) bool {
	self := v.NodeByID(mq.NodeID(n.cluster.ID()))
	return self != nil && self.Addr != n.cluster.Advertised()
}

// compareReplicasLoop compares this node's replicas with those of other nodes until ctx is done. It is
// separate from reconcileLoop, which must not wait for a hung node.
func (n *Node) compareReplicasLoop(ctx context.Context) {
	for tick.Wait(ctx, reconcileInterval) {
		n.broker.CompareReplicas(ctx)
	}
}

// renewIncarnationLoop starts a new incarnation whenever the cluster has ended the current one.
func (n *Node) renewIncarnationLoop(ctx context.Context) {
	for {
		select {
		case <-n.broker.IncarnationLost():
			n.warnFailed("registering with the cluster again", n.broker.BeginIncarnation(ctx, n.cfg.Name, n.cluster.Advertised()))
		case <-ctx.Done():
			return
		}
	}
}

// onAlarm blocks or unblocks the publishers of this node, and through the broker informs the other nodes.
// As in RabbitMQ, a client that is already blocked is not notified of a new reason.
func (n *Node) onAlarm(alarm mq.Alarm) {
	n.diskKeeper.Wake()
	n.broker.SetAlarm(alarm)
	n.events.SetAlarms(alarm.Memory, alarm.Disk)
	if !alarm.Raised() {
		n.recorder.SetAlarms(false, false, "")
		n.slog.Info("resource alarm cleared; publishers are unblocked")
		n.clients.Unblock()
		return
	}
	n.clients.Block(alarm)

	detail, attributes := alarm.Text, []any{"reason", alarm.Text}
	if cause := n.describeAlarmCause(); cause != "" {
		detail, attributes = detail+"; "+cause, append(attributes, "held", cause)
	}
	n.recorder.SetAlarms(alarm.Memory, alarm.Disk, detail)
	n.slog.Warn("resource alarm raised; publishers are blocked", attributes...)
}

// warnFailed logs the error, if any, of a task that will be retried. The logging is rate-limited.
func (n *Node) warnFailed(task string, err error) { n.throttle.WarnFailed(n.slog, task, err) }
