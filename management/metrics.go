package management

import (
	"cmp"
	"maps"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"warren/management/api"
	"warren/management/objects"
	"warren/mq"
)

// metric defines one node metric. Where possible its name is the one that RabbitMQ's dashboards use.
type metric struct {
	name   string
	kind   prometheus.ValueType
	unit   string // "" is a plain number
	help   string
	labels prometheus.Labels
	value  func(*api.Stats) float64
}

// isMisleadingZero reports whether the metric is a queue length of 0 while some queues have no leader. Such a
// metric is omitted, so that during an outage its sum over all nodes is absent instead of 0.
func (m *metric) isMisleadingZero(s *api.Stats) bool {
	return s.QueuesWithoutLeader > 0 && m.kind == gauge && strings.HasPrefix(m.name, "rabbitmq_queue_messages") && m.value(s) == 0
}

// Warren has one queue engine. RabbitMQ's dashboards sum over queue_type, and the quorum queue is the closest
// match.
var (
	protocolLabels  = prometheus.Labels{"protocol": "amqp091"}
	queueTypeLabels = prometheus.Labels{"protocol": "amqp091", "queue_type": queueType}
)

const queueType = "rabbit_quorum_queue"

const (
	counter = prometheus.CounterValue
	gauge   = prometheus.GaugeValue
)

