package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warren/cmd/warren/ctl/compat"
	"warren/cmd/warren/ctl/diagnostics"
	"warren/internal/typo"
	"warren/management/command"
)

// rejectUnknown makes c, and each command below it that has subcommands, print its help when it has
// no argument, and fail with a hint when the argument is not a subcommand.
func rejectUnknown(c *cobra.Command) {
	if !c.HasSubCommands() {
		return
	}
	c.Flags().SetInterspersed(false) // flags after an unknown subcommand must not be parsed as flags of c
	c.Args = cobra.ArbitraryArgs
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return c.Help()
		}
		if suggestion := suggestCommand(c, args[0]); suggestion != "" {
			return fmt.Errorf("unknown command %q. Did you mean %q?", args[0], c.CommandPath()+" "+suggestion)
		}
		return fmt.Errorf("unknown command %q. Run \"%s --help\" for a list of commands", args[0], c.CommandPath())
	}
	for _, sub := range c.Commands() {
		rejectUnknown(sub)
	}
}

// suggestCommand returns the subcommand of c that a word probably means, or "" if none is close. For the
// root, the candidates include the commands of ctl.
func suggestCommand(c *cobra.Command, word string) string {
	word = strings.ReplaceAll(strings.ToLower(word), "-", "_")
	best, bestDistance := "", min(2, (len(word)+1)/2)+1
	consider := func(name, line string) {
		if edits := typo.Edits(word, name); edits < bestDistance {
			best, bestDistance = line, edits
		}
	}
	for _, sub := range c.Commands() {
		if slices.Contains(sub.SuggestFor, word) {
			return sub.Name()
		}
		if sub.IsAvailableCommand() {
			consider(sub.Name(), sub.Name())
		}
	}
	if c.HasParent() {
		return best
	}
	if compat.ReplacementAdvice(word) != "" {
		return "ctl " + word
	}
	for _, candidate := range slices.Concat(command.All(), diagnostics.All(), compat.All()) {
		first, _, _ := strings.Cut(candidate.Name, " ")
		consider(first, "ctl "+first)
	}
	return best
}

// flagError extends a flag parsing error with a hint to run --help.
func flagError(c *cobra.Command, err error) error {
	return fmt.Errorf("%w. Run \"%s --help\" for usage", err, c.CommandPath())
}
