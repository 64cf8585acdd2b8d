package api

import (
	"time"

	"warren/mq"
)

// Stats are the statistics of one node. Totals count from the node's start.
type Stats struct {
	Node      string // the node's name
	NodeID    string
	Cluster   string // the cluster's name
	ClusterID string
	Started   time.Time

	Connections, Channels, Consumers     uint64 // currently open on this node
	ConnectionsOpened, ConnectionsClosed uint64
	ChannelsOpened, ChannelsClosed       uint64

	// Queues, QueueMessagesReady and QueueMessagesUnacked cover only the queues that this node leads or owns,
	// so that a sum over all nodes counts each queue once.
	Queues, QueueMessagesReady, QueueMessagesUnacked uint64
	// QueueBytes is the body size of these messages. Persistent messages survive a node restart.
	QueueBytes, PersistentMessages, PersistentBytes uint64
	QueueUnackedBytes                               uint64 // the unacknowledged part of QueueBytes
	QueuesDeclared, QueuesCreated, QueuesDeleted    uint64
	// QueuesWithoutLeader are the replicated queues of the cluster for which this node can reach no leader.
	QueuesWithoutLeader uint64

	// GaveWay counts the kept messages that this node has had erased, because a disk was getting short.
	GaveWay uint64

	Publishers         uint64 // open channels that have published
	Received           uint64 // messages published by clients of this node
	ReceivedConfirm    uint64 // the part of Received that was published in confirm mode
	Confirmed          uint64 // confirms sent
	Routed             uint64 // message copies routed to queues
	UnroutableDropped  uint64
	UnroutableReturned uint64
	DeliveredAutoAck   uint64 // by basic.deliver
	DeliveredManualAck uint64 // by basic.deliver
	GotAutoAck         uint64 // messages fetched by basic.get with automatic acknowledgement
	GotManualAck       uint64 // messages fetched by basic.get with manual acknowledgement
	GetEmpty           uint64 // basic.get requests that found the queue empty
	Redelivered        uint64 // deliveries of any kind that were redeliveries
	Acknowledged       uint64
	Refused            uint64 // rejected by a full queue; counted per queue
	Deduplicated       uint64 // dropped as duplicates; counted per queue
	Revoked            uint64 `json:"Recalled"` // deliveries requeued after the consumer timeout
	RepliesDropped     uint64 // direct replies without a receiver
	UnconfirmedDropped uint64 // messages published without confirms that were dropped after a failure
	EventsDropped      uint64 // events dropped by the event exchange
	LettersDropped     uint64 // dead letters that no queue accepted

	// Removed counts the messages that left queues while this node led them.
	Removed *mq.Removals `json:"-"`
	// Letters counts the messages that queues led by this node sent to a dead-letter exchange. LettersTaken
	// counts the dead letters that a destination queue accepted.
	Letters      mq.DeadLetters `json:"-"`
	LettersTaken uint64

	Waits mq.WaitTimes `json:"-"`

	BytesReceived, BytesSent uint64 // on the sockets of AMQP clients
	PeersUnreachable         uint64 // members that this node has no connection to

	// ReceivedSizes is a cumulative histogram of the body sizes of Received, by upper bound. ReceivedBytes is
	// their sum.
	ReceivedSizes map[uint64]uint64
	ReceivedBytes uint64

	// AMQP10 is the part of the counts of channels and messages that is due to clients of AMQP 1.0. It may be nil.
	AMQP10 *Stats `json:"-"`
	// Parts has the corresponding parts of further protocols, by their labels in metrics.
	Parts map[string]*Stats `json:"-"`
	MQTT  MQTTStats         `json:"-"`

	// LogWrites counts the writes to the queues' log, each with an fsync. LogWriteTime is their total
	// duration.
	LogWrites    uint64
	LogWriteTime time.Duration

	// BodyMemory is the memory used by messages in durable queues. Above BodyMemoryLimit they are paged out.
	BodyMemory, BodyMemoryLimit uint64
	PagedOutBytes, PagedInBytes uint64
	// TransientDiskBytes is the size of the files of transient queues, and TransientLost the number of messages that
	// could not be read from them.
	TransientDiskBytes, TransientLost uint64

	// Misrouted counts the unroutable messages that the timeline counts as an incident.
	Misrouted uint64

	// Snapshot data that this node downloaded to catch up, skipped because it already had it, and sent to
	// other nodes.
	SnapshotPulledBytes, SnapshotSkippedBytes, SnapshotServedBytes uint64
	// SnapshotsRefused counts received snapshots that were invalid or did not fit on the disk.
	SnapshotsRefused uint64
	Rebuilds         uint64 // rebuilds of damaged replicas that were started
	// DamagedConnections counts the connections between nodes that were closed after a checksum mismatch.
	DamagedConnections uint64
	// StateMismatches counts the checks in which a local and a remote replica differed after applying the
	// same entries.
	StateMismatches uint64
	// PeerDetours is the number of this node's peer connections that a third node relays. PeerCarried is the
	// number of connections that this node relays for other nodes.
	PeerDetours, PeerCarried uint64
	// ClockOffset is how far the node's clock is ahead of the cluster's time, or 0 if they agree. ClockSpread is 0 unless no
	// majority of the clocks agrees. It is then the distance between them, and ClockOffset is measured from the earliest.
	ClockOffset, ClockSpread time.Duration

	Groups []GroupStats // the Raft groups that have a replica here
	// LeaderReachable says for each Raft group of the cluster whether this node can reach a leader.
	LeaderReachable map[uint64]bool `json:"-"`
	// Outboxes has an entry for each group from which this node awaits results.
	Outboxes []OutboxStats `json:",omitempty"`
}

// OutboxStats describes the publishes and acknowledgements that a node has buffered for one Raft group until
// they are committed.
type OutboxStats struct {
	Group  uint64
	Bytes  uint64
	Oldest time.Duration // the age of the oldest uncommitted item
}

// GroupStats are the statistics of one node's replica of a Raft group.
type GroupStats struct {
	Group         uint64 // 0 is the metadata group
	Leader        bool   // this node leads it
	Term          uint64
	CommitIndex   uint64
	AppliedIndex  uint64
	LastIndex     uint64
	SnapshotIndex uint64
	Damaged       bool          // the replica has lost data, and cannot lead
	Rebuilding    bool          // the replica is being rebuilt from its peers
	CommitLatency time.Duration // commit latency of the newest entry that this node proposed
	ComparedIndex uint64        // latest index at which the replica was compared with others

	Voters          int // in the configuration that the replica has applied
	VotersReachable int // those that this node is connected to, including itself
}
