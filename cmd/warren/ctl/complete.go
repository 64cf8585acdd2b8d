package ctl

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warren/management/command"
)

// lookupTimeout is how long completion waits for names from a local node.
const lookupTimeout = 500 * time.Millisecond

// autocomplete is rabbitmqctl's command of that name. It lists the commands that begin with a prefix.
func autocomplete(prefix string, out io.Writer) error {
	for _, name := range commandNames() {
		if strings.HasPrefix(name, prefix) {
			if _, err := fmt.Fprintln(out, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// completer returns the shell completion function of a cobra command. implied are the ctl arguments that the
// command stands for, such as "restore".
func completer(implied ...string) cobra.CompletionFunc {
	return func(c *cobra.Command, words []string, partial string) ([]string, cobra.ShellCompDirective) {
		if c.PreRunE != nil && c.PreRunE(c, words) != nil { // in the image, it selects the data directory
			return nil, cobra.ShellCompDirectiveError
		}
		return complete(c.Context(), slices.Concat(implied, words), partial)
	}
}

// complete returns the candidates for the partial word that follows words.
func complete(ctx context.Context, words []string, partial string) ([]string, cobra.ShellCompDirective) {
	option := "" // the option whose value is being typed
	if name, value, ok := strings.Cut(partial, "="); ok && strings.HasPrefix(name, "-") {
		option, partial = name, value
	} else if last := len(words) - 1; last >= 0 && needsValue(words[last]) {
		option, words = words[last], words[:last]
	}
	p := parser{flags: allFlags()}
	p.flags.ParseErrorsAllowlist.UnknownFlags = true
	_ = p.flags.Parse(words) // an invalid line is completed as far as it was read
	name, args := CutName(p.flags.Args())
	p.command = findCommand(name)

	var candidates []string
	placeholder := ""
	switch {
	case option != "":
		for _, o := range optionsOf(p.command) {
			if option == "--"+o.Name || option == "-"+o.Letter {
				placeholder = o.Value
			}
		}
	case strings.HasPrefix(partial, "-"):
		for _, o := range optionsOf(p.command) {
			candidates = append(candidates, cobra.CompletionWithDesc("--"+o.Name, o.Help))
		}
	case name == "", name == "help" && len(args) == 0:
		candidates = firstWords()
		candidates = append(candidates, cobra.CompletionWithDesc("help", "Show help for a command"))
	case p.command == nil && len(args) == 0:
		for _, t := range familyOf(name) {
			candidates = append(candidates, cobra.CompletionWithDesc(t.Name, t.Help))
		}
	case p.command == nil:
	case p.command.TakesColumns():
		for _, t := range slices.Concat(p.command.Columns, p.command.Optional) {
			if !slices.Contains(args, t.Name) {
				candidates = append(candidates, cobra.CompletionWithDesc(t.Name, t.Help))
			}
		}
	default:
		placeholder = placeholderAt(p.command, len(args))
	}
	switch placeholder {
	case "<path>", "<pidfile>":
		return nil, cobra.ShellCompDirectiveDefault
	case "<directory>":
		return nil, cobra.ShellCompDirectiveFilterDirs
	case command.ArgumentPlaceholder:
		return completeTerms(command.ChangeableArguments(), partial)
	case command.AssignmentPlaceholder:
		return completeTerms(command.CompleteAssignment(partial), partial)
	}
	candidates = append(candidates, p.placeholderValues(ctx, placeholder)...)
	return slices.DeleteFunc(candidates, func(s string) bool { return !strings.HasPrefix(s, partial) }), cobra.ShellCompDirectiveNoFileComp
}

// completeTerms returns the terms that begin with a partial word.
func completeTerms(terms []command.Term, partial string) (candidates []string, directive cobra.ShellCompDirective) {
	directive = cobra.ShellCompDirectiveNoFileComp
	for _, t := range terms {
		if !strings.HasPrefix(t.Name, partial) {
			continue
		}
		candidates = append(candidates, cobra.CompletionWithDesc(t.Name, t.Help))

		// The value follows in the same word.
		if strings.HasSuffix(t.Name, "=") {
			directive |= cobra.ShellCompDirectiveNoSpace
		}
	}
	return candidates, directive
}

// firstWords returns the candidates for the first word of a command.
func firstWords() (candidates []string) {
	for _, c := range Commands() {
		first, _, inFamily := strings.Cut(c.Name, " ")
		help := c.Help
		if inFamily {
			help = string(c.Group)
		}
		candidates = append(candidates, cobra.CompletionWithDesc(first, help))
	}
	return slices.Compact(candidates)
}

// needsValue reports whether a word is an option that takes the next word as its value.
func needsValue(word string) (needs bool) {
	allFlags().VisitAll(func(f *pflag.Flag) {
		if word == "--"+f.Name || f.Shorthand != "" && word == "-"+f.Shorthand {
			needs = f.NoOptDefVal == ""
		}
	})
	return needs
}

// placeholderAt returns the word of a command's usage line that stands for an argument, or "".
func placeholderAt(c *command.Command, index int) string {
	form, _, _ := strings.Cut(c.Args, " | ")
	form, repeats := strings.CutSuffix(strings.NewReplacer("[", "", "]", "").Replace(form), " ...")
	words := strings.Fields(form)
	if repeats {
		index = min(index, len(words)-1)
	}
	if index < len(words) {
		return words[index]
	}
	return ""
}

// placeholderValues returns the words that may replace a placeholder.
func (p *parser) placeholderValues(ctx context.Context, placeholder string) []string {
	switch placeholder {
	case "<queue>":
		return p.lookUpNames(ctx, "list_queues", "name")
	case "<exchange>":
		return p.lookUpNames(ctx, "list_exchanges", "name")
	case "<vhost>":
		return p.lookUpNames(ctx, "list_vhosts", "name")
	case "<username>":
		return p.lookUpNames(ctx, "list_users", "user")
	}
	if placeholder == "" || strings.Contains(placeholder, "<") {
		return nil
	}
	return strings.Split(placeholder, "|")
}

// plainName matches names without shell metacharacters. Other names are not offered, because untrusted
// clients choose the names of queues.
var plainName = regexp.MustCompile(`^[\pL\pN_/][\pL\pN_/.:@+-]*$`)

// lookUpNames returns a column of a list from a local node. It never contacts another machine or sends a password.
func (p *parser) lookUpNames(ctx context.Context, list, column string) (names []string) {
	l := command.Line{Nodes: p.nodes()}
	l.Nodes.User, l.Nodes.Password = "", ""
	if nodes, err := l.Nodes.Find(); err != nil || nodes[0].Secret == "" {
		return nil
	}
	var columns []string
	if findCommand(list).TakesColumns() {
		columns = []string{column}
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	rows, _ := l.List(ctx, list, p.option("vhost"), columns...) // on error, offer no names
	for _, row := range rows {
		if name, _ := row[column].(string); plainName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names
}
