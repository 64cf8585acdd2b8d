// Package ops defines and generates the steps of the undo workload: mistakes that remove messages, and the commands
// that bring them back or erase them.
package ops

// Op is the kind of a step.
type Op string

// The steps of clients.
const (
	Declare Op = "declare" // whatever is missing of the vhost
	Publish Op = "publish"
	Consume Op = "consume"
)

// The steps that remove messages. Each can be Permanent.
const (
	Purge          Op = "purge"
	DeleteMessages Op = "delete_messages"
	DeleteQueue    Op = "delete_queue"
	DeleteExchange Op = "delete_exchange" // Delayed, with the messages that wait in it
	DeleteVHost    Op = "delete_vhost"
	Limit          Op = "limit" // a policy allows Count messages for LastsMs
	Take           Op = "take"  // a get over HTTP that removes Count messages
	TTL            Op = "ttl"   // a policy gives messages TTLMs for LastsMs; never permanent
)

// The other steps of operators.
const (
	Undo         Op = "undo"
	Replay       Op = "replay"
	Erase        Op = "erase" // one entry
	EmptyTrash   Op = "empty_trash"
	Retain       Op = "retain" // the whole cluster has RetentionMs for LastsMs
	MoveQueue    Op = "move_queue"
	MoveMessages Op = "move_messages"
)

// The queues of a program, and its delayed exchange.
const (
	First      = "q0"
	Second     = "q1"
	Narrow     = "narrow" // refuses messages beyond a few, so an undo or a replay into it lasts
	Expiring   = "expiring"
	AutoDelete = "auto-delete"
	Dead       = "dead" // takes the dead letters of First and Second
	Late       = "late" // takes the messages of Delayed
	Delayed    = "delayed"
)

// Keeping says how First and Second keep their acknowledged messages.
type Keeping string

// The values of Keeping. The empty one keeps nothing.
const (
	ByArgument Keeping = "argument"
	ByPolicy   Keeping = "policy"
)

// Program is a vhost.
type Program struct {
	Queues     []string // in the order of their declaration
	Priorities bool     `json:",omitempty"`
	// ByKey orders First and Second by a key, which takes the place of the priority.
	ByKey       bool `json:",omitempty"`
	DeadLetters bool `json:",omitempty"`
	// IsDeadFull lets Dead refuse all but one message.
	IsDeadFull bool `json:",omitempty"`
	// HasDeliveryLimit makes First and Second give up the messages that a consumer leaves behind.
	HasDeliveryLimit bool    `json:",omitempty"`
	Keeping          Keeping `json:",omitempty"`
	KeepMs           int     `json:",omitempty"`
}

// Settlement is what a consumer does with its messages.
type Settlement string

// The values of Settlement. The empty one holds the messages until the consumer leaves.
const (
	Ack    Settlement = "ack"
	Reject Settlement = "reject"
)

// Step is one action in a program.
type Step struct {
	Op      Op
	Program int  `json:",omitempty"`
	Node    int  `json:",omitempty"` // an index into the members
	PauseMs int  `json:",omitempty"`
	Async   bool `json:",omitempty"`

	Queue   string `json:",omitempty"`
	ToQueue string `json:",omitempty"`
	Count   int    `json:",omitempty"` // of the messages to publish, to settle or to allow
	LastsMs int    `json:",omitempty"`

	Bytes   int `json:",omitempty"`
	GapMs   int `json:",omitempty"`
	DelayMs int `json:",omitempty"`

	Prefetch   int        `json:",omitempty"`
	Settlement Settlement `json:",omitempty"`

	Permanent bool `json:",omitempty"`
	ByClient  bool `json:",omitempty"` // over AMQP
	IfEmpty   bool `json:",omitempty"`
	IfUnused  bool `json:",omitempty"`

	// Entry is an index into the trash, newest first, modulo its length.
	Entry int `json:",omitempty"`
	// Again selects the entry of the previous undo or erasure instead, whatever has become of it.
	Again bool `json:",omitempty"`
	Force bool `json:",omitempty"`

	// The period of a replay, as times before the step.
	SinceMs int `json:",omitempty"`
	UntilMs int `json:",omitempty"`

	RetentionMs int `json:",omitempty"`
}

// Timing implements schedule.Step.
func (s *Step) Timing() (pauseMs *int, async *bool) { return &s.PauseMs, &s.Async }

// IsWorkQueue reports whether a queue has the program's priorities, dead letters and keeping.
func IsWorkQueue(queue string) bool { return queue == First || queue == Second }

// ExpiresMs is the x-expires of the queue Expiring.
const ExpiresMs = 1200

// TTLMs is the message TTL of the step TTL.
const TTLMs = 900
