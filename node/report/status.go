// Package report describes a node and its cluster to operators: readiness, status, counters and client lists.
// It converts to the types of management/api and does not know how they are displayed.
package report

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker"
	"warren/cluster"
	"warren/frontend"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/admin"
	"warren/node/alarm"
	"warren/node/clock"
	"warren/node/disk"
	"warren/node/fitness"
	"warren/node/groups"
	"warren/node/membership"
	"warren/node/peers"
	"warren/node/settings"
	"warren/storage/background"
	"warren/storage/segment"
)

// Reporter reports the state of this node and of its cluster.
type Reporter struct {
	Broker         *broker.Broker
	Frontend       *frontend.Server
	Peers          peers.Network
	Cluster        *cluster.Cluster
	Replicas       *groups.Replicas
	Startup        *groups.Startup
	Pager          *segment.Pager
	TransientPager *segment.Pager
	BackgroundIO   *background.Scheduler
	Alarm          *alarm.Monitor
	Disk           *disk.Keeper
	Fitness        *fitness.Monitor
	Clock          *clock.Clock
	Members        *membership.Manager
	Maintenance    *membership.Maintenance
	Queues         admin.Queues
	Config         func() *settings.Config
	Listeners      func() []api.Listener
	Phase          func() error // nil between the node's start and its shutdown
	AwaitsOwnName  func() bool  // the start is waiting for DNS
	DiskStalledFor func() time.Duration
	DisksPaused    func(mq.GroupID) bool // see peer.Peers
	Protections    func() api.Protections
	EventsDropped  func() uint64
	Misrouted      func() uint64
	Standby        func() *api.Standby
	Version        string
	Started        time.Time

	tracker     progressTracker
	growth      growthMeter
	surveys     surveyCache
	hasCaughtUp atomic.Bool // see checkRunning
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
	notReady := r.checkRunning()
	s.NotReady, s.NotReadyCode = errorText(notReady), api.ReadinessOf(notReady)
	s.Behind, s.Service = errorText(r.checkProgress()), r.Service()
	s.Refusal = errorText(r.checkServesClients())
	s.Queues = r.Queues.QueueStatuses(ctx, firstQueues(v, maxQueues))

	hasAlarm := slices.ContainsFunc(s.Members, func(m api.Member) bool { return m.Alarm != "" })
	if hasAlarm && maxQueues > 0 {
		s.Space = new(api.MergeSpace(r.Space(ctx, nil)))
	}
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
