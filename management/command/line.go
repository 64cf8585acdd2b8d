package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

// Line is a parsed and validated command line.
type Line struct {
	Program  string // how the program was called, such as "warren ctl"
	Command  *Command
	Args     []string
	Options  map[string]string // all options, including defaults
	Explicit map[string]bool   // the options that the operator gave
	Nodes    client.Nodes      // the target node and credentials
	In       io.Reader
	Out      io.Writer         // used only by Run: commands use Print
	Print    *output.Printer   // set by Run
	Warn     func(text string) // writes a warning outside of the output; may be nil
	// WarnsOnTerminal is set if Warn writes to a terminal. Only then does it also get hints.
	WarnsOnTerminal bool
	// ReadPassword reads a password from In, without an echo on a terminal.
	ReadPassword func(context.Context, io.Reader) (string, error)

	isNodeChecked bool // see checkNodeBefore
}

// Run executes the command. An error is a client.Error if it has its own exit code.
func (l Line) Run(ctx context.Context) error {
	if l.Command.WritesFile && l.Args[0] == "/dev/stdout" {
		l.Args = []string{stdioPath}
	}
	silent := l.Switch("silent")
	l.Print, l.Out = output.New(l.Out, output.Style{
		Formatter: l.formatter(), Quiet: silent || l.Switch("quiet"), NoHeaders: silent || l.Switch("no-table-headers"),
		File: l.Command.WritesFile && l.Args[0] == stdioPath,
	}), nil
	if err := l.run(ctx); err != nil {
		return err
	}
	return l.Print.Close()
}

func (l *Line) run(ctx context.Context) error { return l.explainTimeout(ctx, l.execute(ctx)) }

// deadlineExceededPattern matches Go's text for a timeout where it is the cause in an error. Errors from a node arrive as text.
var deadlineExceededPattern = regexp.MustCompile(`(?m)(^|: |\()context deadline exceeded`)

// explainTimeout replaces Go's text for a timeout with advice. The exit code stays the same.
func (l *Line) explainTimeout(ctx context.Context, err error) error {
	if err == nil || !deadlineExceededPattern.MatchString(err.Error()) {
		return err
	}
	summary, advice := "timed out on the node", "A queue or the cluster's metadata may have no leader."
	if ctx.Err() != nil {
		summary, advice = "timed out", "Increase --timeout if the cluster is only slow."
	}
	text := fmt.Sprintf("%s\n%s Run '%s status' to check the nodes and Raft groups.",
		deadlineExceededPattern.ReplaceAllString(err.Error(), "${1}"+l.Command.Name+" "+summary), advice, l.Program)
	if e := (*client.Error)(nil); errors.As(err, &e) {
		return &client.Error{Exit: e.Exit, Text: text, Down: e.Down}
	}
	return errors.New(text)
}

func (l *Line) warn(format string, args ...any) {
	if l.Warn != nil {
		l.Warn("Warning: " + fmt.Sprintf(format, args...))
	}
}

