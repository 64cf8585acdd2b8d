package report

import (
	"context"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"warren/broker/shard"
	"warren/broker/topology/arguments"
	"warren/cluster/rpc"
	"warren/frontend"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
	"warren/node/memory"
	"warren/node/peers"
	"warren/node/statistics"
	"warren/node/streams"
)

// infoTimeout is how long a request for NodeInfo waits for other nodes.
const infoTimeout = 2 * time.Second

var infoCall = remote.JSON[struct{}, api.NodeInfo](peers.NodeInfo)

// HandlePeers registers the handlers for other nodes' requests for NodeInfo and NodeSpace.
func (r *Reporter) HandlePeers() {
	infoCall.Handle(r.Peers, func(context.Context, string, struct{}) (api.NodeInfo, error) { return r.infoWithProgress(), nil })
	spaceCall.Handle(r.Peers, func(_ context.Context, _ string, vhosts []string) (api.NodeSpace, error) {
		return r.OwnSpace(vhosts), nil
	})
}

// InfoOf asks one node for its NodeInfo.
func InfoOf(ctx context.Context, t peers.Transport, peer string) (api.NodeInfo, error) {
	return infoCall.Send(ctx, rpc.To(t, peer), struct{}{})
}

func (r *Reporter) infoWithProgress() api.NodeInfo {
	info := r.Info()
	info.Progress = r.progress()
	info.SavedCopies = len(r.Cluster.SavedCopies())
	return info
}

// Figures returns the NodeInfo of all responding nodes, starting with the local one.
func (r *Reporter) Figures(ctx context.Context) []api.NodeInfo {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	all := []api.NodeInfo{r.infoWithProgress()}
	peers.CallAll(r.Peers, func(peer string) (api.NodeInfo, error) {
		return infoCall.Send(ctx, rpc.To(r.Peers, peer), struct{}{})
	}, func(peer string, remote api.NodeInfo, err error) {
		if err != nil {
			r.Peers.Log.Debug("failed to fetch statistics from a peer", "peer", peer, "err", err)
			return
		}
		all = append(all, remote)
	})
	return all
}

// Info describes this node.
func (r *Reporter) Info() api.NodeInfo {
	info := api.NodeInfo{
		Stats: r.Stats(), UptimeMs: time.Since(r.Started).Milliseconds(), PID: os.Getpid(), Version: r.Version,
		Level: r.Broker.View().Level(), SupportedLevel: meta.LevelNewest,
		Processors: runtime.NumCPU(), Goroutines: runtime.NumGoroutine(), DataDir: r.Config().DataDir,
		Listeners: r.Listeners(), Runtime: readRuntimeStats(), Warnings: r.Members.Warnings(), Budget: r.budgetAccounts(),
	}
	info.Files, info.FilesMax = openFiles()
	clients, config := r.Frontend.Stats(), r.Config()
	info.Scheduler = &api.Scheduler{Runnable: runnableGoroutines(), Switches: contextSwitches()}
	info.Logins = &api.Logins{
		Succeeded: clients.Logins, Failed: clients.LoginsFailed,
		AMQP10Succeeded: clients.Alternative.Logins, AMQP10Failed: clients.Alternative.LoginsFailed,
	}
	for label, part := range clients.Parts {
		if strings.HasPrefix(label, "mqtt") {
			info.Logins.MQTTSucceeded += part.Logins
			info.Logins.MQTTFailed += part.LoginsFailed
		}
	}
	info.Mechanisms, info.DefaultQueueType = config.UsableMechanisms(), config.NewVHosts.QueueType
	if config.LogFile != "" {
		info.LogFiles = append(info.LogFiles, config.LogFile)
	}
	switch {
	case config.NoConsoleLog:
	case config.Log.Stdout:
		info.LogFiles = append(info.LogFiles, "<stdout>")
	default:
		info.LogFiles = append(info.LogFiles, "<stderr>")
	}
	r.Alarm.Describe(&info)
	info.Unfit, info.Service = r.Fitness.Describe(), r.Service()
	info.DiskStallMs, info.DiskIO = r.DiskStalledFor().Milliseconds(), r.diskIO()
	info.MTUFaults = r.Cluster.PathsDroppingLargePackets()
	info.Standby = r.Standby()
	return info
}

