package command

import (
	"context"
	"fmt"
	"slices"

	"warren/internal/safetext"
)

// Command is one command, whole: what an operator types, what the node does for it, and
// what the operator sees of it. The names, arguments and options are rabbitmqctl's.
type Command struct {
	Name  string
	Group Group
	// Args are the positional arguments in the usage line. The shell completes <queue>, <vhost> and
	// <username> with existing names.
	Args string
	// Help is a one-line summary. Details follow it in the command's own help, one paragraph per line.
	Help, Details string
	// Examples are shell command lines that begin with the command's name.
	Examples []string
	Takes    Count // arguments on the command line
	Options  []Option
	// Password is which of the arguments is a password, from 1 on; 0 if none is. The last
	// argument may be left out if it is one, and comes from the standard input then.
	Password int
	// Seconds is how long the command may take if the operator does not say, 0 for as long
	// as most do.
	Seconds int

	// For is who may give the command besides administrators.
	For Audience
	// Do is what the node does; nil if it has nothing to do.
	Do action
	// Sends is how many arguments the node gets, if the command line keeps some of Takes to
	// itself or reads them from a file.
	Sends *Count
	// Lasting commands have as long on the node as the operator gives them.
	Lasting bool
	// Alone is what a node does that has no metadata yet.
	Alone bool
	// WithoutMajority says that a command which is audited as a change takes no decision by the metadata, so
	// that it works without a majority.
	WithoutMajority bool
	// Reads says that the command changes nothing. Lists do not need to say so.
	Reads bool

	// Banner is what the operator sees before the command begins, and Done what is said
	// after it.
	Banner, Done func(*Line) string
	// Columns are the default columns of a list. If it takes any number of arguments, these select among
	// Columns, Optional and Empty. Empty are columns of RabbitMQ that have no value in Warren.
	Columns, Optional []Term
	Empty             []string
	// Keys are the keys of a JSON argument.
	Keys []Term
	// Form is the one --formatter that the command takes, "" for those of lists.
	Form string
	// OfNode says that the command concerns the node that it is sent to, and not the cluster.
	OfNode bool
	// WritesFile says that the first argument names a file to write, or the standard output.
	WritesFile bool
	// Local is what the command line does instead of asking the node and printing its
	// reply.
	Local func(context.Context, *Line) error
}

// Audience are operators who may give a command for a vhost of theirs.
type Audience uint8

const (
	Nobody              Audience = iota
	VHostAdministrators          // who administers the vhost
	VHostUsers                   // who may look into the vhost, and is shown what he sees there
)

// Count is a range of numbers of arguments. Most is -1 if there may be any number.
type Count struct{ Least, Most int }

// argsMax is how many arguments a node takes where there may be any number.
const argsMax = 1000

// Option is an option that a command takes beside those that all take.
type Option struct {
	Name, Letter string
	// Default is false for an option without a value, a number for one with a number, and
	// nil for one with a text.
	Default any
	Whole   bool   // the text has to be a whole number
	OneOf   string // the texts that are valid, with blanks between them; "" for any
	// Value stands for the option's value in the help: a placeholder such as <n>, or choices such as
	// oldest|newest, which the shell completes.
	Value, Help string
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
	GroupConnections Group = "Connections"
	GroupLinks       Group = "Shovels and federation"
	GroupBackup      Group = "Backup and definitions"
	GroupDiagnostics Group = "Diagnostics"
	GroupChecks      Group = "Health checks"
	GroupCompat      Group = "RabbitMQ compatibility"
)

// Groups returns the groups in the order of the help.
func Groups() []Group {
	return []Group{
		GroupCluster, GroupNode, GroupUsers, GroupVHosts, GroupPolicies, GroupQueues, GroupStreams, GroupMessages,
		GroupConnections, GroupLinks, GroupBackup, GroupDiagnostics, GroupChecks, GroupCompat,
	}
}

// All returns the commands in the order of the help.
func All() []Command {
	return slices.Concat(
		clusterCommands(), membershipCommands(), stopCommands(), nodeCommands(), thresholdCommands(), startupCommands(),
		userCommands(), passwordCommands(), userTagCommands(), permissionCommands(), topicPermissionCommands(),
		policyCommands(), vhostLimitCommands(), userLimitCommands(), parameterCommands(), vhostEditCommands(), vhostLifecycleCommands(), tracingCommands(),
		queueListCommands(), queueChangeCommands(), exchangeCommands(), messageCommands(), tailCommands(), moveCommands(), delayedMessageCommands(), connectionCommands(), closeCommands(),
		linkCommands(), backupCommands(), restoreCommands(), definitionCommands(), upgradeCommands(), diagnosisCommands(), explainCommands(), historyCommands(),
		streamCommands(), streamClientCommands(), superStreamCommands(), consumerGroupCommands(),
	)
}

// Find returns the command of a name, or nil.
func Find(name string) *Command {
	all := All()
	if at := slices.IndexFunc(all, func(c Command) bool { return c.Name == name }); at >= 0 {
		return &all[at]
	}
	return nil
}

// Has reports whether the command takes an option of its own of that name.
func (c *Command) Has(option string) bool {
	return slices.ContainsFunc(c.Options, func(o Option) bool { return o.Name == option })
}

// Changes reports whether the command may change something.
func (c *Command) Changes() bool { return !c.Reads && c.Columns == nil }

// NeedsMajority reports whether the command may only be carried out on current metadata.
func (c *Command) NeedsMajority() bool { return c.Changes() && !c.WithoutMajority && !c.Alone }

// bannerf makes a banner of a format and what is put into it.
func bannerf(format string, params ...func(*Line) string) func(*Line) string {
	return func(l *Line) string {
		args := make([]any, len(params))
		for i, w := range params {
			args[i] = w(l)
		}
		return fmt.Sprintf(format, args...)
	}
}

func program(l *Line) string { return l.Program }

func vhostName(l *Line) string { return l.vhost() }

// nodeName is "node NAME", or "the local node" without --node.
func nodeName(l *Line) string {
	if n := l.option("node"); n != "" {
		return "node " + safetext.URL(n)
	}
	return "the local node"
}

func arg(i int) func(*Line) string {
	return func(l *Line) string {
		if i < len(l.Args) {
			return l.Args[i]
		}
		return ""
	}
}
