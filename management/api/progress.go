package api

// Progress is what a node has observed over time about its replicas and about the queues that it leads.
type Progress struct {
	Replicas      []ReplicaProgress `json:"replicas,omitempty"`
	Stalls        []Stall           `json:"stalls,omitempty"` // the longest first
	StallsOmitted int               `json:"stalls_omitted,omitempty"`
	LogWriteMs    int64             `json:"log_write_ms,omitempty"` // the typical time of a recent write to the Raft log
}

// ReplicaProgress describes one node's replica of a Raft group.
type ReplicaProgress struct {
	Group  uint64   `json:"group"`
	Voters []string `json:"voters,omitempty"` // node IDs, in the configuration that the replica has applied
	// EarlierCommit is the replica's commit index of a few seconds ago. Every replica that keeps up has that
	// entry, however busy the group is.
	EarlierCommit uint64 `json:"earlier_commit,omitempty"`
	// UncommittedMs is how long the replica has led the group with entries to commit, and has committed none.
	UncommittedMs int64 `json:"uncommitted_ms,omitempty"`
	// ChangingMs is how long the same voters have differed from the group's desired replicas.
	ChangingMs int64 `json:"changing_ms,omitempty"`
	// Saturated is set if the replica leads, and the group's work that can use only one CPU ran for half of the last
	// minute while half of the node's CPUs were idle.
	Saturated bool `json:"saturated,omitempty"`
}

// StallKind identifies what a Stall waits for.
type StallKind string

// The kinds of stalls.
const (
	StallHeld        StallKind = "held"         // consumers hold messages, and settle none
	StallDeadLetters StallKind = "dead_letters" // dead letters wait for their destination
	StallDelayed     StallKind = "delayed"      // due messages of a delayed exchange wait for their destination
	StallCommitted   StallKind = "committed"    // the messages of atomic transactions wait for their destination
	StallMQTT        StallKind = "mqtt"         // wills or QoS 2 messages of MQTT wait for their destination
	StallMoved       StallKind = "moved"        // messages that an operator moves wait for their destination
	StallRelocation  StallKind = "relocation"   // the queue's move to another group has not ended
	StallKeyHeld     StallKind = "key_held"     // messages wait for an earlier one with their key, which does not leave
	StallLookAhead   StallKind = "look_ahead"   // messages that wait for their key fill the queue's look-ahead
	StallImbalance   StallKind = "imbalance"    // one consumer works through a backlog of its own, while others wait
	StallTimedOut    StallKind = "timed_out"    // consumers have settled nothing since a delivery timed out
	StallDue         StallKind = "due"          // scheduled messages are due, and wait for room in their queue
	StallAwaitingETA StallKind = "scheduled"    // consumers keep tasks until they are due, which is no fault
)

// Stall is work of one queue that makes no progress. The queue may have been deleted.
type Stall struct {
	Kind      StallKind `json:"kind"`
	VHost     string    `json:"vhost"`
	Name      string    `json:"name"` // of the queue or, with StallDelayed, of the exchange
	Messages  int       `json:"messages,omitempty"`
	Consumers int       `json:"consumers,omitempty"`
	ForMs     int64     `json:"for_ms"`
	Key       string    `json:"key,omitempty"`      // with StallKeyHeld and StallLookAhead: the key, quoted and escaped
	Position  uint64    `json:"position,omitempty"` // of the oldest message with Key
	Holder    HolderID  `json:"holder,omitzero"`    // the client that causes a StallHeld, StallKeyHeld or StallImbalance
}

// MessageSample counts some messages of a queue, from all parts of it.
type MessageSample struct {
	Messages    int
	DeadLetters int // the messages that the broker dead-lettered into the queue
	Expired     int // the dead letters whose TTL had expired
}