var nodeMetrics = append(expandMessageMetrics(), []metric{
	{"rabbitmq_connections", gauge, "", "Connections currently open", nil, func(s *api.Stats) float64 { return float64(s.Connections) }},
	{"rabbitmq_channels", gauge, "", "Channels currently open", nil, func(s *api.Stats) float64 { return float64(s.Channels) }},
	{"rabbitmq_consumers", gauge, "", "Consumers currently connected", nil, func(s *api.Stats) float64 { return float64(s.Consumers) }},
	{"rabbitmq_queues", gauge, "", "Queues led by this node", nil, func(s *api.Stats) float64 { return float64(s.Queues) }},
	{"warren_queues_without_leader", gauge, "", "Replicated queues in the cluster for which this node can reach no leader. Sums of queue lengths lack their messages", nil, func(s *api.Stats) float64 { return float64(s.QueuesWithoutLeader) }},
	{"rabbitmq_connections_opened_total", counter, "", "Connections opened", nil, func(s *api.Stats) float64 { return float64(s.ConnectionsOpened) }},
	{"rabbitmq_connections_closed_total", counter, "", "Connections closed or terminated", nil, func(s *api.Stats) float64 { return float64(s.ConnectionsClosed) }},
	{"rabbitmq_channels_opened_total", counter, "", "Channels opened", nil, func(s *api.Stats) float64 { return float64(s.ChannelsOpened) }},
	{"rabbitmq_channels_closed_total", counter, "", "Channels closed", nil, func(s *api.Stats) float64 { return float64(s.ChannelsClosed) }},
	{"rabbitmq_queues_declared_total", counter, "", "Queue declarations received, including those of existing queues", nil, func(s *api.Stats) float64 { return float64(s.QueuesDeclared) }},
	{"rabbitmq_queues_created_total", counter, "", "Queues created in the cluster while this node was the metadata leader", nil, func(s *api.Stats) float64 { return float64(s.QueuesCreated) }},
	{"rabbitmq_queues_deleted_total", counter, "", "Queues deleted in the cluster while this node was the metadata leader", nil, func(s *api.Stats) float64 { return float64(s.QueuesDeleted) }},
	{"rabbitmq_queue_messages_ready", gauge, "", "Messages ready for delivery, in queues led by this node", nil, func(s *api.Stats) float64 { return float64(s.QueueMessagesReady) }},
	{"rabbitmq_queue_messages_unacked", gauge, "", "Messages delivered but not yet acknowledged, in queues led by this node", nil, func(s *api.Stats) float64 { return float64(s.QueueMessagesUnacked) }},
	{"rabbitmq_queue_messages", gauge, "", "Ready and unacknowledged messages, in queues led by this node", nil, func(s *api.Stats) float64 { return float64(s.QueueMessagesReady + s.QueueMessagesUnacked) }},
	{"rabbitmq_queue_messages_bytes", gauge, "bytes", "Total body size of ready and unacknowledged messages", nil, func(s *api.Stats) float64 { return float64(s.QueueBytes) }},
	{"rabbitmq_queue_messages_ready_bytes", gauge, "bytes", "Total body size of ready messages", nil, func(s *api.Stats) float64 { return float64(s.QueueBytes - s.QueueUnackedBytes) }},
	{"rabbitmq_queue_messages_unacked_bytes", gauge, "bytes", "Total body size of unacknowledged messages", nil, func(s *api.Stats) float64 { return float64(s.QueueUnackedBytes) }},
	{"rabbitmq_queue_messages_persistent", gauge, "", "Messages in replicated queues led by this node", nil, func(s *api.Stats) float64 { return float64(s.PersistentMessages) }},
	{"rabbitmq_queue_messages_persistent_bytes", gauge, "bytes", "Total body size of messages in replicated queues led by this node", nil, func(s *api.Stats) float64 { return float64(s.PersistentBytes) }},
	{"rabbitmq_global_messages_received_total", counter, "", "Messages received from publishers", protocolLabels, func(s *api.Stats) float64 { return float64(s.Received) }},
	{"rabbitmq_global_messages_received_confirm_total", counter, "", "Messages received from publishers that use confirms", protocolLabels, func(s *api.Stats) float64 { return float64(s.ReceivedConfirm) }},
	{"rabbitmq_global_messages_confirmed_total", counter, "", "Messages confirmed to publishers", protocolLabels, func(s *api.Stats) float64 { return float64(s.Confirmed) }},
	{"rabbitmq_global_messages_routed_total", counter, "", "Messages routed to queues", protocolLabels, func(s *api.Stats) float64 { return float64(s.Routed) }},
	{"rabbitmq_global_messages_unroutable_dropped_total", counter, "", "Unroutable messages that were dropped", protocolLabels, func(s *api.Stats) float64 { return float64(s.UnroutableDropped) }},
	{"rabbitmq_global_messages_unroutable_returned_total", counter, "", "Unroutable messages that were returned to the publisher", protocolLabels, func(s *api.Stats) float64 { return float64(s.UnroutableReturned) }},
	{"rabbitmq_global_messages_delivered_total", counter, "", "Messages delivered to consumers or fetched with basic.get", queueTypeLabels, totalDelivered},
	{"rabbitmq_global_messages_delivered_consume_auto_ack_total", counter, "", "Messages delivered to consumers with automatic acknowledgement", queueTypeLabels, func(s *api.Stats) float64 { return float64(s.DeliveredAutoAck) }},
	{"rabbitmq_global_messages_delivered_consume_manual_ack_total", counter, "", "Messages delivered to consumers with manual acknowledgement", queueTypeLabels, func(s *api.Stats) float64 { return float64(s.DeliveredManualAck) }},
	{"rabbitmq_global_messages_delivered_get_auto_ack_total", counter, "", "Messages fetched with basic.get and automatic acknowledgement", queueTypeLabels, func(s *api.Stats) float64 { return float64(s.GotAutoAck) }},
	{"rabbitmq_global_messages_delivered_get_manual_ack_total", counter, "", "Messages fetched with basic.get and manual acknowledgement", queueTypeLabels, func(s *api.Stats) float64 { return float64(s.GotManualAck) }},
	{"rabbitmq_global_messages_get_empty_total", counter, "", "basic.get requests that found the queue empty", queueTypeLabels, func(s *api.Stats) float64 { return float64(s.GetEmpty) }},
	{"rabbitmq_global_messages_redelivered_total", counter, "", "Messages redelivered", queueTypeLabels, func(s *api.Stats) float64 { return float64(s.Redelivered) }},
	{"rabbitmq_global_messages_acknowledged_total", counter, "", "Messages acknowledged by consumers", queueTypeLabels, func(s *api.Stats) float64 { return float64(s.Acknowledged) }},
	{"warren_messages_refused_total", counter, "", "Publishes rejected because a queue was full, counted once per queue", nil, func(s *api.Stats) float64 { return float64(s.Refused) }},
	{"warren_unconfirmed_publishes_dropped_total", counter, "", "Messages published without a confirm or receipt that a failure may have dropped", nil, func(s *api.Stats) float64 { return float64(s.UnconfirmedDropped) }},
	{"warren_messages_deduplicated_total", counter, "", "Duplicate messages dropped by deduplication, counted once per queue", nil, func(s *api.Stats) float64 { return float64(s.Deduplicated) }},
	{"warren_deliveries_recalled_total", counter, "", "Deliveries requeued because the consumer did not acknowledge them in time", nil, func(s *api.Stats) float64 { return float64(s.Revoked) }},
	{"warren_dead_letters_dropped_total", counter, "", "Dead-lettered or delayed messages that were given up because no queue accepted them", nil, func(s *api.Stats) float64 { return float64(s.LettersDropped) }},
	{"warren_direct_replies_dropped_total", counter, "", "Direct reply-to messages dropped because the requester had disconnected or was not reading, or too many replies waited for a large one", nil, func(s *api.Stats) float64 { return float64(s.RepliesDropped) }},
	{"warren_mqtt_sessions_connected", gauge, "", "MQTT sessions whose clients are connected to this node", nil, func(s *api.Stats) float64 { return float64(s.MQTT.Sessions) }},
	{"warren_mqtt_retained_messages", gauge, "", "Retained messages in the vhosts for which this node leads them", nil, func(s *api.Stats) float64 { return float64(s.MQTT.Retained) }},
	{"warren_mqtt_retained_bytes", gauge, "bytes", "Size of those retained messages, as mqtt.retained_max_bytes counts it", nil, func(s *api.Stats) float64 { return float64(s.MQTT.RetainedBytes) }},
	{"warren_mqtt_transient_subscriptions", gauge, "", "Subscriptions of transient sessions", nil, func(s *api.Stats) float64 { return float64(s.MQTT.Subscriptions) }},
	{"warren_mqtt_transient_queued_bytes", gauge, "bytes", "Size of the messages that wait for clients of transient sessions", nil, func(s *api.Stats) float64 { return float64(s.MQTT.QueuedBytes) }},
	{"warren_mqtt_messages_dropped_total", counter, "", "QoS 0 messages for transient sessions that were dropped because a client or a node was too slow", nil, func(s *api.Stats) float64 { return float64(s.MQTT.Dropped) }},
	{"warren_mqtt_slow_clients_disconnected_total", counter, "", "Clients of transient sessions disconnected because QoS 1 or 2 messages filled their buffers", nil, func(s *api.Stats) float64 { return float64(s.MQTT.Disconnected) }},
	{"warren_body_memory_bytes", gauge, "bytes", "Memory used by messages in durable queues", nil, func(s *api.Stats) float64 { return float64(s.BodyMemory) }},
	{"warren_body_memory_limit_bytes", gauge, "bytes", "Message memory above which messages are paged out to disk", nil, func(s *api.Stats) float64 { return float64(s.BodyMemoryLimit) }},
	{"warren_bodies_paged_out_bytes_total", counter, "bytes", "Message data paged out to disk", nil, func(s *api.Stats) float64 { return float64(s.PagedOutBytes) }},
	{"warren_bodies_paged_in_bytes_total", counter, "bytes", "Message data paged in from disk", nil, func(s *api.Stats) float64 { return float64(s.PagedInBytes) }},
	{"warren_transient_disk_bytes", gauge, "bytes", "Disk space used by transient and exclusive queues", nil, func(s *api.Stats) float64 { return float64(s.TransientDiskBytes) }},
	{"warren_messages_misrouted_total", counter, "messages", "Unroutable messages that the timeline counts as an incident", nil, func(s *api.Stats) float64 { return float64(s.Misrouted) }},
	{"warren_transient_messages_lost_total", counter, "messages", "Messages of transient and exclusive queues that could not be read from disk", nil, func(s *api.Stats) float64 { return float64(s.TransientLost) }},
	{"warren_snapshot_pulled_bytes_total", counter, "bytes", "Snapshot data downloaded from other nodes", nil, func(s *api.Stats) float64 { return float64(s.SnapshotPulledBytes) }},
	{"warren_snapshot_skipped_bytes_total", counter, "bytes", "Snapshot data not downloaded because this node already had it", nil, func(s *api.Stats) float64 { return float64(s.SnapshotSkippedBytes) }},
	{"warren_snapshot_served_bytes_total", counter, "bytes", "Snapshot data sent to other nodes", nil, func(s *api.Stats) float64 { return float64(s.SnapshotServedBytes) }},
	{"warren_snapshots_refused_total", counter, "", "Snapshots from other nodes that were rejected as invalid or too large for the free disk space", nil, func(s *api.Stats) float64 { return float64(s.SnapshotsRefused) }},
	{"warren_damaged_connections_total", counter, "", "Inter-node connections closed because of a checksum mismatch", nil, func(s *api.Stats) float64 { return float64(s.DamagedConnections) }},
	{"warren_raft_rebuilds_total", counter, "", "Rebuilds of damaged replicas started", nil, func(s *api.Stats) float64 { return float64(s.Rebuilds) }},
	{"warren_state_hash_mismatches_total", counter, "", "Consistency checks in which a replica on this node differed from another replica at the same log index", nil, func(s *api.Stats) float64 { return float64(s.StateMismatches) }},
	{"warren_peer_connections_detoured", gauge, "", "Connections to other nodes that are relayed through a third node because the direct link is down", nil, func(s *api.Stats) float64 { return float64(s.PeerDetours) }},
	{"warren_peer_connections_carried", gauge, "", "Connections that this node relays between two other nodes whose direct link is down", nil, func(s *api.Stats) float64 { return float64(s.PeerCarried) }},
	{"warren_clock_offset_seconds", gauge, "seconds", "Time by which this node's clock is ahead of the cluster's time; negative if it is behind, and 0 within 2 s", nil, func(s *api.Stats) float64 { return s.ClockOffset.Seconds() }},
	{"warren_clock_spread_seconds", gauge, "seconds", "Difference between the nodes' clocks while no majority of them agrees, and otherwise 0", nil, func(s *api.Stats) float64 { return s.ClockSpread.Seconds() }},
	{"warren_events_dropped_total", counter, "", "Events of amq.rabbitmq.event that this node could not send to every bound queue", nil, func(s *api.Stats) float64 { return float64(s.EventsDropped) }},
	{"warren_log_writes_total", counter, "", "Writes to the queues' Raft log, each followed by an fsync", nil, func(s *api.Stats) float64 { return float64(s.LogWrites) }},
	{"warren_log_write_seconds_total", counter, "seconds", "Time spent writing and syncing the queues' Raft log", nil, func(s *api.Stats) float64 { return s.LogWriteTime.Seconds() }},
	{"rabbitmq_global_publishers", gauge, "", "Open channels that have published a message", protocolLabels, func(s *api.Stats) float64 { return float64(s.Publishers) }},
	{"rabbitmq_global_consumers", gauge, "", "Consumers currently connected", protocolLabels, func(s *api.Stats) float64 { return float64(s.Consumers) }},
	{"rabbitmq_connection_channels", gauge, "", "Channels open on all connections", nil, func(s *api.Stats) float64 { return float64(s.Channels) }},
	{"rabbitmq_connection_incoming_bytes_total", counter, "bytes", "Data received from AMQP clients", nil, func(s *api.Stats) float64 { return float64(s.BytesReceived) }},
	{"rabbitmq_connection_outgoing_bytes_total", counter, "bytes", "Data sent to AMQP clients", nil, func(s *api.Stats) float64 { return float64(s.BytesSent) }},
	{"rabbitmq_unreachable_cluster_peers_count", gauge, "", "Cluster nodes that this node cannot reach", nil, func(s *api.Stats) float64 { return float64(s.PeersUnreachable) }},
	{"rabbitmq_global_messages_dead_lettered_confirmed_total", counter, "", "Dead-lettered messages accepted by a destination queue", prometheus.Labels{"queue_type": queueType, "dead_letter_strategy": "at_least_once"}, func(s *api.Stats) float64 { return float64(s.LettersTaken) }},
	{"erlang_uptime_seconds", gauge, "seconds", "Node uptime, under the name that RabbitMQ's dashboards use", nil, func(s *api.Stats) float64 { return time.Since(s.Started).Seconds() }},
}...)

