package ctl

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"warren/cmd/warren/ctl/compat"
	"warren/internal/typo"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
)

// newUsageError returns a usage error. c is nil if the command is unknown.
func newUsageError(path string, c *command.Command, format string, args ...any) error {
	prefix := path + " [--node <node>] [--quiet]"
	text := fmt.Sprintf("%s <command> [<command options>]\n\nRun '%s help' to list the commands.", prefix, path)
	if c != nil {
		text = fmt.Sprintf("%s\n\nRun '%s help %s' for details.", usageLine(prefix, c), path, c.Name)
	}
	return &client.Error{Exit: api.ExitUsage, Text: fmt.Sprintf(format, args...) + "\n\nUsage:\n\n  " + text}
}

// unavailableError returns an error for a RabbitMQ command that Warren lacks, and nil for any other name.
func unavailableError(name string) error {
	if advice := compat.ReplacementAdvice(name); advice != "" {
		return client.Fail(api.ExitUnavailable, "Command '%s' is not available in Warren. %s", name, advice)
	}
	return nil
}

// parseFailure explains why the options among words could not be parsed.
func parseFailure(path string, words []string, err error) error {
	var c *command.Command
	for i, word := range words {
		if err := unavailableError(word); err != nil { // an unsupported command's options are unknown too, so report the command
			return err
		}
		if c == nil {
			name, _ := CutName(words[i:])
			c = findCommand(name)
		}
	}
	hint := ""
	if unknown := (*pflag.NotExistError)(nil); errors.As(err, &unknown) && unknown.GetSpecifiedShortnames() == "" {
		hint = suggestOption(unknown.GetSpecifiedName(), c)
	}
	return newUsageError(path, c, "Error (argument validation): %v%s", err, hint)
}

func suggestOption(name string, c *command.Command) string {
	var known []string
	for _, o := range optionsOf(c) {
		known = append(known, "--"+o.Name)
	}
	return suggestName("--"+name, known)
}

// suggestName returns a line that proposes the known name nearest to an unknown one, or "".
func suggestName(unknown string, known []string) string {
	if nearest := typo.Nearest(unknown, known); nearest != "" {
		return "\nDid you mean '" + nearest + "'?"
	}
	return ""
}
