package statistics

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"warren/broker"
	"warren/broker/shard"
	"warren/frontend"
	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/mq"
)

// Other packages maintain the counters. At every tick the Sampler records only those that have changed, so
// idle objects cost nothing. A row is the list of one object's metric values at one tick.
const (
	tickSeconds = api.TickSeconds
	// objectTicks is how long an object's samples are kept at full resolution, as long as they fit into
	// objectBytes. Together with coarseBytes, the samples of objects use at most 19 MiB.
	objectTicks = 610 / tickSeconds
	objectBytes = 13 << 20
	pruneTicks  = 12
	// queueTicks is how far back the coarsest samples of a queue reach.
	queueTicks = 90_000 / tickSeconds
	// queueBatchSize is the number of queues read at a time while their group is locked.
	queueBatchSize = 256
)

// totalSpans holds the interval and the retention of each series of node totals. They match RabbitMQ's charts
// for 10 minutes, an hour, 8 hours and a day.
var totalSpans = [...]struct{ ticks, keep int64 }{
	{1, 610 / tickSeconds}, {60 / tickSeconds, 3700 / tickSeconds}, {600 / tickSeconds, 30_000 / tickSeconds}, {1800 / tickSeconds, 90_000 / tickSeconds},
}

// Sources are the inputs of a Sampler.
type Sources struct {
	Node     string // this node's id
	NodeInfo func() api.NodeInfo
	Peers    func() []string // the ids of the connected nodes
	Clock    wallclock.Clock
	Broker   *broker.Broker
	Clients  *frontend.Server
	// OnActivity, if set, is called for each queue that has changed since the last tick. It must not block.
	OnActivity func()
}

// Sampler records the history of a node's metrics. It is safe for concurrent use.
type Sampler struct {
	src       Sources
	startedAt time.Time

	mu              sync.Mutex // guards the fields below
	tick            int64      // the latest recorded tick
	totals          [len(totalSpans)]series
	metadataIndexes series // metadata log index at each tick
	objects         *store
	coarse          [len(coarseBytes)]*store
	states          []clusterState      // oldest first
	led             map[mq.GroupID]bool // the groups that the node has led
	// lengths has the latest recorded length of each queue that is not empty. It is the queue's value at all ticks for
	// which the stores have no series.
	lengths map[mq.QueueID]shard.Depth
	vhosts  map[string][]int64 // the latest row of each vhost
	view    *meta.View         // at the latest tick
}

// New returns an empty Sampler.
func New(src Sources) *Sampler {
	s := &Sampler{src: src, startedAt: time.Now()}
	s.reset(s.startTick())
	return s
}

// now returns the time that the ticks follow.
func (s *Sampler) now() time.Time { return time.UnixMilli(s.src.Clock.LatestMs()) }

func (s *Sampler) startTick() int64 {
	return wallclock.Reading(s.src.Clock.LatestMs).FromLocal(s.startedAt).Unix() / tickSeconds
}

// reset discards all samples.
func (s *Sampler) reset(tick int64) {
	s.totals, s.metadataIndexes, s.states = [len(totalSpans)]series{}, series{}, nil
	s.led, s.lengths, s.vhosts = map[mq.GroupID]bool{}, map[mq.QueueID]shard.Depth{}, map[string][]int64{}

	s.objects = newStore(objectTicks, objectBytes)
	s.objects.completeSince = tick
	for level := range s.coarse {
		s.resetCoarse(level, tick)
	}
}

// stores returns the stores of objects, the finest first.
func (s *Sampler) stores() []*store { return append([]*store{s.objects}, s.coarse[:]...) }

// Metric names for the rows of each kind of object.
var (
	messageNames = []string{
		"publish", "confirm", "return_unroutable", "drop_unroutable", "deliver", "deliver_no_ack", "get", "get_no_ack", "get_empty", "redeliver", "ack",
	}
	// Queues have no confirm or unroutable counters.
	queueNames = []string{
		"messages_ready", "messages_unacknowledged", "publish", "deliver", "deliver_no_ack", "get", "get_no_ack", "get_empty", "redeliver", "ack",
	}
	exchangeNames   = []string{"publish_in", "publish_out", "drop_unroutable", "return_unroutable"}
	connectionNames = []string{"recv_oct", "send_oct"}
	vhostNames      = append([]string{"messages_ready", "messages_unacknowledged", "recv_oct", "send_oct"}, messageNames...)
	totalNames      = append([]string{
		"messages_ready", "messages_unacknowledged", "connection_created", "connection_closed", "channel_created", "channel_closed",
		"queue_declared", "queue_created", "queue_deleted", "mem_used", "disk_free", "fd_used", "sockets_used", "proc_used",
	}, messageNames...)
)