// messageMetrics are the counters that RabbitMQ keeps per channel, queue and exchange, and sums at /metrics.
// Warren counts each once, on the client's node.
var messageMetrics = []struct {
	name, help string
	scopes     []string
	value      func(*api.Stats) uint64
}{
	{"get_ack_total", "Messages fetched with basic.get and manual acknowledgement", channelAndQueueScopes, func(s *api.Stats) uint64 { return s.GotManualAck }},
	{"get_total", "Messages fetched with basic.get and automatic acknowledgement", channelAndQueueScopes, func(s *api.Stats) uint64 { return s.GotAutoAck }},
	{"get_empty_total", "basic.get requests that found the queue empty", channelAndQueueScopes, func(s *api.Stats) uint64 { return s.GetEmpty }},
	{"messages_delivered_ack_total", "Messages delivered to consumers with manual acknowledgement", channelAndQueueScopes, func(s *api.Stats) uint64 { return s.DeliveredManualAck }},
	{"messages_delivered_total", "Messages delivered to consumers with automatic acknowledgement", channelAndQueueScopes, func(s *api.Stats) uint64 { return s.DeliveredAutoAck }},
	{"messages_redelivered_total", "Messages redelivered", channelAndQueueScopes, func(s *api.Stats) uint64 { return s.Redelivered }},
	{"messages_acked_total", "Messages acknowledged by consumers", channelAndQueueScopes, func(s *api.Stats) uint64 { return s.Acknowledged }},
	{"messages_published_total", "Messages published", channelAndExchangeScopes, func(s *api.Stats) uint64 { return s.Received }},
	{"messages_confirmed_total", "Messages confirmed to publishers", channelAndExchangeScopes, func(s *api.Stats) uint64 { return s.Confirmed }},
	{"messages_unroutable_returned_total", "Unroutable messages that were returned to the publisher", channelAndExchangeScopes, func(s *api.Stats) uint64 { return s.UnroutableReturned }},
	{"messages_unroutable_dropped_total", "Unroutable messages that were dropped", channelAndExchangeScopes, func(s *api.Stats) uint64 { return s.UnroutableDropped }},
	{"messages_published_total", "Messages routed to queues, counted once per queue", []string{"queue", "queue_exchange"}, func(s *api.Stats) uint64 { return s.Routed }},
}

