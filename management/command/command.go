package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"warren/internal/safetext"
	"warren/internal/typed"
	"warren/management/api"
)

// Command defines one command: its syntax, its action on the node, and its output. The names, arguments and
// options are rabbitmqctl's.
type Command struct {
	// Name is one word, or two for a member of a family, such as "standby follow".
	Name  string
	Group Group
	// Args are the positional arguments in the usage line. The shell completes <queue>, <vhost> and
	// <username> with existing names.
	Args string
	// Help is a one-line summary. Details follow it in the command's own help, one paragraph per line.
	Help, Details string
	// Examples are shell command lines that begin with the command's name.
	Examples []string
	NumArgs  Count // number of arguments on the command line
	Options  []Option
	// Password is the 1-based index of the password argument, or 0. If it is the last argument, it can be
	// omitted and is then read from standard input.
	Password int
	// Seconds is the command's default timeout; 0 selects the general default.
	Seconds int

	// AllowedTo selects the users who may run the command besides administrators.
	AllowedTo Audience
	// AnyVHost opens a request without a vhost to all users with a management tag. The action checks their permissions.
	AnyVHost bool
	// Do is the action on the node, or nil if there is none.
	Do action
	// NumSentArgs is the number of arguments that the node receives, if that differs from NumArgs because the
	// CLI consumes some or reads them from a file.
	NumSentArgs *Count
	// LongRunning marks a command for which the node also applies the operator's timeout.
	LongRunning bool
	// Awaited marks a command that starts work in the cluster, and that the CLI then repeats with awaitOption.
	Awaited bool
	// UnauditedDryRun marks a command whose --dry-run is not recorded as a change. It is implied by Awaited.
	UnauditedDryRun bool
	// WithoutMetadata commands also work on a node that has no metadata yet.
	WithoutMetadata bool
	// WhileAwaitingPeers commands also work on a new node that waits for its peers. Ordered start-ups use them as checks.
	WhileAwaitingPeers bool
	// WithoutMajority marks a command that is audited as a change but bases no decision on the metadata, so
	// it works without a majority.
	WithoutMajority bool
	// ReadOnly marks a command that changes nothing. It is implied for lists.
	ReadOnly bool

	// Banner is printed before the command runs, and Done after it, unless that is empty.
	Banner, Done func(*Line) string
	// Columns are the default columns of a list. If the command takes any number of arguments, the arguments
	// select among Columns, Optional and Empty. Empty holds the RabbitMQ columns that have no value in
	// Warren.
	Columns, Optional []Term
	Empty             []string
	// InJSON are the optional columns that JSON output has by default, because RabbitMQ's has them.
	InJSON []string
	// Keys are the keys of a JSON argument.
	Keys []Term
	// Formatter is the only --formatter that the command accepts. If it is "", the command accepts the
	// formatters for lists.
	Formatter string
	// NodeScoped marks a command that concerns the receiving node, not the cluster.
	NodeScoped bool
	// AuditArgs puts the arguments into the audit trail and the timeline. They must never be secret.
	AuditArgs bool
	// WritesFile marks a command whose first argument is an output file, or standard output.
	WritesFile bool
	// Local runs in the CLI, instead of the default of sending the request and printing the reply.
	Local func(context.Context, *Line) error
}

// PartialError is the failure of a command that has made a part of its change, which must be audited.
type PartialError struct{ error }

func (e PartialError) Unwrap() error { return e.error }

// Audience selects the non-administrators who may run a command.
type Audience uint8

const (
	AdministratorsOnly  Audience = iota
	VHostAdministrators          // the administrators of the vhost
	VHostUsers                   // users with access to the vhost; results are filtered for them
	Monitors                     // users with the tag monitoring, in any vhost
)

// Count is a range of argument counts. Max is -1 for no limit.
type Count struct{ Min, Max int }

// argsMax is the node's limit on arguments for commands without a maximum.
const argsMax = 1000

// Option is a command-specific option.
type Option struct {
	Name, Letter string
	// Default is false for a flag, a number for a numeric option, and nil for a text option.
	Default any
	Integer bool       // the text must be an integer; the command gets its digits
	Unit    typed.Unit // of an Integer, which can then also be a size or a duration
	OneOf   string     // space-separated valid values; "" allows any
	// Value stands for the option's value in the help: a placeholder such as <n>, or choices such as
	// oldest|newest, which the shell completes.
	Value, Help string
	// Repeats marks a text option that may be given several times. Its value is then a JSON array; see repeatedOption.
	Repeats bool
	// IsNew marks an option that the last release lacks, and whose absence would change the result; see markNewOptions.
	IsNew bool
	// Seconds replaces the command's default timeout if the option is given.
	Seconds int
}

