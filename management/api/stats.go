package api

import (
	"time"

	"warren/mq"
)

// Stats are the figures of one node. Totals count from the node's start.
type Stats struct {
	Node      string // the node's name
	NodeID    string
	Cluster   string // the cluster's name
	ClusterID string
	Started   time.Time

	Connections, Channels, Consumers     uint64 // open now, of clients of this node
	ConnectionsOpened, ConnectionsClosed uint64
	ChannelsOpened, ChannelsClosed       uint64

	// Queues, QueueMessagesReady and QueueMessagesUnacked are of the queues that
	// this node leads or owns, so that the sum over all nodes counts each once.
	Queues, QueueMessagesReady, QueueMessagesUnacked uint64
	// QueueBytes are those of the bodies of these messages. Persistent ones outlive the node.
	QueueBytes, PersistentMessages, PersistentBytes uint64
	QueueUnackedBytes                               uint64 // of QueueBytes
	QueuesDeclared, QueuesCreated, QueuesDeleted    uint64
	// QueuesWithoutLeader are the replicated queues of the cluster for which this node can reach no leader.
	QueuesWithoutLeader uint64

	Publishers         uint64 // open channels that have published
	Received           uint64 // published by clients of this node
	ReceivedConfirm    uint64 // of these, on a channel in confirm mode
	Confirmed          uint64 // confirms sent
	Routed             uint64 // copies handed to queues
	UnroutableDropped  uint64
	UnroutableReturned uint64
	DeliveredAutoAck   uint64 // by basic.deliver
	DeliveredManualAck uint64 // by basic.deliver
	GotAutoAck         uint64 // by basic.get
	GotManualAck       uint64 // by basic.get
	GetEmpty           uint64 // basic.get of an empty queue
	Redelivered        uint64 // of all deliveries
	Acknowledged       uint64
	Refused            uint64 // by queues that were full; once for each
	Deduplicated       uint64 // that queues had taken before; once for each
	Recalled           uint64 // deliveries that consumers held for too long
	RepliesDropped     uint64 // direct replies that nobody took
	UnconfirmedDropped uint64 // publishes without a confirm that a failure dropped
	EventsDropped      uint64 // of the event exchange
	LettersDropped     uint64 // dead letters that no queue took

	// Removed counts the messages that left queues while this node led them. It is nil below
	// feature level 9, where the logs do not record reasons.
	Removed *mq.Removals `json:"-"`
	// Letters are the messages that these queues sent to a dead-letter exchange, and LettersTaken
	// those that have arrived in a queue.
	Letters      mq.DeadLetters `json:"-"`
	LettersTaken uint64

	BytesReceived, BytesSent uint64 // on the sockets of AMQP clients
	PeersUnreachable         uint64 // members that this node has no connection to

	// ReceivedSizes says how many of Received had a body of at most so many bytes, by size,
	// and ReceivedBytes how large all of them were together.
	ReceivedSizes map[uint64]uint64
	ReceivedBytes uint64

	// LogWrites are those to the log of queues, each with an fsync, which took LogWriteTime.
	LogWrites    uint64
	LogWriteTime time.Duration

	// BodyMemory is what messages of durable queues take in memory, and
	// BodyMemoryLimit from where on they are paged out.
	BodyMemory, BodyMemoryLimit uint64
	PagedOutBytes, PagedInBytes uint64

	// Files of snapshots: what this node got from others because it lagged
	// behind, what it had of them already, and what it gave to others.
	SnapshotPulledBytes, SnapshotSkippedBytes, SnapshotServedBytes uint64
	// SnapshotsRefused came from others and made no sense, or had no room.
	SnapshotsRefused uint64
	Rebuilds         uint64 // of damaged replicas, begun since the start
	// DamagedConnections are those between nodes that ended because a checksum of
	// what they carried was wrong.
	DamagedConnections uint64
	// StateMismatches is how often a replica here and one of another node had
	// applied the same entries and differed.
	StateMismatches uint64
	// PeerDetours are connections to other nodes that go by way of a third one,
	// and PeerCarried those of other nodes that go by way of this one, now.
	PeerDetours, PeerCarried uint64

	Groups []GroupStats // the Raft groups that have a replica here
	// Outboxes are the groups from which this node awaits results.
	Outboxes []OutboxStats `json:",omitempty"`
}

// OutboxStats describes the publishes and acknowledgements that a node has for one group, and that are not committed yet.
type OutboxStats struct {
	Group  uint64
	Bytes  uint64
	Oldest time.Duration // the age of the oldest
}

// GroupStats are the figures of one node's replica of a Raft group.
type GroupStats struct {
	Group         uint64 // 0 is the metadata group
	Leader        bool   // this node leads it
	Term          uint64
	CommitIndex   uint64
	AppliedIndex  uint64
	LastIndex     uint64
	SnapshotIndex uint64
	Damaged       bool          // it has lost something, and does not lead
	Rebuilding    bool          // its peers bring it up
	CommitLatency time.Duration // of the newest entry that this node proposed
	ComparedIndex uint64        // up to which the replica here was compared with others
}
