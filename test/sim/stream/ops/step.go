// Package ops defines the steps of the stream workload, and generates them.
package ops

// Program is one stream in its own vhost.
type Program struct {
	SegmentBytes int       `json:",omitempty"`
	FilterBytes  int       `json:",omitempty"`
	Retention    Retention `json:",omitzero"` // set by the stream's arguments
	// Witness adds a reader that follows the stream from its start, and resumes after each failure.
	Witness bool `json:",omitempty"`
	// Trimmed sets a retention policy at the end of the program, after which only one segment must remain.
	Trimmed bool `json:",omitempty"`
	// Partition is the stream's index in a super stream. With 0, there is no super stream.
	Partition int `json:",omitempty"`
}

// Retention limits a stream. A field that is 0 sets no limit.
type Retention struct {
	Bytes   int `json:",omitempty"`
	Seconds int `json:",omitempty"`
}

// Op is the action of a step.
type Op string

// The actions. Each uses a new connection.
const (
	Publish     Op = "publish"      // publishes Count messages in batches of Batch, GapMs apart
	Read        Op = "read"         // reads for LastsMs, or until the end of the run if LastsMs is 0
	StoreOffset Op = "store_offset" // stores an offset under Name, and queries it
	QueryOffset Op = "query_offset"
	ResetOffset Op = "reset_offset" // if Start is Tracked, it runs in order with the readers called Name
	SetPolicy   Op = "set_policy"
	ClearPolicy Op = "clear_policy"
	Redeclare   Op = "redeclare" // deletes the stream, and declares it again
	Undelete    Op = "undelete"  // deletes the stream, and undoes that
	// Rejoin publishes Count messages to a side stream, deletes that, and undoes the deletion into the program's stream.
	Rejoin    Op = "rejoin"
	StoreMany Op = "store_many" // stores offsets under Count new names
	Backup    Op = "backup"     // the latest backup is restored at the end of the run
)

// Route is the path by which a message enters the stream.
type Route string

// The routes. All but Native and STOMP use AMQP 0-9-1.
const (
	Native     Route = "native" // the stream protocol
	Direct     Route = "direct"
	Fanout     Route = "fanout"      // through an exchange that also reaches a queue
	DeadLetter Route = "dead-letter" // through a queue in which the message expires at once
	STOMP      Route = "stomp"       // only for readers
)

// STOMPTagPrefix turns the ID of a STOMP subscription into its consumer tag.
const STOMPTagPrefix = "T_"

// Start is where a reader begins.
type Start string

// The start positions.
const (
	First  Start = "first"
	Last   Start = "last"
	Next   Start = "next"
	Offset Start = "offset" // at Step.Offset
	Time   Start = "time"   // Step.AgoMs before the step
	// Tracked makes the broker store the offset of the AMQP consumer named Step.Name. The consumer
	// responds to every delivery except delivery number Step.Count.
	Tracked Start = "tracked"
	// Active joins the single active consumers called Name, which resume at their stored offset.
	Active Start = "active"
)

// Step is one action.
type Step struct {
	Op      Op
	Program int `json:",omitempty"`
	// Node is an index into the members.
	Node int `json:",omitempty"`
	// PauseMs is the delay before the step. The next step waits for this one unless it is Async.
	PauseMs int  `json:",omitempty"`
	Async   bool `json:",omitempty"`
	// RestoredPercent defers the step until the final restore has sent that percentage of its pieces, rounded
	// down. PauseMs then applies after the step has begun. A step that publishes aborts the restore.
	RestoredPercent int `json:",omitempty"`

	// Route is also the protocol of a reader: Native, Direct or STOMP.
	Route Route `json:",omitempty"`
	// Name names a publisher, a consumer or an offset. A named publisher resends after a failure.
	Name  string `json:",omitempty"`
	Count int    `json:",omitempty"`
	Batch int    `json:",omitempty"`
	GapMs int    `json:",omitempty"`
	Bytes int    `json:",omitempty"`
	// Ahead is the number of entries that may stay unconfirmed during a gap.
	Ahead int `json:",omitempty"`
	// Transaction commits each batch, except that it rolls back every third.
	Transaction bool `json:",omitempty"`
	// SubBatch is the number of messages in one entry, and Gzip compresses them.
	SubBatch int  `json:",omitempty"`
	Gzip     bool `json:",omitempty"`
	// Filter is the filter value of messages or of a reader. Unfiltered also selects messages without one.
	Filter     string `json:",omitempty"`
	Unfiltered bool   `json:",omitempty"`

	Start   Start `json:",omitempty"`
	Offset  int   `json:",omitempty"`
	AgoMs   int   `json:",omitempty"`
	Credit  int   `json:",omitempty"`
	LastsMs int   `json:",omitempty"`
	// OrNext starts a Tracked reader without a stored offset at Next instead of First.
	OrNext bool `json:",omitempty"`
	// Super makes an Active reader specify the super stream when it subscribes.
	Super bool `json:",omitempty"`
	// Responses are those of an AMQP reader to its first deliveries of messages, repeated cyclically. Each byte is
	// a Response. Without any, and for a redelivery, the response is Ack.
	Responses string `json:",omitempty"`
	// HoldsRedeliveries makes an AMQP reader leave its redeliveries unsettled instead.
	HoldsRedeliveries bool `json:",omitempty"`

	Retention Retention `json:",omitzero"`
	Trim      Trim      `json:",omitempty"`
}

// Timing implements schedule.Step. A step that is deferred to the restore takes no time in the step loop.
func (s *Step) Timing() (pauseMs *int, async *bool) {
	if s.RestoredPercent > 0 {
		return new(int), new(bool)
	}
	return &s.PauseMs, &s.Async
}
