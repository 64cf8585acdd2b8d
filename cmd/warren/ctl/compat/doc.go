// Package compat has the commands that exist because scripts for RabbitMQ call them, while their subject
// is absent from Warren or needs no operator: Erlang, feature flags, mirrors, the placement of replicas.
// Each gives the result that the script relies on, or says what to use instead. They run on the command
// line alone.
package compat

import (
	"slices"

	"warren/management/command"
)

// All returns the commands in the order of the help.
func All() []command.Command {
	return slices.Concat(featureCommands(), mirroringCommands(), evalCommands(), noopCommands())
}

func argCount(least, most int) command.Count { return command.Count{Least: least, Most: most} }