// queueGauges are the queue metrics that only the leader knows and that have no history.
var queueGauges = map[string]func(*shard.QueueStats) uint64{
	"consumers":                    func(q *shard.QueueStats) uint64 { return uint64(q.Consumers) },
	"message_bytes":                func(q *shard.QueueStats) uint64 { return q.Bytes.Ready + q.Bytes.Unacked },
	"message_bytes_ready":          func(q *shard.QueueStats) uint64 { return q.Bytes.Ready },
	"message_bytes_unacknowledged": func(q *shard.QueueStats) uint64 { return q.Bytes.Unacked },
	"message_bytes_ram":            func(q *shard.QueueStats) uint64 { return q.Bytes.InMemory },
	"messages_retrying":            func(q *shard.QueueStats) uint64 { return q.Retrying },
	"messages_scheduled":           func(q *shard.QueueStats) uint64 { return q.Scheduled },
	"messages_ram":                 func(q *shard.QueueStats) uint64 { return q.Bytes.MessagesInMemory },
}

func messageRow(n *mq.MessageStats) []int64 {
	return []int64{
		int64(n.Publish), int64(n.Confirm), int64(n.ReturnUnroutable), int64(n.DropUnroutable), int64(n.Deliver), int64(n.DeliverNoAck),
		int64(n.Get), int64(n.GetNoAck), int64(n.GetEmpty), int64(n.Redeliver), int64(n.Ack),
	}
}

func queueRow(q *shard.QueueStats) []int64 {
	n := &q.Messages
	return []int64{
		int64(q.Ready), int64(q.Unacked), int64(n.Publish), int64(n.Deliver), int64(n.DeliverNoAck),
		int64(n.Get), int64(n.GetNoAck), int64(n.GetEmpty), int64(n.Redeliver), int64(n.Ack),
	}
}

// queueRowBefore returns a queue's row without the changes that have not been recorded yet.
func queueRowBefore(q *shard.QueueStats) []int64 {
	return queueRow(&shard.QueueStats{Ready: q.Before.Ready, Unacked: q.Before.Unacked, Messages: q.Before.Messages})
}

// StateOf returns the state of a queue that this node leads, without its idle time.
func StateOf(q *shard.QueueStats) api.QueueState {
	x := api.QueueState{Memory: q.Memory, Utilisation: q.Utilisation, UnackedInMemory: q.Bytes.UnackedInMemory, HeadUnread: !q.Head.Known}
	x.UnackedUnheld = q.UnackedUnheld
	if q.Head.HasTimestamp {
		x.HeadTimestamp = new(q.Head.Timestamp)
	}
	return x
}

// trafficRow returns the key and row of a connection or channel.
func trafficRow(t *frontend.Traffic) (key, []int64) {
	if t.Channel == 0 {
		return key{Kind: byte(api.ObjectConnection), Name: t.Connection}, []int64{int64(t.BytesReceived), int64(t.BytesSent)}
	}
	return key{Kind: byte(api.ObjectChannel), ID: uint64(t.Channel), Name: t.Connection}, messageRow(&t.Messages)
}

func totalRow(info *api.NodeInfo) []int64 {
	s := &info.Stats
	return append([]int64{
		int64(s.QueueMessagesReady), int64(s.QueueMessagesUnacked), int64(s.ConnectionsOpened), int64(s.ConnectionsClosed),
		int64(s.ChannelsOpened), int64(s.ChannelsClosed), int64(s.QueuesDeclared), int64(s.QueuesCreated), int64(s.QueuesDeleted),
		int64(info.Memory), int64(info.DiskFree), int64(info.Files), int64(s.Connections), int64(info.Goroutines),
	}, messageRow(&mq.MessageStats{
		Publish: s.Received, Confirm: s.Confirmed, ReturnUnroutable: s.UnroutableReturned, DropUnroutable: s.UnroutableDropped,
		Deliver: s.DeliveredManualAck, DeliverNoAck: s.DeliveredAutoAck, Get: s.GotManualAck, GetNoAck: s.GotAutoAck, GetEmpty: s.GetEmpty,
		Redeliver: s.Redelivered, Ack: s.Acknowledged,
	})...)
}

// Run records changes at every tick until ctx is done. Ticks follow the cluster's time, so that all nodes
// sample at about the same moment.
func (s *Sampler) Run(ctx context.Context) {
	if s.src.Clock.AwaitCheck(ctx) != nil {
		return
	}

	s.mu.Lock()
	if start := s.startTick(); start != s.tick { // New had only this node's own clock
		s.reset(start)
	}
	s.mu.Unlock()

	for {
		now := s.now()
		next := now.Unix()/tickSeconds + 1
		select {
		case <-time.After(time.Unix(next*tickSeconds, 0).Sub(now)):
			s.recordTick(next)
		case <-ctx.Done():
			return
		}
	}
}