// formatCount formats a number with its noun, such as "1 message" or "2 messages".
func formatCount(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func (l *Line) execute(ctx context.Context) error {
	if l.Command.Banner != nil {
		l.Print.Infof("%s", l.Command.Banner(l))
	}
	if l.Command.Local != nil {
		return l.Command.Local(ctx, l)
	}
	reply, err := l.send(ctx)
	switch {
	case err != nil:
		return err
	case l.Command.Columns != nil && (reply.Message == "" || reply.Rows != nil):
		l.ShowRows(reply.Rows)
	case reply.Message != "":
		l.Print.Message(reply.Message)
	}
	if l.Command.Done == nil {
		return nil
	}
	if text := l.Command.Done(l); text != "" {
		l.Print.Infof("%s", text)
	}
	return nil
}

// IsRemote reports whether the command runs on another node than those in the data directory, which it names.
func (l *Line) IsRemote() bool {
	nodes, err := l.Nodes.Find()
	return err == nil && nodes[0].Remote
}

// ShowRows prints a list with the columns of the command, or with those that its arguments name.
func (l *Line) ShowRows(rows []api.Row) {
	columns := Names(l.Command.Columns)
	if l.Command.TakesColumns() {
		columns = l.Args
	}
	l.Print.Show(output.Result{Columns: columns, Rows: rows})
}

// send executes the command's action on the node.
func (l *Line) send(ctx context.Context) (api.Reply, error) {
	return l.sendRequest(ctx, l.buildRequest())
}

// sendRequest is like Call, but also passes on the timeout, and shows the notices of the reply.
func (l *Line) sendRequest(ctx context.Context, req *api.Request) (api.Reply, error) {
	if deadline, ok := ctx.Deadline(); ok && l.Command.LongRunning {
		left := time.Until(deadline)
		req.Seconds = int(left.Seconds())
		if left < time.Second {
			req.Milliseconds = int(left.Milliseconds())
		}
	}
	reply, err := l.Call(ctx, req)
	if reply.Warning != "" {
		l.warn("%s", reply.Warning)
	}
	l.showUndoHint(reply.Trash)
	return reply, err
}

// buildRequest builds the request from the arguments and the command-specific options that were given.
func (l *Line) buildRequest() *api.Request {
	req := &api.Request{Verb: l.Command.Name, Args: l.Args, VHost: l.vhost(), Options: map[string]string{}}
	for _, o := range l.Command.Options {
		_, isSwitch := o.Default.(bool)
		value := l.option(o.Name)
		if off := isSwitch && value == "false"; l.Explicit[o.Name] && !off {
			req.Options[o.Name] = value
		}
	}
	return req
}

// requestAnyVHost builds the request of a command that covers all vhosts unless --vhost is given.
func (l *Line) requestAnyVHost() *api.Request {
	req := l.buildRequest()
	if !l.Explicit["vhost"] {
		req.VHost = ""
	}
	return req
}

// Call sends an arbitrary request to the node, and warns if the reply is stale.
func (l *Line) Call(ctx context.Context, req *api.Request) (api.Reply, error) {
	if err := l.checkNodeBefore(ctx, req); err != nil {
		return api.Reply{}, err
	}

	reply, err := l.Nodes.Send(ctx, markNewOptions(req))
	if reply.Stale {
		l.warn("the node cannot confirm its metadata with a majority of the cluster. This output may be stale.")
	}
	return reply, err
}

// List returns the rows of a command in a vhost.
func (l *Line) List(ctx context.Context, name, vhost string, columns ...string) ([]api.Row, error) {
	reply, err := l.Call(ctx, &api.Request{Verb: name, VHost: vhost, Args: columns})
	return reply.Rows, err
}

// VHosts returns the names of all vhosts.
func (l *Line) VHosts(ctx context.Context) (names []string, err error) {
	rows, err := l.List(ctx, "list_vhosts", l.vhost())
	for _, r := range rows {
		name, _ := r["name"].(string)
		names = append(names, name)
	}
	return names, err
}

func (l *Line) option(name string) string { return l.Options[name] }
func (l *Line) vhost() string             { return l.option("vhost") }

func (l *Line) formatter() string {
	if l.Switch("json") {
		return "json"
	}
	return l.option("formatter")
}

// Switch reports whether an option without a value is on.
func (l *Line) Switch(name string) bool { return l.option(name) == "true" }

// Await repeats check until it succeeds or ctx ends. If ctx ends, it returns the last error that was not
// caused by ctx.
func Await(ctx context.Context, check func() error) error {
	tick := time.NewTicker(startupPollInterval)
	defer tick.Stop()
	for lastErr := error(nil); ; {
		err := check()
		if err == nil {
			return nil
		}
		if lastErr == nil || ctx.Err() == nil {
			lastErr = err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return lastErr
		}
	}
}
