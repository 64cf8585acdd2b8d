package api

import (
	"fmt"

	"warren/mq"
)

// ControlPath is the route for the commands of `warren ctl`.
const ControlPath = "/api/warren/control"

// Exit codes (sysexits.h), as used by rabbitmqctl.
const (
	ExitUsage       = 64
	ExitData        = 65
	ExitNoUser      = 67
	ExitUnavailable = 69
	ExitSoftware    = 70
)

// InMaintenance is the readiness error of a node in maintenance mode.
const InMaintenance = "the node is in maintenance, until \"warren ctl revive\""

// AppStopped is the readiness error of a node after stop_app.
const AppStopped = "the node refuses clients since stop_app, until \"warren ctl start_app\" or its restart"

// NewOptionSuffix follows the Verb of a request with an option that the last release lacks. That release shows it in its
// refusal of the unknown command.
const NewOptionSuffix = " (with an option that needs a newer node)"

// Request is a rabbitmqctl command with its arguments.
type Request struct {
	Verb    string            `json:"verb"`
	Args    []string          `json:"args,omitempty"`
	VHost   string            `json:"vhost,omitempty"`
	Options map[string]string `json:"options,omitempty"`
	// Seconds is the timeout of an import. 0 selects the default command timeout.
	Seconds int `json:"seconds,omitempty"`
	// Milliseconds is the time that the client has left, if that is less than a second.
	Milliseconds int `json:"milliseconds,omitempty"`
}

// Row is one row of a command's tabular output. It maps column names to values.
type Row map[string]any

// Reply is the result of a command.
type Reply struct {
	// Plugins is set by list_plugins, for rabbitmq-plugins.
	Plugins *Plugins `json:"plugins,omitempty"`
	Message string   `json:"message,omitempty"`
	Rows    []Row    `json:"rows,omitempty"`
	// Tail is the result of one poll of the command tail.
	Tail *Tailed `json:"tail,omitempty"`
	// Undo and Replay are the results of those commands.
	Undo   *Undo   `json:"undo,omitempty"`
	Replay *Replay `json:"replay,omitempty"`
	// QueueChange is the result of change_queue. With --finish, Ended has the declarations that it refuses from now on.
	QueueChange *QueueChange        `json:"queue_change,omitempty"`
	Ended       []FormerDeclaration `json:"ended,omitempty"`
	// Finished is the result of change_queue --finish --all.
	Finished []FinishedQueue `json:"finished,omitempty"`
	// Trash has the IDs of the entries of the trash that the command may have made.
	Trash []string `json:"trash,omitempty"`
	// Stale is true if the node could not confirm its metadata with the metadata leader.
	Stale bool `json:"stale,omitempty"`
	// Warning explains what the rows lack.
	Warning string `json:"warning,omitempty"`
	// Next is the option "before" with which find_message returns older rows, if there are any.
	Next string `json:"next,omitempty"`
}

// Restart is the result of a step of reset or join_cluster.
type Restart struct {
	Node             string // the ID of the node if it has begun to restart; "" if the command is finished
	Message, Warning string
}

// Error is a failed command's reason and exit code.
type Error struct {
	Exit   int    `json:"exit"`
	Reason string `json:"reason"`
}

func (e *Error) Error() string { return e.Reason }

// ControlFileName is the file in a node's data directory that local commands use to find the node, and to
// prove that they can read that directory.
const ControlFileName = "control.json"

// ControlFile is the content of the control file.
type ControlFile struct {
	Node   string `json:"node"`   // node name
	URL    string `json:"url"`    // base URL of the HTTP API
	Secret string `json:"secret"` // for Authorization: Bearer; regenerated at each start
	// Alias is as in NodeNames.
	Alias string `json:"alias,omitempty"`
	// Level is the highest feature level that the node supports. It is 0 up to release 994c2204.
	Level int `json:"supported_feature_level,omitempty"`
}

// RabbitMQVersion re-exports mq.RabbitMQVersion for the CLI.
const RabbitMQVersion = mq.RabbitMQVersion

// Refused returns an Error with an exit code and a formatted reason.
func Refused(exit int, format string, args ...any) *Error {
	return &Error{Exit: exit, Reason: fmt.Sprintf(format, args...)}
}
