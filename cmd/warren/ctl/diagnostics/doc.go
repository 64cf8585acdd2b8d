// Package diagnostics has the health checks and reports of rabbitmq-diagnostics. They run on the command
// line alone, and judge what a node says in its status and its lists. So they change nothing, and also
// work against nodes of earlier releases.
package diagnostics

import (
	"context"
	"slices"

	"warren/management/command"
)

// All returns the commands in the order of the help.
func All() []command.Command {
	all := slices.Concat(readinessChecks(), stateCommands(), clusterChecks(), listenerCommands(), replicaCommands(), reportCommands())
	for i := range all {
		all[i].OfNode = true
	}
	return all
}

// withStatus makes a command of a function that needs the node's status alone.
func withStatus(do func(*command.Line, *command.Seen) error) func(context.Context, *command.Line) error {
	return func(ctx context.Context, l *command.Line) error {
		s, err := l.Look(ctx)
		if err != nil {
			return err
		}
		return do(l, s)
	}
}

func oneArgument() command.Count { return command.Count{Least: 1, Most: 1} }
