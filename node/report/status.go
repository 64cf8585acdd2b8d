// Package report describes a node and its cluster to operators: readiness, status, counters and client lists.
// It converts to the types of management/api and does not know how they are displayed.
package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/broker"
	"warren/broker/standby"
	"warren/cluster"
	"warren/frontend"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/admin"
	"warren/node/alarm"
	"warren/node/fitness"
	"warren/node/groups"
	"warren/node/membership"
	"warren/node/peers"
	"warren/node/settings"
	"warren/storage/segment"
)

// catchUpSlack is how many entries a replica may lag and still count as caught up. On a busy node the latest
// entries are always in flight.
const catchUpSlack = 4096

// Reporter reports the state of this node and of its cluster.
type Reporter struct {
	Broker        *broker.Broker
	Frontend      *frontend.Server
	Peers         peers.Network
	Cluster       *cluster.Cluster
	Replicas      *groups.Replicas
	Pager         *segment.Pager
	Alarm         *alarm.Monitor
	Fitness       *fitness.Monitor
	Members       *membership.Manager
	Maintenance   *membership.Maintenance
	Queues        admin.Queues
	Config        func() *settings.Config
	Listeners     func() []api.Listener
	Phase         func() error // nil between the node's start and its shutdown
	Protections   func() api.Protections
	EventsDropped func() uint64
	Standby       func() *api.Standby
	Version       string
	Started       time.Time

	tracker progressTracker
}

// Ready returns the reason why this node should not receive clients, or nil.
func (r *Reporter) Ready() error {
	if err := cmp.Or(r.CaughtUp(), r.Maintenance.Reason()); err != nil {
		return err
	}
	if e := r.Broker.View().PassiveError(); e != nil {
		return fmt.Errorf("%s: %s", api.Passive, e.Text)
	}
	if standby.IsTest(r.Broker.View()) { // a load balancer in front of both clusters must not use it
		return fmt.Errorf("%s in production: this cluster was promoted for a test", api.Passive)
	}
	return nil
}

// CaughtUp returns nil if clients can be served and every group on this node has a leader and has caught up.
// Groups that have lost their majority are ignored, because the remaining nodes can serve the other groups.
func (r *Reporter) CaughtUp() error {
	v := r.Broker.View()
	if err := r.Replicas.Failure(groups.Metadata); err != nil {
		return fmt.Errorf("metadata group: %w", r.Replicas.AnnotateDamage(groups.Metadata, err))
	}
	if !v.Initialized() {
		return errors.New(cmp.Or(r.Cluster.WaitingReason(), "the cluster has not formed yet, or the metadata group has no leader") + "; see the node's log")
	}
	if err := r.Phase(); err != nil {
		return err
	}
	if e := v.MismatchError(); e != nil {
		return errors.New(e.Text)
	}
	if _, ok := v.Incarnation(mq.NodeID(r.Cluster.ID())); !ok {
		return errors.New("the cluster declared this node down, and it has not registered again yet")
	}
	for _, g := range v.Groups() {
		if !slices.Contains(g.Replicas, mq.NodeID(r.Cluster.ID())) || r.Replicas.Get(g.ID) != nil {
			continue
		}
		if err := r.Replicas.Failure(g.ID); err != nil {
			return fmt.Errorf("group %d cannot be opened: %w", g.ID, r.Replicas.AnnotateDamage(g.ID, err))
		}
		return fmt.Errorf("group %d is not open yet", g.ID)
	}
	for _, g := range r.Replicas.All() {
		if err := r.Replicas.CheckUsable(g); err != nil {
			return fmt.Errorf("group %d: %w", g.ID(), err)
		}
		rec := v.Group(mq.GroupID(g.ID()))
		if r.lostMajority(v, rec) || rec != nil && !slices.Contains(rec.Replicas, mq.NodeID(r.Cluster.ID())) {
			continue // in the second case the replica will be retired
		}
		if _, _, ok := g.Leader(); !ok {
			return fmt.Errorf("group %d has no leader", g.ID())
		}
		applied, committed := g.AppliedIndex(), g.CommitIndex()
		if committed == 0 { // every leader starts its term with an entry
			return fmt.Errorf("group %d has not received the commit index from its leader yet", g.ID())
		}
		if applied+catchUpSlack < committed {
			return fmt.Errorf("group %d has applied %d of %d entries", g.ID(), applied, committed)
		}
	}
	for _, g := range v.Groups() {
		if _, _, ok := r.Broker.Leader(g.ID); !ok && !r.lostMajority(v, &g) {
			return fmt.Errorf("group %d has no leader known to this node", g.ID)
		}
	}
	return nil
}

// lostMajority reports whether a queue group lacks a majority of running nodes. A node counts as running if
// it has an incarnation or is connected: a starting node has no incarnation yet, and an unreachable node
// keeps its incarnation for a while.
func (r *Reporter) lostMajority(v *meta.View, g *meta.Group) bool {
	if g == nil { // the metadata group
		return false
	}
	up, alive := r.Cluster.Peers(), 0
	for _, id := range g.Replicas {
		if _, running := v.Incarnation(id); running || slices.Contains(up, string(id)) {
			alive++
		}
	}
	return alive <= len(g.Replicas)/2
}