func (s *Sampler) recordTick(tick int64) {
	state := s.currentState()
	info := s.src.NodeInfo()
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := s.tick
	s.beginTick(tick, totalRow(&info))
	s.recordQueues(&state)
	for _, x := range s.src.Broker.EachExchange(s.src.Broker.View()) {
		s.recordRow(key{Kind: byte(api.ObjectExchange), VHost: x.VHost, Name: x.Name}, x.First, []int64{int64(x.In), int64(x.Out), int64(x.Dropped), int64(x.Returned)})
	}
	rows := s.vhostRows(true, func(t *frontend.Traffic) {
		key, row := trafficRow(t)
		s.recordRow(key, t.First, row)
	})
	s.recordVHosts(rows)
	s.dropDeletedVHosts(s.src.Broker.View())
	state.dropEndedTerms(s.ledTerms())
	s.recordState(previous, state)
	s.recordCoarse(previous)
	if tick%pruneTicks == 0 {
		s.objects.prune(tick)
		s.pruneVHosts(s.src.Broker.View())
		s.pruneLengths(s.src.Broker.View())
	}
}

// recordVHosts adds the rows that have changed. A vhost without a row has no messages or clients on this
// node.
func (s *Sampler) recordVHosts(rows map[string][]int64) {
	for vhost := range s.vhosts {
		if rows[vhost] == nil {
			rows[vhost] = make([]int64, len(vhostNames))
		}
	}
	for vhost, row := range rows {
		if before := s.latestVHostRow(vhost); !slices.Equal(before, row) {
			s.objects.add(key{Kind: byte(api.ObjectVHost), VHost: vhost}, s.tick, before, row)
			s.vhosts[vhost] = row
		}
	}
}

func (s *Sampler) latestVHostRow(vhost string) []int64 {
	if row := s.vhosts[vhost]; row != nil {
		return row
	}
	return make([]int64, len(vhostNames))
}

// vhostRows returns the rows of all vhosts that have messages or have had clients on this node. It also calls
// visit with the traffic of each connection and channel.
func (s *Sampler) vhostRows(recordSample bool, visit func(*frontend.Traffic)) map[string][]int64 {
	sums := map[string]*frontend.Traffic{}
	s.src.Clients.EachTraffic(recordSample, func(t *frontend.Traffic) {
		sum := sums[t.VHost]
		if sum == nil {
			sum = &frontend.Traffic{}
			sums[t.VHost] = sum
		}
		sum.Add(t)
		if t.Connection != "" {
			visit(t)
		}
	})
	depths := s.src.Broker.VHostDepths()
	rows := make(map[string][]int64, len(sums))
	for vhost := range depths {
		if sums[vhost] == nil {
			sums[vhost] = &frontend.Traffic{}
		}
	}
	for vhost, t := range sums {
		depth := depths[vhost]
		rows[vhost] = append([]int64{int64(depth.Ready), int64(depth.Unacked), int64(t.BytesReceived), int64(t.BytesSent)}, messageRow(&t.Messages)...)
	}
	return rows
}

// dropDeletedVHosts discards the samples of the vhosts that were deleted since the previous tick, and of their
// exchanges. A new vhost with the same name may belong to other users.
func (s *Sampler) dropDeletedVHosts(v *meta.View) {
	previous := s.view
	s.view = v
	if previous == nil || previous == v {
		return
	}
	deleted := map[string]bool{}
	for h := range previous.VHosts() {
		if !v.SameVHost(previous, h.Name) {
			deleted[h.Name] = true
		}
	}
	if len(deleted) == 0 {
		return
	}

	for _, st := range s.stores() {
		for k := range st.byKey {
			if deleted[k.VHost] {
				st.remove(k)
			}
		}
	}
}

// pruneVHosts discards the rows and traffic counters of vhosts that are not in v.
func (s *Sampler) pruneVHosts(v *meta.View) {
	isDeleted := func(vhost string) bool { return v.VHost(vhost) == nil }
	maps.DeleteFunc(s.vhosts, func(vhost string, _ []int64) bool { return isDeleted(vhost) })
	s.src.Clients.ForgetVHosts(isDeleted)
}

// beginTick starts a tick and records the node totals. If the clock was set back by more than pruneTicks, it
// discards all samples: they lie in the future, and no earlier tick could be recorded.
func (s *Sampler) beginTick(tick int64, total []int64) {
	if tick < s.tick-pruneTicks {
		s.reset(tick)
	}
	s.tick = tick
	for i, span := range totalSpans {
		if x := &s.totals[i]; x.empty() || tick%span.ticks == 0 {
			x.add(tick, total)
			x.trim(tick - span.keep)
		}
	}
}

// recordRow adds a row for an object. The earlier values of a new object are 0.
func (s *Sampler) recordRow(k key, isNew bool, row []int64) {
	var before []int64
	if isNew {
		before = make([]int64, len(row))
	}
	s.objects.add(k, s.tick, before, row)
}
