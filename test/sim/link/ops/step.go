// Package ops defines the steps of the link workload, and generates them. A link is a shovel,
// a federation link or a migration between two clusters, which are called side 0 and side 1.
package ops

// Op is the action of a step.
type Op string

// Actions of clients.
const (
	Publish      Op = "publish" // publishes Count messages on a new connection, GapMs apart
	Consume      Op = "consume" // consumes from Queue on a new connection for LastsMs
	Bind         Op = "bind"    // binds the queue Out to the federated exchange with Key
	Unbind       Op = "unbind"
	DeclareQueue Op = "declare_queue"
	DeleteQueue  Op = "delete_queue"
)

// Actions of operators.
const (
	SetLink     Op = "set_link" // creates the link, or changes its Prefetch
	RestartLink Op = "restart_link"
	DeleteLink  Op = "delete_link" // deletes the link, or tries to finish the migration
	MoveQueue   Op = "move_queue"  // moves Queue to another Raft group
	Switch      Op = "switch"      // moves a migration's consumers to the side Program.To
	Back        Op = "back"        // moves a migration's consumers back to the side Program.From

	OpenDestination Op = "open_destination" // see Program.LateDestination
)

// Step is one action.
type Step struct {
	Op      Op
	Program int `json:",omitempty"`
	// Side and Node select the node that a client or an operator uses. Node is an index into the members.
	Side int `json:",omitempty"`
	Node int `json:",omitempty"`
	// PauseMs is the delay before the step. The next step waits for this one unless it is Async.
	PauseMs int  `json:",omitempty"`
	Async   bool `json:",omitempty"`

	Queue    string `json:",omitempty"`
	Key      string `json:",omitempty"`
	Count    int    `json:",omitempty"`
	GapMs    int    `json:",omitempty"`
	Bytes    int    `json:",omitempty"`
	Priority int    `json:",omitempty"`
	Prefetch int    `json:",omitempty"`
	LastsMs  int    `json:",omitempty"`
	// IfEmpty makes a DeleteQueue conditional.
	IfEmpty bool `json:",omitempty"`
}

// Timing implements schedule.Step.
func (s *Step) Timing() (pauseMs *int, async *bool) { return &s.PauseMs, &s.Async }