// Group is the heading under which the help lists a command.
type Group string

// The groups of commands.
const (
	GroupCluster     Group = "Cluster"
	GroupNode        Group = "Node"
	GroupUsers       Group = "Users and permissions"
	GroupVHosts      Group = "Vhosts"
	GroupPolicies    Group = "Policies, limits and parameters"
	GroupQueues      Group = "Queues and exchanges"
	GroupStreams     Group = "Streams"
	GroupMessages    Group = "Messages"
	GroupTrash       Group = "Trash and replay"
	GroupConnections Group = "Connections"
	GroupLinks       Group = "Shovels and federation"
	GroupBackup      Group = "Backup and definitions"
	GroupStandby     Group = "Warm standby"
	GroupDiagnostics Group = "Diagnostics"
	GroupChecks      Group = "Health checks"
	GroupCompat      Group = "RabbitMQ compatibility"
)

// Groups returns the groups in the order of the help.
func Groups() []Group {
	return []Group{
		GroupCluster, GroupNode, GroupUsers, GroupVHosts, GroupPolicies, GroupQueues, GroupStreams, GroupMessages, GroupTrash,
		GroupConnections, GroupLinks, GroupBackup, GroupStandby, GroupDiagnostics, GroupChecks, GroupCompat,
	}
}

// All returns the commands in the order of the help.
func All() []Command {
	return slices.Concat(
		clusterCommands(), levelCommands(), acceptRestoreCommands(), membershipCommands(), stopCommands(), joinCommands(), nodeCommands(), thresholdCommands(), startupCommands(),
		userCommands(), passwordCommands(), userTagCommands(), permissionCommands(), topicPermissionCommands(),
		policyCommands(), vhostLimitCommands(), userLimitCommands(), parameterCommands(), vhostEditCommands(), vhostLifecycleCommands(), tracingCommands(),
		queueListCommands(), queueChangeCommands(), changeQueueCommands(), exchangeCommands(), messageCommands(), tailCommands(), moveCommands(), delayedMessageCommands(),
		waitingMessageCommands(), undoCommands(), trashCommands(), replayCommands(), connectionCommands(), closeCommands(),
		linkCommands(), backupCommands(), restoreCommands(), definitionCommands(), upgradeCommands(), diagnosisCommands(), acceptanceCommands(), timelineCommands(), explainCommands(), historyCommands(),
		streamCommands(), streamClientCommands(), superStreamCommands(), consumerGroupCommands(), stompCommands(), mqttCommands(), standbyCommands(),
	)
}

// Find returns the named command, or nil.
func Find(name string) *Command {
	all := All()
	if at := slices.IndexFunc(all, func(c Command) bool { return c.Name == name }); at >= 0 {
		return &all[at]
	}
	return nil
}

// Has reports whether the command has its own option of that name.
func (c *Command) Has(option string) bool {
	return slices.ContainsFunc(c.Options, func(o Option) bool { return o.Name == option })
}

// Changes reports whether the command may change something.
func (c *Command) Changes() bool { return !c.ReadOnly && c.Columns == nil }

// ChangesBy is like Changes, for one request. Waiting for an undo or a replay changes nothing, nor do their dry runs.
func (c *Command) ChangesBy(req *api.Request) bool {
	onlyWaits := c.Awaited && req.Options[awaitOption] != ""
	isDryRun := (c.Awaited || c.UnauditedDryRun) && req.Options["dry-run"] != ""
	return c.Changes() && !onlyWaits && !isDryRun
}

// NeedsMajority reports whether the command requires current metadata.
func (c *Command) NeedsMajority() bool {
	return c.Changes() && !c.WithoutMajority && !c.WithoutMetadata
}

// bannerf returns a function that formats a banner from values of the command line.
func bannerf(format string, params ...func(*Line) string) func(*Line) string {
	return func(l *Line) string {
		args := make([]any, len(params))
		for i, w := range params {
			args[i] = w(l)
		}
		return fmt.Sprintf(format, args...)
	}
}

func programName(l *Line) string { return l.Program }

func vhostName(l *Line) string { return l.vhost() }

// nodeName returns "node NAME", or "the local node" without --node.
func nodeName(l *Line) string {
	if n := l.option("node"); n != "" {
		return "node " + safetext.URL(n)
	}
	return "the local node"
}

func bannerArg(i int) func(*Line) string {
	return func(l *Line) string {
		if i < len(l.Args) {
			return strings.ReplaceAll(l.Args[i], "\n", `\n`) // a banner is one line
		}
		return ""
	}
}