func (r *Reporter) budgetAccounts() (all []api.BudgetAccount) {
	for _, u := range r.Alarm.Budget.Usage() {
		all = append(all, api.BudgetAccount{
			Holder: u.Holder.String(), Used: u.Used, Limit: u.Limit, Waiting: u.Waiting, StalledMs: u.Stalled.Milliseconds(),
		})
	}
	return all
}

// runnableGoroutines returns the number of goroutines waiting for a CPU.
func runnableGoroutines() uint64 {
	samples := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

// readRuntimeStats reads the Go runtime's memory statistics without stopping the world.
func readRuntimeStats() api.Runtime {
	all := []metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/gc/heap/frees:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"},
	}
	metrics.Read(all)
	value := func(i int) uint64 {
		if all[i].Value.Kind() != metrics.KindUint64 {
			return 0 // a runtime without this metric
		}
		return all[i].Value.Uint64()
	}
	return api.Runtime{
		Objects: value(0), Unused: value(1) + value(2), Stacks: value(3), Allocated: value(4) - value(5), Reclaimed: value(6), Cycles: value(7),
		Live: value(8),
	}
}

// OwnFigures returns this node's Info, with a breakdown of its memory use.
func (r *Reporter) OwnFigures() api.NodeInfo {
	info, c := r.Info(), r.Cluster.Stats()
	info.Protections, info.Disk, info.Blocking = r.Protections(), r.diskOutlook(), r.Blocking()
	info.Held = api.Held{
		Transient: uint64(max(0, r.TransientPager.Stats().HotBytes)), Outboxes: uint64(r.Broker.OutboxBytes()),
		Connections: uint64(r.Frontend.BufferBytes()), Peers: uint64(c.Lane.WaitingBytes), Program: memory.Mapped(),
	}
	for _, g := range c.Groups {
		info.Held.LogCache += uint64(g.CachedBytes)
	}
	return info
}

// OwnExchange counts the messages that this node's clients have published to an exchange.
func (r *Reporter) OwnExchange(vhost, name string) (n mq.MessageStats) {
	n.Publish, _ = r.Broker.ExchangeStats(vhost, name)
	n.DropUnroutable, n.ReturnUnroutable = r.Broker.ExchangeUnroutable(vhost, name)
	return n
}

// queueBatchSize is the number of queues read at a time while their group is locked.
const queueBatchSize = 256

// OwnQueues visits the queues that this node leads.
func (l Local) OwnQueues(visit func(*api.LedQueue)) {
	l.Reporter.Broker.EachLedQueue(queueBatchSize, func(q *meta.Queue, st *shard.QueueStats) {
		x := api.LedQueue{
			VHost: q.VHost, Name: q.Name, Type: "classic", Ready: st.Ready, Unacked: st.Unacked, Consumers: st.Consumers, Messages: st.Messages, Waits: st.Waits,
			Bytes:      api.QueueBytes{Ready: st.Bytes.Ready, Unacked: st.Bytes.Unacked, InMemory: st.Bytes.InMemory, MessagesInMemory: st.Bytes.MessagesInMemory},
			Persistent: q.Owner == 0, QueueState: statistics.StateOf(st), Paused: q.IsPaused(), DeliveryRate: arguments.DeliveryRate(q),
		}
		x.Backlog = l.Sampler.Backlog(st)
		if st.RemovalsKnown {
			x.Removals = api.Removals{Present: st.StoredCount, Removed: st.Removed}
		}
		if kind, _ := q.Args.String("x-queue-type"); kind != "" {
			x.Type = kind
		}
		visit(&x)
	})
}

