// Package ctl implements `warren ctl`, which has rabbitmqctl's commands. It parses and validates the command
// line, and reports errors in rabbitmqctl's wording. The commands are defined in the packages command,
// diagnostics and compat; package client sends the requests.
package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"warren/cmd/warren/container"
	"warren/cmd/warren/ctl/compat"
	"warren/cmd/warren/service"
	"warren/internal/safetext"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
)

// timeoutSeconds is the default timeout if neither --timeout nor the command sets one.
const timeoutSeconds = 60

// Command returns the ctl command under the given name. It parses flags itself because, like rabbitmqctl, it
// accepts the options of all commands anywhere among the arguments.
func Command(name string) *cobra.Command {
	c := &cobra.Command{
		Use:                name,
		Short:              "Manage a running cluster with rabbitmqctl's commands",
		DisableFlagParsing: true,
		Args:               cobra.ArbitraryArgs,
		SilenceUsage:       true,
		SilenceErrors:      true,
		ValidArgsFunction:  completer(),
		RunE: func(c *cobra.Command, args []string) error {
			return run(c.Context(), c.CommandPath(), args, c.InOrStdin(), c.OutOrStdout(), c.ErrOrStderr())
		},
	}
	c.SetHelpFunc(func(c *cobra.Command, _ []string) { _ = printHelp(c.CommandPath(), "", c.OutOrStdout()) }) // cobra's help function cannot return an error
	return c
}

// Restore returns `warren restore`, a top-level alias of `warren ctl restore`.
func Restore() *cobra.Command {
	c := Command("restore")
	c.Short, c.ValidArgsFunction = findCommand("restore").Help, completer("restore")
	c.SetHelpFunc(func(c *cobra.Command, _ []string) {
		_ = printHelp(c.Parent().CommandPath()+" ctl", "restore", c.OutOrStdout())
	})
	c.RunE = func(c *cobra.Command, args []string) error {
		return run(c.Context(), c.Parent().CommandPath()+" ctl", append([]string{"restore"}, args...), c.InOrStdin(), c.OutOrStdout(), c.ErrOrStderr())
	}
	return c
}

