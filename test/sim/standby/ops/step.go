// Package ops defines the steps of the standby workload, and generates them. Side 0 begins as the primary, and
// side 1 becomes its standby.
package ops

// The queues. Each is named for its feature. Rejected, expired and dropped messages go to Dead.
const (
	Plain     = "plain"
	Priority  = "priority"
	Keyed     = "keyed"
	Atomic    = "atomic"
	Expiring  = "expiring" // it never has a consumer
	Limited   = "limited"  // it drops its oldest messages, and has a consumer only at the end
	Delayed   = "delayed"  // it receives its messages from a delayed exchange
	Recreated = "recreated"
	Stream    = "stream"
	Session   = "session" // a persistent MQTT session, with MQTT publishers

	Dead = "dead"
	// Output and SecondOutput receive what workers publish, and have consumers only at the end.
	Output       = "output"
	SecondOutput = "second-output"
)

// SegmentBytes is the size at which Stream begins a new segment.
const SegmentBytes = 1024

// Program is the fixed part of the workload. A schedule has at most one, because a role belongs to a whole cluster.
type Program struct {
	// Queues lists the queues that exist besides Dead, Output and SecondOutput.
	Queues []string
	// FullAt is the length limit of Dead and SecondOutput. Dead letters and atomic commits wait beyond it.
	FullAt int `json:",omitempty"`
	// RetainedBytes is the size limit of Stream.
	RetainedBytes int `json:",omitempty"`
	// LatencyMs is the mean one-way delay between the clusters.
	LatencyMs int `json:",omitempty"`
	// LastChange is a Promote or Handover that follows the healing, so that the standby's last copy is read too.
	// Without it, a run that ends with a superseded primary rescues that cluster's messages.
	LastChange Op `json:",omitempty"`
}

// Op is the action of a step.
type Op string

// Actions of clients. Each opens a connection to Side, or else to the other side.
const (
	Publish  Op = "publish"  // publishes Count messages with confirms, GapMs apart
	Consume  Op = "consume"  // settles up to Count messages, GapMs apart, and disconnects after LastsMs
	Recreate Op = "recreate" // deletes the queue Recreated, and declares it again after GapMs

	Retain      Op = "retain"    // sets the retained messages of Count topics that begin with Key, or deletes them if Bytes is 0
	Subscribe   Op = "subscribe" // subscribes the persistent MQTT session that Key names
	Unsubscribe Op = "unsubscribe"
)

// Actions of the operator. Promote and Handover begin with Follow if there is no standby.
const (
	MoveQueue Op = "move_queue" // moves Queue to another Raft group after DueMs
	// ChangeQueue gives Queue the x-max-priority Count, which keeps the order of the generated messages.
	ChangeQueue Op = "change_queue"
	Follow      Op = "follow"  // makes the other side the primary's standby, discarding its data
	Promote     Op = "promote" // uses force if needed. With GapMs, it interrupts a handover of that age
	Handover    Op = "handover"
	// Salvage follows, and promotes after GapMs, without waiting for the first copy. The clusters are separated for
	// LastsMs before that.
	Salvage Op = "salvage"
	// Revert promotes a superseded primary again.
	Revert Op = "revert"
	// Rehearse promotes the standby as a test.
	Rehearse Op = "rehearse"
	// Unpair ends the pairing on Side, and follows again after GapMs.
	Unpair Op = "unpair"
	// DiskAlarm gives the standby a disk alarm, and shrinks the primary after GapMs, so that the standby prunes its groups.
	DiskAlarm Op = "disk_alarm"
	// Snapshot copies the disks of Side, GapMs apart. It begins with Node, after DueMs.
	Snapshot Op = "snapshot"
	// Restore starts the first Count nodes of the latest snapshot of Side from their copies, or all if Count is 0.
	// A restored primary serves for LastsMs before its standby can reach it.
	Restore Op = "restore"
)

// Settlement is what a consumer does with each message.
type Settlement string

// The settlements. All but Work and Read are made in a transaction, so that their outcome is known.
const (
	Ack      Settlement = "ack"
	Reject   Settlement = "reject"
	Requeue  Settlement = "requeue"
	Work     Settlement = "work"     // publishes to Output, awaits the confirm, and acknowledges
	Transact Settlement = "transact" // publishes to both outputs and acknowledges, in an atomic transaction
	Read     Settlement = "read"     // acknowledges without a confirmation
)

// Step is one action.
type Step struct {
	Op Op
	// Side is the cluster that a client tries first. Node is an index into the members.
	Side int `json:",omitempty"`
	Node int `json:",omitempty"`
	// PauseMs is the delay before the step. The next step waits for this one unless it is Async.
	PauseMs int  `json:",omitempty"`
	Async   bool `json:",omitempty"`

	Queue    string `json:",omitempty"`
	Count    int    `json:",omitempty"`
	GapMs    int    `json:",omitempty"`
	Bytes    int    `json:",omitempty"`
	Key      string `json:",omitempty"`
	Priority int    `json:",omitempty"`
	// DueMs is the delay of a message for Delayed, or the TTL of one for Expiring.
	DueMs      int        `json:",omitempty"`
	Settlement Settlement `json:",omitempty"`
	Prefetch   int        `json:",omitempty"`
	LastsMs    int        `json:",omitempty"`

	// Resumes makes a reader of Stream continue after an offset that it has received from any cluster.
	Resumes bool `json:",omitempty"`
	// Transient publishes to a transient queue GapMs after the start of a Handover, whose first attempt has no consent.
	Transient bool `json:",omitempty"`
	// Defined makes Salvage wait for the definitions.
	Defined bool `json:",omitempty"`
	// Running keeps the other nodes running during a Restore.
	Running bool `json:",omitempty"`
	// LateMs delays the start of the node with the latest disk after a Restore.
	LateMs int `json:",omitempty"`
	// InHandover restores a standby at the moment when its primary has handed over to it.
	InHandover bool `json:",omitempty"`
	// Promotes is set if the operator promotes a restored standby at once, and a diverged one instead of discarding it.
	Promotes bool `json:",omitempty"`
}

// Timing implements schedule.Step.
func (s *Step) Timing() (pauseMs *int, async *bool) { return &s.PauseMs, &s.Async }
