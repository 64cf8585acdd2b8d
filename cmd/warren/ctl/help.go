package ctl

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"warren/cmd/warren/ctl/compat"
	"warren/management/command"
)

const (
	lineWidth = 100
	// nameWidth is the longest name whose description starts on the same line.
	nameWidth = 34
	// optionsInUsageMax is the maximum number of options that a usage line lists individually.
	optionsInUsageMax = 4
)

const introduction = "Manage a running cluster. The commands, options and exit codes are compatible with rabbitmqctl."

// Page is the help of one command. The terminal and the manual both show it.
type Page struct {
	Usage    string
	Details  []string // paragraphs
	Sections []Section
	Examples []string
}

// Section is a list of options, keys or columns.
type Section struct {
	Title string
	Terms []command.Term
}

// Describe returns the help of a command. path is how the program is called, such as "warren ctl".
func Describe(path string, c *command.Command) Page {
	p := Page{Usage: usageLine(path+" [options]", c)}
	if c.Details != "" {
		p.Details = strings.Split(c.Details, "\n")
	}
	if c.Seconds != 0 {
		p.Details = append(p.Details, fmt.Sprintf("The default --timeout is %d seconds.", c.Seconds))
	}
	var options []command.Term
	for _, o := range c.Options {
		if o.Seconds != 0 {
			p.Details = append(p.Details, fmt.Sprintf("With --%s, the default --timeout is %d seconds.", o.Name, o.Seconds))
		}
		options = append(options, command.Term{Name: optionSyntax(o.Name, o.Letter, o.Value), Help: o.Help})
	}
	for _, s := range []Section{{"Options", options}, {"Keys", c.Keys}, columnSection(c)} {
		if len(s.Terms) > 0 {
			p.Sections = append(p.Sections, s)
		}
	}
	for _, example := range c.Examples {
		p.Examples = append(p.Examples, path+" "+example)
	}
	return p
}

func columnSection(c *command.Command) Section {
	s := Section{"Columns", slices.Concat(c.Columns, c.Optional)}
	if !c.TakesColumns() {
		return s
	}
	for i := range c.Columns {
		s.Terms[i].Help += " (default)"
	}
	for _, name := range c.Empty {
		s.Terms = append(s.Terms, command.Term{Name: name, Help: "Accepted for compatibility; always empty or 0"})
	}
	return s
}

// GeneralOptions describes the options that every command accepts. It leaves out the defaults of
// the flags, because those come from the environment and may contain a password.
func GeneralOptions() Section {
	s := Section{Title: "General options"}
	generalFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			s.Terms = append(s.Terms, command.Term{Name: optionSyntax(f.Name, f.Shorthand, valuePlaceholder(f)), Help: f.Usage})
		}
	})
	return s
}

func optionSyntax(name, letter, value string) string {
	text := strings.TrimSpace("--" + name + " " + value)
	if letter != "" {
		return "-" + letter + ", " + text
	}
	return text
}

func usageLine(prefix string, c *command.Command) string {
	words := []string{prefix, c.Name}
	if len(c.Options) > optionsInUsageMax {
		words = append(words, "[<command options>]")
	} else {
		for _, o := range c.Options {
			words = append(words, "["+optionSyntax(o.Name, "", o.Value)+"]")
		}
	}
	return strings.TrimSpace(strings.Join(append(words, c.Args), " "))
}

// printHelp prints the help of a command, or the list of all commands if name is not one.
func printHelp(path, name string, out io.Writer) error {
	var b strings.Builder
	c, advice, hint := findCommand(name), compat.ReplacementAdvice(name), suggestCommand(name)
	switch {
	case c != nil:
		writeCommand(&b, path, c)
	case familyOf(name) != nil:
		fmt.Fprintf(&b, "Usage:\n\n  %s [options] %s <command> [arguments]\n", path, name)
		writeSection(&b, Section{"Commands", familyOf(name)})
	case advice != "":
		fmt.Fprintln(&b, advice)
	case hint != "":
		fmt.Fprintf(&b, "Command '%s' not found.%s\n", name, hint)
	default:
		writeOverview(&b, path)
	}
	_, err := io.WriteString(out, b.String())
	return err
}

func writeOverview(b *strings.Builder, path string) {
	fmt.Fprintf(b, "%s\n\nUsage:\n\n  %s [options] <command> [arguments]\n", introduction, path)
	all := Commands()
	for _, group := range command.Groups() {
		s := Section{Title: string(group)}
		for _, c := range all {
			if c.Group == group {
				s.Terms = append(s.Terms, command.Term{Name: c.Name, Help: c.Help})
			}
		}
		writeSection(b, s)
	}
	writeSection(b, GeneralOptions())
	fmt.Fprintf(b, "\nOptions may come before or after the command. For details, run '%s help <command>'.\n", path)
}

func writeCommand(b *strings.Builder, path string, c *command.Command) {
	p := Describe(path, c)
	fmt.Fprintf(b, "%s.\n\nUsage:\n\n  %s\n", c.Help, p.Usage)
	for _, paragraph := range p.Details {
		fmt.Fprintf(b, "\n%s\n", wrapText(paragraph, 0))
	}
	for _, s := range p.Sections {
		writeSection(b, s)
	}
	if len(p.Examples) > 0 {
		fmt.Fprintf(b, "\nExamples:\n\n  %s\n", strings.Join(p.Examples, "\n  "))
	}
	writeSection(b, GeneralOptions())
}

func writeSection(b *strings.Builder, s Section) {
	width := 0
	for _, t := range s.Terms {
		if len(t.Name) <= nameWidth {
			width = max(width, len(t.Name))
		}
	}
	fmt.Fprintf(b, "\n%s:\n\n", s.Title)
	for _, t := range s.Terms {
		name := t.Name
		if len(name) > width {
			fmt.Fprintf(b, "  %s\n", name)
			name = ""
		}
		fmt.Fprintf(b, "  %-*s  %s\n", width, name, wrapText(t.Help, width+4))
	}
}

// wrapText breaks a text that starts at column indent into lines with that indent.
func wrapText(text string, indent int) string {
	var lines []string
	for _, word := range strings.Fields(text) {
		if last := len(lines) - 1; last >= 0 && indent+len(lines[last])+1+len(word) <= lineWidth {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n"+strings.Repeat(" ", indent))
}