var (
	channelAndQueueScopes    = []string{"channel", "queue"}
	channelAndExchangeScopes = []string{"channel", "exchange"}
)

func expandMessageMetrics() (metrics []metric) {
	for _, m := range messageMetrics {
		for _, scope := range m.scopes {
			metrics = append(metrics, metric{"rabbitmq_" + scope + "_" + m.name, counter, "", m.help, nil, func(s *api.Stats) float64 { return float64(m.value(s)) }})
		}
	}
	return metrics
}

// groupMetric defines a metric that each Raft group has.
type groupMetric struct {
	name, help string
	value      func(*api.GroupStats) float64
}

var groupMetrics = []groupMetric{
	{"rabbitmq_raft_term", "Current term of the Raft group", func(g *api.GroupStats) float64 { return float64(g.Term) }},
	{"rabbitmq_raft_commit_index", "Highest log index known to be committed", func(g *api.GroupStats) float64 { return float64(g.CommitIndex) }},
	{"rabbitmq_raft_commit_latency_seconds", "Time taken to commit and apply the latest entry that this node proposed", func(g *api.GroupStats) float64 { return g.CommitLatency.Seconds() }},
	{"rabbitmq_raft_last_applied", "Highest log index applied on this node", func(g *api.GroupStats) float64 { return float64(g.AppliedIndex) }},
	{"rabbitmq_raft_last_written_index", "Highest log index written on this node", func(g *api.GroupStats) float64 { return float64(g.LastIndex) }},
	{"rabbitmq_raft_snapshot_index", "Log index of the latest snapshot", func(g *api.GroupStats) float64 { return float64(g.SnapshotIndex) }},
	{"warren_state_compared_index", "Latest log index at which this node's replica was compared with another replica", func(g *api.GroupStats) float64 { return float64(g.ComparedIndex) }},
	{"warren_raft_leader", "1 if this node is the leader of the Raft group", func(g *api.GroupStats) float64 { return boolToFloat(g.Leader) }},
	{"warren_raft_voters", "Replicas that vote in the Raft group", func(g *api.GroupStats) float64 { return float64(g.Voters) }},
	{"warren_raft_voters_reachable", "Voters of the Raft group that this node can reach, including itself", func(g *api.GroupStats) float64 { return float64(g.VotersReachable) }},
	{"warren_raft_damaged", "1 if this node's replica has lost data", func(g *api.GroupStats) float64 { return boolToFloat(g.Damaged) }},
	{"warren_raft_rebuilding", "1 if this node's replica is being rebuilt from its peers", func(g *api.GroupStats) float64 { return boolToFloat(g.Rebuilding) }},
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func totalDelivered(s *api.Stats) float64 {
	return float64(s.DeliveredAutoAck + s.DeliveredManualAck + s.GotAutoAck + s.GotManualAck)
}

// processMetric defines a metric of the node's process or machine.
type processMetric struct {
	name, help string
	value      func(*api.NodeInfo) float64
}

var processMetrics = []processMetric{
	{"warren_feature_level", "Feature level of the cluster", func(f *api.NodeInfo) float64 { return float64(f.Level) }},
	{"warren_supported_feature_level", "Highest feature level that the node supports", func(f *api.NodeInfo) float64 { return float64(f.SupportedLevel) }},
	{"rabbitmq_resident_memory_limit_bytes", "Memory use in bytes above which publishers are blocked", func(f *api.NodeInfo) float64 { return float64(f.MemoryLimit) }},
	{"rabbitmq_disk_space_available_bytes", "Disk space available in bytes", func(f *api.NodeInfo) float64 { return float64(f.DiskFree) }},
	{"rabbitmq_disk_space_available_limit_bytes", "Free disk space in bytes below which publishers are blocked", func(f *api.NodeInfo) float64 { return float64(f.DiskLimit) }},
	{"rabbitmq_alarms_memory_used_watermark", "1 if the memory alarm is in effect", func(f *api.NodeInfo) float64 { return boolToFloat(f.MemoryAlarm) }},
	{"rabbitmq_alarms_free_disk_space_watermark", "1 if the disk space alarm is in effect", func(f *api.NodeInfo) float64 { return boolToFloat(f.DiskAlarm) }},
	{"rabbitmq_queue_consumers", "Consumers connected to this node", func(f *api.NodeInfo) float64 { return float64(f.Stats.Consumers) }},
	{"rabbitmq_erlang_processes_used", "Number of goroutines", func(f *api.NodeInfo) float64 { return float64(f.Goroutines) }},
	{"rabbitmq_erlang_uptime_seconds", "Node uptime in seconds", func(f *api.NodeInfo) float64 { return float64(f.UptimeMs) / 1000 }},
}

// collector turns a node's Stats into metrics, once per scrape.
type collector struct {
	source         objects.Node
	version        string
	endpoint       string             // RabbitMQ's name for the endpoint below /metrics
	processDescs   []*prometheus.Desc // one for each of processMetrics
	identityDesc   *prometheus.Desc
	sizesDesc      *prometheus.Desc
	buildDesc      *prometheus.Desc
	nodeDescs      []*prometheus.Desc // one for each of nodeMetrics
	groupDescs     []*prometheus.Desc // one for each of groupMetrics
	certExpiryDesc *prometheus.Desc
	memoryDesc     *prometheus.Desc
	removedDesc    *prometheus.Desc
}

func newCollector(source objects.Node, version, endpoint string) *collector {
	c := &collector{
		source:  source,
		version: version, endpoint: endpoint,
		identityDesc: prometheus.NewDesc("rabbitmq_identity_info", "Identity of the node and its cluster",
			[]string{"rabbitmq_node", "rabbitmq_cluster", "rabbitmq_cluster_permanent_id", "rabbitmq_endpoint"}, nil),
		sizesDesc: prometheus.NewDesc("rabbitmq_message_size_bytes", "Body size of messages received from publishers", []string{"protocol"}, nil),
		buildDesc: prometheus.NewDesc("rabbitmq_build_info", "Version information",
			[]string{"product_name", "product_version", "rabbitmq_version", "go_version", "erlang_version", "prometheus_plugin_version", "prometheus_client_version"}, nil),
	}
	c.certExpiryDesc = prometheus.NewDesc("warren_certificate_ends_timestamp_seconds", "Expiry time of a TLS listener's certificate, in seconds since the Unix epoch", []string{"protocol", "port", "file", "subject"}, nil)
	c.memoryDesc = prometheus.NewDesc("warren_memory_bytes", "Memory used by the node, by component", []string{"owner"}, nil)
	c.removedDesc = prometheus.NewDesc("warren_messages_removed_total", "Messages removed from queues while this node was their leader, by reason", []string{"reason"}, nil)
	for _, m := range nodeMetrics {
		c.nodeDescs = append(c.nodeDescs, prometheus.NewDesc(m.name, helpText(m), nil, m.labels))
	}
	for _, m := range processMetrics {
		c.processDescs = append(c.processDescs, prometheus.NewDesc(m.name, m.help, nil, nil))
	}
	for _, m := range groupMetrics {
		c.groupDescs = append(c.groupDescs, prometheus.NewDesc(m.name, m.help, []string{"group"}, nil))
	}
	return c
}

func helpText(m metric) string {
	if m.unit == "" {
		return m.help
	}
	return m.help + " (" + m.unit + ")"
}

// certificateExpiries returns the Unix expiry times of certificates by protocol, port, file and subject.
// Several can share a key: a CA's old and new certificate in one file, or those of a port with two addresses.
// The earliest expiry wins, because Prometheus rejects a whole scrape that has a duplicate metric.
func certificateExpiries(listeners []api.Listener) map[[4]string]int64 {
	out := map[[4]string]int64{}
	for _, l := range listeners {
		for _, c := range l.Certificates {
			key, expiry := [4]string{l.Protocol, strconv.Itoa(l.Port), c.File, c.Subject}, c.Ends.Unix()
			if earliest, duplicate := out[key]; !duplicate || expiry < earliest {
				out[key] = expiry
			}
		}
	}
	return out
}

// Describe implements prometheus.Collector. It sends nothing, so the registry checks the metrics at each
// scrape.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// newConstMetric returns a metric that is not defined in a table.
func newConstMetric(name, help string, kind prometheus.ValueType, value float64, labels prometheus.Labels) prometheus.Metric {
	return prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), kind, value)
}