func setClientStats(s *api.Stats, c *frontend.Stats) {
	s.Connections, s.Channels, s.Consumers, s.Publishers = uint64(c.Connections), uint64(c.Channels), uint64(c.Consumers), uint64(c.Publishers)
	s.ConnectionsOpened, s.ConnectionsClosed, s.ChannelsOpened, s.ChannelsClosed = c.ConnectionsOpened, c.ConnectionsClosed, c.ChannelsOpened, c.ChannelsClosed
	s.Received, s.ReceivedConfirm, s.Confirmed = c.Published, c.PublishedConfirm, c.Confirmed
	s.UnroutableDropped, s.UnroutableReturned, s.UnconfirmedDropped = c.UnroutableDropped, c.Returned, c.UnconfirmedDropped
	s.DeliveredAutoAck, s.DeliveredManualAck, s.Redelivered, s.Acknowledged = c.DeliveredAutoAck, c.DeliveredManualAck, c.Redelivered, c.Acked
	s.GotAutoAck, s.GotManualAck, s.GetEmpty = c.GotAutoAck, c.GotManualAck, c.GetEmpty
	s.BytesReceived, s.BytesSent = c.BytesReceived, c.BytesSent
	s.ReceivedBytes, s.ReceivedSizes = c.PublishedBytes, map[uint64]uint64{}
	cumulative := uint64(0)
	for i, bytes := range frontend.SizeBounds {
		cumulative += c.PublishedSizes[i]
		s.ReceivedSizes[uint64(bytes)] = cumulative
	}
}

// Stats returns the counters of this node.
func (r *Reporter) Stats() api.Stats {
	clientStats, brokerStats, v := r.Frontend.Stats(), r.Broker.Stats(), r.Broker.View()
	up := append(r.Cluster.Peers(), r.Cluster.ID())
	s := api.Stats{
		Node: r.Config().Name, NodeID: r.Cluster.ID(), Cluster: r.ClusterName(), ClusterID: v.ClusterID(), Started: r.Started,
		Queues: brokerStats.Led, QueueMessagesReady: brokerStats.Held.Ready, QueueMessagesUnacked: brokerStats.Held.Unacked,
		QueueBytes: brokerStats.Bytes, PersistentMessages: brokerStats.Persistent, PersistentBytes: brokerStats.PersistentBytes,
		QueuesDeclared: brokerStats.Declared, QueuesCreated: brokerStats.Created, QueuesDeleted: brokerStats.Deleted,
		Routed:  brokerStats.Shards.Enqueued,
		Refused: brokerStats.Shards.Refused, Deduplicated: brokerStats.Shards.Deduplicated, Revoked: brokerStats.Shards.Revoked, RepliesDropped: brokerStats.RepliesDropped,
		LettersDropped: brokerStats.Shards.LettersDropped, Letters: brokerStats.Shards.Letters, LettersTaken: brokerStats.Shards.DeadLettered,
		QueueUnackedBytes: brokerStats.UnackedBytes, PeersUnreachable: countUnreachable(v, up), Waits: brokerStats.Shards.Waits,
	}
	s.LeaderReachable = r.reachableLeaders(v, up)
	s.QueuesWithoutLeader, s.EventsDropped = queuesWithoutLeader(v, s.LeaderReachable), r.EventsDropped()
	s.Removed = &brokerStats.Shards.Removed
	s.AMQP10 = &api.Stats{Routed: brokerStats.Shards.EnqueuedAMQP10}
	setClientStats(&s, &clientStats)
	setClientStats(s.AMQP10, clientStats.Alternative)
	s.Parts = map[string]*api.Stats{}
	for label, part := range clientStats.Parts {
		s.Parts[label] = new(api.Stats)
		setClientStats(s.Parts[label], part)
	}
	s.MQTT, s.GaveWay = r.mqttStats(), r.Broker.Trash().GaveWay()
	log := r.Cluster.LogStats()
	s.LogWrites, s.LogWriteTime = log.Rounds, log.Time
	p, transient := r.Pager.Stats(), r.TransientPager.Stats()
	s.BodyMemory, s.BodyMemoryLimit = uint64(max(0, p.HotBytes)), uint64(p.BudgetBytes)
	s.PagedOutBytes, s.PagedInBytes = p.BytesOut+transient.BytesOut, p.BytesIn+transient.BytesIn
	s.Misrouted = r.Misrouted()
	clock := r.Clock.Status()
	s.ClockOffset, s.ClockSpread = clock.Offset, clock.Spread
	s.TransientDiskBytes, s.TransientLost = uint64(r.TransientPager.ScratchBytes()), brokerStats.Shards.Unreadable
	fetchStats := r.Cluster.FetchStats()
	s.SnapshotPulledBytes, s.SnapshotSkippedBytes = fetchStats.FetchedBytes, fetchStats.SkippedBytes
	s.SnapshotServedBytes, s.SnapshotsRefused = fetchStats.ServedBytes, fetchStats.Refused
	s.StateMismatches, s.DamagedConnections = r.Broker.Mismatches(), r.Cluster.ChecksumErrors()
	_, relayedPeers, relayed := r.Cluster.RelayStats()
	s.PeerDetours, s.PeerCarried = uint64(relayedPeers), uint64(relayed)
	for _, g := range r.Replicas.All() {
		st := g.Stats()
		_, leads := g.LeadingTerm()
		voters := groups.VotersOf(g)
		s.Groups = append(s.Groups, api.GroupStats{
			Group: st.Group, Leader: leads, Term: st.Term, CommitIndex: st.CommitIndex,
			AppliedIndex: st.AppliedIndex, LastIndex: st.LastIndex, SnapshotIndex: st.SnapshotIndex,
			Damaged: r.Replicas.Damage(mq.GroupID(st.Group)) != nil, Rebuilding: g.IsRebuilding(),
			CommitLatency:   st.CommitLatency,
			ComparedIndex:   r.Broker.LastComparedIndex(mq.GroupID(st.Group)),
			Voters:          len(voters),
			VotersReachable: countReachable(voters, up),
		})
	}
	for id := range r.Replicas.DamagedUnopened() {
		s.Groups = append(s.Groups, api.GroupStats{Group: uint64(id), Damaged: true})
	}
	for _, o := range r.Broker.Outboxes.Backlogs() {
		s.Outboxes = append(s.Outboxes, api.OutboxStats{Group: uint64(o.Group), Bytes: uint64(o.Bytes), Oldest: o.Age})
	}
	s.Rebuilds = r.Replicas.Rebuilds()
	return s
}