func run(ctx context.Context, path string, words []string, in io.Reader, out, warnings io.Writer) error {
	flags := allFlags()
	if err := flags.Parse(words); err != nil {
		if errors.Is(err, pflag.ErrHelp) {
			return printHelp(path, "", out)
		}
		return parseFailure(path, words, err)
	}
	args := flags.Args()
	wantsHelp, _ := flags.GetBool("help")
	if len(args) == 0 && wantsHelp {
		return printHelp(path, "", out)
	}
	if len(args) == 0 {
		var text strings.Builder
		if err := printHelp(path, "", &text); err != nil {
			return err
		}
		return &client.Error{Exit: api.ExitUsage, Text: text.String()}
	}
	name, args := CutName(args)
	if wantsHelp || name == "help" {
		if name == "help" && len(args) > 0 {
			name, _ = CutName(args)
		}
		return printHelp(path, name, out)
	}
	if name == "shrink" && (path == "rabbitmq-queues" || path == "rabbitmq-streams") { // their shrink keeps the node in the cluster
		return client.Fail(api.ExitUnavailable, "%s", compat.QueuesShrinkAdvice)
	}
	if name == "autocomplete" {
		return autocomplete(strings.Join(args, " "), out)
	}
	c := findCommand(name)
	if members := familyOf(name); members != nil {
		return newUsageError(path, nil, "Command '%s' needs one of: %s.", name, strings.Join(command.Names(members), ", "))
	}
	if c == nil {
		return cmp.Or(unavailableError(name), newUsageError(path, nil, "Command '%s' not found.%s", name, suggestCommand(name)))
	}
	p := parser{path: path, command: c, flags: flags, args: args}
	if err := p.validate(ctx, in); err != nil {
		return err
	}
	timeout, err := p.timeout()
	if err != nil {
		return err
	}
	deadline := time.Now().Add(timeout)
	if needsCluster(c) {
		deadline, err = p.awaitCluster(ctx, deadline, warnings)
		if err != nil {
			return err
		}
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	l := p.buildLine(in, out)
	l.Nodes = p.resolve(ctx, l.Nodes)
	l.Options["node"] = cmp.Or(l.Nodes.Wanted, os.Getenv(nodeNameVariable)) // for banners
	var warned sync.Map                                                     // the report command runs many commands that give the same warning
	l.Warn = func(text string) {
		if _, repeated := warned.LoadOrStore(text, true); !repeated {
			fmt.Fprintln(warnings, safetext.Message(text))
		}
	}
	l.WarnsOnTerminal = isTerminal(warnings)
	return l.Run(ctx)
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// parser validates the arguments and builds a command.Line.
type parser struct {
	path    string // the name under which the program was invoked
	command *command.Command
	flags   *pflag.FlagSet
	args    []string
}

func (p *parser) option(name string) string { return p.flags.Lookup(name).Value.String() }

func (p *parser) usageError(format string, args ...any) error {
	return newUsageError(p.path, p.command, "Error (argument validation): "+format, args...)
}

// buildLine builds the command.Line. It is called after validate.
func (p *parser) buildLine(in io.Reader, out io.Writer) *command.Line {
	l := &command.Line{Program: p.path, Command: p.command, Nodes: p.nodes(), Args: p.args, Options: map[string]string{}, Explicit: map[string]bool{}, In: in, Out: out}
	l.ReadPassword = ReadPassword
	p.flags.VisitAll(func(f *pflag.Flag) { l.Options[f.Name], l.Explicit[f.Name] = f.Value.String(), f.Changed })
	if !l.Switch("table-headers") {
		l.Options["no-table-headers"] = "true"
	}
	if p.command.Has("user") {
		p.resolveUserOption(l)
	}
	return l
}

func (p *parser) nodes() client.Nodes {
	n := client.Nodes{Wanted: p.option("node"), DataDir: p.option("data-dir"), User: p.option("user"), Password: p.option("password")}
	return WithDefaultDataDir(n)
}

// resolveUserOption decides whether --user names the login user or is the command's own --user option. It
// names the login user only if there is a password that belongs to it: one from --password, or one from the
// environment while WARREN_USER is unset.
func (p *parser) resolveUserOption(l *command.Line) {
	switch login := p.flags.Lookup("user").DefValue; {
	case l.Explicit["user"] && l.Nodes.Password == "":
		l.Nodes.User = ""
	case l.Explicit["user"] && login != "" && !l.Explicit["password"]:
		l.Nodes.User = login
	default:
		l.Options["user"], l.Explicit["user"] = "", false
	}
}

// WithDefaultDataDir completes the options that select a node. A directory that the user has given is binding.
func WithDefaultDataDir(n client.Nodes) client.Nodes {
	n.OnlyDataDir = n.DataDir != ""
	if !n.OnlyDataDir {
		n.DataDir = cmp.Or(container.ClientDir(), DefaultDataDir())
	}
	return n
}

// DefaultDataDir returns warren-data, the default of `warren up` and `warren server`, or the system service's
// directory if only that exists.
func DefaultDataDir() string {
	const localDir = "warren-data"
	if exists(localDir) {
		return localDir
	}
	if dir := service.DataDir(); exists(dir) {
		return dir
	}
	return localDir
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// validate rejects a command line that rabbitmqctl would also reject.
func (p *parser) validate(ctx context.Context, in io.Reader) (err error) {
	general := generalFlags()
	p.flags.Visit(func(f *pflag.Flag) {
		if err == nil && general.Lookup(f.Name) == nil && !p.command.Has(f.Name) {
			err = p.usageError("Invalid options for this command:\n--%s%s", f.Name, suggestOption(f.Name, p.command))
		}
	})
	if err != nil {
		return err
	}
	for _, o := range p.command.Options {
		if err := p.readInteger(o); err != nil {
			return err
		}

		value := p.option(o.Name)
		if valid := strings.Fields(o.OneOf); len(valid) > 0 && p.flags.Changed(o.Name) && !slices.Contains(valid, value) {
			return p.usageError("--%s must be %s, not '%s'", o.Name, strings.Join(valid, " or "), value)
		}
	}
	switch formatter := p.option("formatter"); {
	case p.command.Formatter != "" && p.flags.Changed("formatter") && formatter != p.command.Formatter:
		return p.usageError("Only %s formatter is supported", p.command.Formatter)
	case p.command.Formatter == "" && !slices.Contains(strings.Split(formatters, "|"), formatter):
		return p.usageError("there is no formatter '%s'. Use one of: %s", formatter, strings.ReplaceAll(formatters, "|", ", "))
	}
	if p.command.Password == len(p.args)+1 {
		password, err := ReadPassword(ctx, in)
		if err != nil {
			return err
		}
		p.args = append(p.args, password)
	}
	switch numArgs := p.command.NumArgs; {
	case len(p.args) < numArgs.Min:
		return p.usageError("not enough arguments.")
	case numArgs.Max >= 0 && len(p.args) > numArgs.Max:
		return p.usageError("too many arguments.")
	}
	return p.checkColumns()
}

// readInteger replaces the text of an integer option by its digits.
func (p *parser) readInteger(o command.Option) error {
	text := p.option(o.Name)
	if !o.Integer || text == "" {
		return nil
	}

	n, err := o.Unit.Parse(text)
	if err != nil {
		return p.invalidOption(o.Name, err)
	}
	return p.flags.Set(o.Name, strconv.FormatInt(n, 10))
}

// invalidOption returns rabbitmqctl's error, and the cause if it has more to say than that text. cause may be nil.
func (p *parser) invalidOption(name string, cause error) error {
	text := fmt.Sprintf("Invalid options for this command:\n--%s : %s", name, p.option(name))
	if typed.IsAmbiguous(cause) {
		text += "\n" + cause.Error()
	}
	return p.usageError("%s", text)
}

// checkColumns validates the arguments of a list command, which name its columns.
func (p *parser) checkColumns() error {
	if !p.command.TakesColumns() {
		return nil
	}
	p.args = strings.FieldsFunc(strings.Join(p.args, ","), func(c rune) bool { return c == ',' || c == ' ' })
	known := slices.Concat(p.command.ColumnNames(), p.command.Empty)
	unknown := slices.DeleteFunc(slices.Clone(p.args), func(a string) bool { return slices.Contains(known, a) })
	if len(unknown) > 0 {
		return p.usageError("Info key(s) %s are not supported%s", strings.Join(unknown, ","), suggestName(unknown[0], known))
	}
	if len(p.args) == 0 {
		p.args = command.Names(p.command.Columns)
		if p.option("formatter") == "json" {
			p.args = append(p.args, p.command.InJSON...)
		}
	}
	return nil
}

func (p *parser) timeout() (time.Duration, error) {
	switch value := p.option("timeout"); value {
	case "":
		return time.Duration(p.defaultTimeoutSeconds()) * time.Second, nil
	case "infinity", "-1":
		return 24 * time.Hour, nil
	default:
		n, err := typed.Seconds.Parse(value)
		if err != nil || n <= 0 || n > math.MaxInt32 {
			return 0, p.invalidOption("timeout", err)
		}
		return time.Duration(n) * time.Second, nil
	}
}

func (p *parser) defaultTimeoutSeconds() int {
	seconds := cmp.Or(p.command.Seconds, timeoutSeconds)
	for _, o := range p.command.Options {
		if p.flags.Changed(o.Name) {
			seconds = max(seconds, o.Seconds)
		}
	}
	return seconds
}