func collectProcess(out chan<- prometheus.Metric, f *api.NodeInfo) {
	out <- newConstMetric("rabbitmq_erlang_gc_runs_total", "Garbage collection cycles completed", counter, float64(f.Runtime.Cycles), nil)
	out <- newConstMetric("rabbitmq_erlang_gc_reclaimed_bytes_total", "Bytes reclaimed by the garbage collector", counter, float64(f.Runtime.Reclaimed), nil)
	if s := f.Scheduler; s != nil {
		out <- newConstMetric("rabbitmq_erlang_scheduler_run_queue", "Goroutines waiting for a CPU", gauge, float64(s.Runnable), nil)
		out <- newConstMetric("rabbitmq_erlang_scheduler_context_switches_total", "Context switches of the process", counter, float64(s.Switches), nil)
	}
	for _, l := range f.Logins.ByProtocol() {
		labels := prometheus.Labels{"protocol": l.Protocol}
		out <- newConstMetric("rabbitmq_auth_attempts_total", "Authentication attempts", counter, float64(l.Succeeded+l.Failed), labels)
		out <- newConstMetric("rabbitmq_auth_attempts_succeeded_total", "Successful authentication attempts", counter, float64(l.Succeeded), labels)
		out <- newConstMetric("rabbitmq_auth_attempts_failed_total", "Failed authentication attempts", counter, float64(l.Failed), labels)
	}
}