func (r *Reporter) mqttStats() api.MQTTStats {
	transient := r.Broker.Fanout.Stats()
	s := api.MQTTStats{
		Sessions: uint64(r.Broker.MQTTSessions.Connected()), Subscriptions: transient.Subscriptions, QueuedBytes: transient.QueuedBytes,
		Dropped: transient.Dropped, Disconnected: transient.Disconnected,
	}
	s.Retained, s.RetainedBytes = r.Broker.Retained.LedUsage()
	return s
}

// reachableLeaders reports for each group of the cluster whether one of the nodes in up leads it.
func (r *Reporter) reachableLeaders(v *meta.View, up []string) map[uint64]bool {
	isLed := func(id mq.GroupID) bool {
		leader, _, ok := r.Broker.Leader(id)
		return ok && slices.Contains(up, string(leader))
	}
	reachable := map[uint64]bool{uint64(groups.Metadata): isLed(groups.Metadata)}
	for _, g := range v.Groups() {
		reachable[uint64(g.ID)] = isLed(g.ID)
	}
	return reachable
}

// queuesWithoutLeader counts the queues of the groups for which this node can reach no leader.
func queuesWithoutLeader(v *meta.View, leaderReachable map[uint64]bool) (count uint64) {
	for _, g := range v.Groups() {
		if leaderReachable[uint64(g.ID)] {
			continue
		}
		for q := range v.QueuesOf(g.ID) {
			if q.Role == meta.ClientQueue {
				count++
			}
		}
	}
	return count
}

func countReachable(nodes, up []string) (count int) {
	for _, id := range nodes {
		if slices.Contains(up, id) {
			count++
		}
	}
	return count
}

// countUnreachable returns the number of members that this node is not connected to.
func countUnreachable(v *meta.View, up []string) (count uint64) {
	for _, m := range v.Nodes() {
		if !slices.Contains(up, string(m.ID)) {
			count++
		}
	}
	return count
}

// Local is the source of the metrics, which cover only this node.
type Local struct {
	*Reporter
	*Clients
	Sampler *statistics.Sampler
	Streams *streams.Reporter
}

// LocalShares returns this node's replicas and readers of the given streams.
func (l Local) LocalShares(ids []mq.QueueID) []api.StreamShare { return l.Streams.LocalShares(ids) }

// View returns the latest metadata that this node has applied.
func (l Local) View() *meta.View { return l.Reporter.Broker.View() }
