package ctl

import (
	"errors"
	"fmt"
	"slices"
	"strings"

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

// suggestCommand returns a line of advice about an unknown command, or "". It proposes no command with another verb,
// which could do the opposite of what was meant.
func suggestCommand(unknown string) string {
	unknown = strings.ToLower(strings.ReplaceAll(unknown, "-", "_"))
	verb, object, _ := strings.Cut(unknown, "_")
	if slices.Contains([]string{"declare", "create", "add"}, verb) {
		if slices.Contains([]string{"queue", "exchange", "binding", "stream"}, object) {
			return "\nTo create queues, exchanges and bindings, use import_definitions, the web UI or the HTTP API."
		}
		verb, unknown = "add", "add_"+object
	}
	hasOtherVerb := func(name string) bool {
		known, _, _ := strings.Cut(name, "_")
		return !isSameWord(verb, known) && !isSameWord(unknown, name) && !strings.Contains(name, unknown)
	}
	return suggestName(unknown, slices.DeleteFunc(commandNames(), hasOtherVerb))
}

// isSameWord reports whether two words differ by at most one letter, or only in the order of their letters.
func isSameWord(a, b string) bool {
	sortLetters := func(word string) []byte { return slices.Sorted(slices.Values([]byte(word))) }
	return typo.Edits(a, b) <= 1 || slices.Equal(sortLetters(a), sortLetters(b))
}

// suggestName returns a line that proposes the known name nearest to an unknown one, or "".
func suggestName(unknown string, known []string) string {
	if nearest := typo.Nearest(unknown, known); nearest != "" {
		return "\nDid you mean '" + nearest + "'?"
	}
	return ""
}