func collectBudget(out chan<- prometheus.Metric, accounts []api.BudgetAccount) {
	for _, a := range accounts {
		holder := prometheus.Labels{"holder": a.Holder}
		out <- newConstMetric("warren_budget_used_bytes", "Memory that a holder has reserved from the node's budget", gauge, float64(a.Used), holder)
		out <- newConstMetric("warren_budget_limit_bytes", "A holder's share of the budget", gauge, float64(a.Limit), holder)
		out <- newConstMetric("warren_budget_waiting", "Operations that wait for space in a holder's share", gauge, float64(a.Waiting), holder)
		out <- newConstMetric("warren_budget_stalled_seconds", "Time for which a holder's share has been full without freeing memory", gauge, float64(a.StalledMs)/1000, holder)
	}
}

func collectBackstop(out chan<- prometheus.Metric, f *api.NodeInfo) {
	engaged := 0.0
	if f.Backstop {
		engaged = 1
	}
	out <- newConstMetric("warren_memory_backstop_engaged", "1 while memory is nearly exhausted, so that new connections, large listings and large prefetches pause", gauge, engaged, nil)
	out <- newConstMetric("warren_memory_sockets_bytes", "Memory that the kernel holds for the sockets of clients, on Linux", gauge, float64(f.SocketMemory), nil)
}

