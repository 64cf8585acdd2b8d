// Package compat implements commands that RabbitMQ scripts call for features that Warren lacks or automates:
// Erlang, feature flags, mirrors and replica placement. Each returns the result that scripts rely on, or
// names an alternative. They run entirely in the CLI process.
package compat

import (
	"slices"

	"warren/management/command"
)

// All returns the commands in the order of the help.
func All() []command.Command {
	return slices.Concat(featureCommands(), mirroringCommands(), evalCommands(), noopCommands())
}

func argCount(minArgs, maxArgs int) command.Count { return command.Count{Min: minArgs, Max: maxArgs} }