// Status returns the state of the cluster as this node sees it.
func (r *Reporter) Status(ctx context.Context, maxQueues int) (api.Status, error) {
	v := r.Broker.View()
	s := api.Status{
		Node: r.Config().Name, NodeID: r.Cluster.ID(), Cluster: r.ClusterName(), ClusterID: v.ClusterID(),
		Version: r.Version, Level: v.Level(), UptimeMs: time.Since(r.Started).Milliseconds(), QueuesTotal: v.QueueCount(),
		Members: r.Members.List(v), Groups: r.groupStatus(v), Warnings: r.Members.Warnings(), Budget: r.budgetAccounts(),
		Replicas: v.ReplicaCount(), Standby: r.Standby(),
	}
	s.LevelHeld = v.LevelLimit(slices.ContainsFunc(s.Members, func(m api.Member) bool { return m.HoldsLevel })) == s.Level
	s.Files, s.FilesMax = openFiles()
	s.Warnings = append(s.Warnings, api.ReplacementWarnings(s.Members)...)
	if err := r.CaughtUp(); err != nil {
		s.NotReady = err.Error()
	}
	s.Queues = r.Queues.QueueStatuses(ctx, firstQueues(v, maxQueues))
	return s, nil
}

// firstQueues returns at most n queues, sorted by vhost and name.
func firstQueues(v *meta.View, n int) (queues []*meta.Queue) {
	for vh := range v.VHosts() {
		for q := range v.EachQueue(vh.Name) {
			if len(queues) >= n {
				return queues
			}
			queues = append(queues, q)
		}
	}
	return queues
}

const (
	// criticalTimeout is how long other nodes may take to report on their replicas.
	criticalTimeout = 5 * time.Second
	// criticalConfirmTimeout is the part of that time allowed for confirming the metadata.
	criticalConfirmTimeout = 2 * time.Second
)

// Critical returns the groups that would lose their majority if this node stopped. Another node counts toward
// a majority only if it is known to be replicating and is not leaving (see groups.Replicas.ReliableVoters).
// If the metadata cannot be confirmed as current, no other node counts.
func (r *Reporter) Critical(ctx context.Context) ([]uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, criticalTimeout)
	defer cancel()
	confirmCtx, stop := context.WithTimeout(ctx, criticalConfirmTimeout)
	c, confirmErr := r.Broker.Current(confirmCtx)
	stop()
	s, err := r.Status(ctx, 0)
	reliable := map[uint64][]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range s.Groups {
		g := &s.Groups[i]
		if confirmErr != nil || g.Voters == nil && !slices.Contains(g.Replicas, s.NodeID) {
			continue
		}
		wg.Go(func() {
			voters, ids := r.Replicas.ReliableVoters(ctx, c, mq.GroupID(g.ID))
			mu.Lock()
			defer mu.Unlock()
			if voters != nil { // the local replica may not know yet that it is a voter
				g.Voters, reliable[g.ID] = voters, ids
			}
		})
	}
	wg.Wait()
	return s.Critical(func(id string, group uint64) bool { return slices.Contains(reliable[group], id) }), err
}

func (r *Reporter) groupStatus(v *meta.View) []api.Group {
	metadata := api.Group{ID: uint64(groups.Metadata)}
	if g := r.Replicas.Get(groups.Metadata); g != nil {
		servers, _, err := g.Servers()
		if err == nil {
			for _, s := range servers {
				metadata.Replicas = append(metadata.Replicas, s.ID)
			}
		}
	}
	out := []api.Group{metadata}
	for _, g := range v.Groups() {
		out = append(out, api.Group{ID: uint64(g.ID), Replicas: groups.IDs(g.Replicas)})
	}
	for i := range out {
		leader, term, _ := r.Broker.Leader(mq.GroupID(out[i].ID))
		out[i].Leader, out[i].Term = string(leader), term
		if g := r.Replicas.Get(mq.GroupID(out[i].ID)); g != nil {
			out[i].CommitIndex, out[i].AppliedIndex = g.CommitIndex(), g.AppliedIndex()
			out[i].Voters = groups.VotersOf(g)
		}
	}
	return out
}

// ClusterName returns the name that an operator gave the cluster, or else the configured name.
func (r *Reporter) ClusterName() string {
	if name, ok := r.Broker.View().ClusterName(); ok {
		return name
	}
	return r.Config().ClusterName
}

// UniqueClusterName returns the cluster name shown to AMQP peers. Federation uses it to name queues and
// detect loops, so the cluster ID is appended to the default name.
func (r *Reporter) UniqueClusterName() string {
	if inherited := r.Broker.View().OriginName(); inherited != "" {
		return inherited
	}
	name := r.ClusterName()
	if name == settings.DefaultClusterName {
		name += "-" + r.Broker.View().ClusterID()
	}
	return name
}