func collectProtections(out chan<- prometheus.Metric, p *api.Protections) {
	for name, count := range p.Engaged {
		out <- newConstMetric("warren_protection_engaged_total", "Times that a protection has delayed, limited or moved something", counter, float64(count), prometheus.Labels{"protection": name})
	}
	for name, count := range p.FlowWaits {
		out <- newConstMetric("warren_flow_waits_total", "Times that work has waited for earlier work of its kind to finish", counter, float64(count), prometheus.Labels{"limit": name})
	}
	out <- newConstMetric("warren_standby_pause_seconds_total", "Time for which this node has paused the cluster's queues to capture them for a standby (seconds)", counter, p.StandbyPauseSeconds, nil)
	out <- newConstMetric("warren_leaders_balanced_total", "Leadership transfers started because this node led more Raft groups than another", counter, float64(p.LeadersBalanced), nil)
	out <- newConstMetric("warren_queues_rebalanced_total", "Moves of queues started by a rebalance, or because the cluster has grown", counter, float64(p.QueuesRebalanced), nil)
	out <- newConstMetric("warren_cpu_scarcity", "0 while the node has CPU time to spare, and up to 1 as it uses up its processors or waits for them", gauge, p.CPUScarcity, nil)
}

// collectStandby adds the cluster's role, and the lag of a standby. st may be nil.
func collectStandby(out chan<- prometheus.Metric, st *api.Standby) {
	add := func(name, help string, value float64) { out <- newConstMetric(name, help, gauge, value, nil) }
	add("warren_standby_passive", "1 if the cluster refuses clients because it is not the primary", boolToFloat(st.IsPassive()))
	if st == nil {
		return
	}
	add("warren_standby_other_primaries", "Former primaries and standbys of this cluster that serve clients beside it", float64(len(st.OtherPrimaries)))
	for _, c := range st.Standbys {
		out <- newConstMetric("warren_standby_reported_lag_seconds", "Lag of a standby as its primary knows it; grows while the standby is silent", gauge, c.LagSeconds, prometheus.Labels{"standby": c.ID})
	}
	if !st.IsPassive() {
		return
	}
	out <- newConstMetric("warren_standby_role", "1 for the role of a passive cluster", gauge, 1, prometheus.Labels{"role": st.Role})
	if st.Role == api.RoleStandby {
		add("warren_standby_lag_seconds", "Age of a standby's replication point, or else of its first copy", st.LagSeconds)
		add("warren_standby_lag_bytes", "Bytes that a standby still has to copy, or else those of its last round", float64(st.LagBytes))
		add("warren_standby_first_copy_complete", "1 if a standby has a replication point", boolToFloat(st.PointMs != 0))
	}
}

func collectService(out chan<- prometheus.Metric, s api.Service) {
	out <- newConstMetric("warren_node_ready", "1 while this node passes the readiness check", gauge, boolToFloat(s.Ready), nil)
	for _, state := range api.ServiceStates() {
		out <- newConstMetric("warren_node_service", "1 for what the clients of this node experience, by state", gauge, boolToFloat(s.State == state), prometheus.Labels{"state": string(state)})
	}
}

func collectFitness(out chan<- prometheus.Metric, unfit *api.Unfit) {
	for _, reason := range []api.UnfitReason{api.UnfitDiskAlarm, api.UnfitMemoryAlarm, api.UnfitNoCommits, api.UnfitSlowDisk, api.UnfitStalls} {
		value := 0.0
		if unfit != nil && unfit.Reason == reason {
			value = 1
		}
		out <- newConstMetric("warren_node_unfit", "1 while this node leaves the leadership of Raft groups to fitter nodes, by reason", gauge, value, prometheus.Labels{"reason": string(reason)})
	}
}

func collectLeaders(out chan<- prometheus.Metric, reachable map[uint64]bool) {
	for group, ok := range reachable {
		labels := prometheus.Labels{"group": strconv.FormatUint(group, 10)}
		out <- newConstMetric("warren_raft_leader_reachable", "1 if this node can reach a leader of the Raft group. Nodes without a replica report it too", gauge, boolToFloat(ok), labels)
	}
}

// collectDeadLetters adds the dead letters by reason. As in RabbitMQ, the strategy "disabled" counts
// the messages that a queue without a dead-letter exchange has dropped.
func collectDeadLetters(out chan<- prometheus.Metric, s *api.Stats) {
	for name, reason := range map[string]mq.Removal{"rejected": mq.Discarded, "expired": mq.Expired, "maxlen": mq.OverLength, "delivery_limit": mq.OverDelivered} {
		for strategy, counts := range map[string]*mq.Removals{"at_most_once": &s.Letters.AtMostOnce, "at_least_once": &s.Letters.AtLeastOnce, "disabled": s.Removed} {
			if counts != nil {
				out <- newConstMetric("rabbitmq_global_messages_dead_lettered_"+name+"_total", "Messages dead-lettered with the reason "+name, counter,
					float64(counts[reason]), prometheus.Labels{"queue_type": queueType, "dead_letter_strategy": strategy})
			}
		}
	}
}

