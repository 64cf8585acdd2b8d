// Package diagnostics implements the health checks and reports of rabbitmq-diagnostics. They run in the CLI
// process and only evaluate a node's status and lists, so they change nothing.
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
		all[i].NodeScoped = true
	}
	return all
}

// withStatus returns a command function that fetches the node's status and passes it to do.
func withStatus(do func(*command.Line, *command.NodeStatus) error) func(context.Context, *command.Line) error {
	return func(ctx context.Context, l *command.Line) error {
		s, err := l.FetchNodeStatus(ctx)
		if err != nil {
			return err
		}
		return do(l, s)
	}
}

func oneArgument() command.Count { return command.Count{Min: 1, Max: 1} }