// collectNode adds nodeMetrics and the message sizes. A metric with the label protocol has a series for AMQP 1.0,
// one for each of s.Parts, and one for all other protocols.
func (c *collector) collectNode(out chan<- prometheus.Metric, s *api.Stats) {
	parts := map[string]*api.Stats{"amqp10": cmp.Or(s.AMQP10, new(api.Stats))}
	maps.Copy(parts, s.Parts)
	c.collectSizes(out, s, parts)
	for i, m := range nodeMetrics {
		value := m.value(s)
		if m.labels["protocol"] != "" {
			for protocol, part := range parts {
				labels := maps.Clone(m.labels)
				labels["protocol"] = protocol
				out <- newConstMetric(m.name, helpText(m), m.kind, m.value(part), labels)
				value -= m.value(part)
			}
		}
		if !m.isMisleadingZero(s) {
			out <- prometheus.MustNewConstMetric(c.nodeDescs[i], m.kind, value)
		}
	}
}

func (c *collector) collectSizes(out chan<- prometheus.Metric, total *api.Stats, parts map[string]*api.Stats) {
	otherCount, otherBytes, others := total.Received, total.ReceivedBytes, map[float64]uint64{}
	for upTo, count := range total.ReceivedSizes {
		others[float64(upTo)] = count
	}
	for protocol, part := range parts {
		sizes := map[float64]uint64{}
		for upTo := range total.ReceivedSizes {
			sizes[float64(upTo)] = part.ReceivedSizes[upTo]
			others[float64(upTo)] -= part.ReceivedSizes[upTo]
		}
		otherCount, otherBytes = otherCount-part.Received, otherBytes-part.ReceivedBytes
		out <- prometheus.MustNewConstHistogram(c.sizesDesc, part.Received, float64(part.ReceivedBytes), sizes, protocol)
	}
	out <- prometheus.MustNewConstHistogram(c.sizesDesc, otherCount, float64(otherBytes), others, "amqp091")
}

func collectWaits(out chan<- prometheus.Metric, waits *mq.WaitTimes) {
	desc := prometheus.NewDesc("warren_message_wait_seconds", objects.WaitHelp, nil, nil)
	out <- prometheus.MustNewConstHistogram(desc, waits.Count(), waits.Seconds(), maps.Collect(waits.Buckets()))
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	f := c.source.OwnFigures()
	s := f.Stats
	out <- prometheus.MustNewConstMetric(c.identityDesc, gauge, 1, s.Node, s.Cluster, s.ClusterID, c.endpoint)
	out <- prometheus.MustNewConstMetric(c.buildDesc, gauge, 1, "Warren", c.version, mq.RabbitMQVersion, runtime.Version(),
		runtime.Version(), mq.RabbitMQVersion, c.version) // dashboards show these as the versions of RabbitMQ's components
	c.collectNode(out, &s)
	for i, m := range processMetrics {
		out <- prometheus.MustNewConstMetric(c.processDescs[i], gauge, m.value(&f))
	}
	collectProcess(out, &f)
	collectBudget(out, f.Budget)
	collectBackstop(out, &f)
	collectSpace(out, f.Disk, f.Blocking, f.Stats.GaveWay)
	collectProtections(out, &f.Protections)
	collectFitness(out, f.Unfit)
	out <- newConstMetric("warren_disk_stall_seconds", "Time for which the oldest write has been waiting for the disk; 0 below a second", gauge, float64(f.DiskStallMs)/1000, nil)
	collectDiskIO(out, f.DiskIO)
	collectService(out, f.Service)
	collectLeaders(out, s.LeaderReachable)
	collectStandby(out, f.Standby)
	collectDeadLetters(out, &s)
	collectWaits(out, &s.Waits)
	if c.endpoint == aggregatedEndpoint {
		objects.EachChannelSum(c.source.OwnChannels, func(name, help string, sum float64) { out <- newConstMetric(name, help, gauge, sum, nil) })
	}
	for _, o := range f.MemoryOwners() {
		out <- prometheus.MustNewConstMetric(c.memoryDesc, gauge, float64(o.Bytes), o.Name)
	}
	if s.Removed != nil {
		for reason, n := range s.Removed {
			out <- prometheus.MustNewConstMetric(c.removedDesc, counter, float64(n), mq.Removal(reason).String())
		}
	}
	for labels, expiry := range certificateExpiries(f.Listeners) {
		out <- prometheus.MustNewConstMetric(c.certExpiryDesc, gauge, float64(expiry), labels[:]...)
	}
	for i := range s.Groups {
		g := &s.Groups[i]
		for j, m := range groupMetrics {
			out <- prometheus.MustNewConstMetric(c.groupDescs[j], gauge, m.value(g), strconv.FormatUint(g.Group, 10))
		}
	}
}
