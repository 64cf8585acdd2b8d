package command

import (
	"context"
	"fmt"
	"io"
	"time"

	"warren/internal/safetext"
	"warren/management/api"
	"warren/management/client"
)

// Line is a command line that has been read and makes sense.
type Line struct {
	Command *Command
	Args    []string
	Options map[string]string // all that there are, with their defaults
	Typed   map[string]bool   // the options that the operator gave
	Nodes   client.Nodes      // whom the command is for
	In      io.Reader
	Out     io.Writer
	Warn    func(text string) // tells the operator something beside the output; may be nil
}

// Run carries the command out. An error is a client.Error if it has an exit code of its
// own. All output is escaped, so no command can send a user's control characters to a terminal.
func (l *Line) Run(ctx context.Context) error {
	if !l.writesBinary() {
		l.Out = safetext.Writer{To: l.Out}
	}
	if l.Command.Banner != nil && l.talks() && l.formatter() != "json" && l.formatter() != "csv" {
		fmt.Fprintln(l.Out, l.Command.Banner(l))
	}
	if l.Command.Local != nil {
		return l.Command.Local(ctx, l)
	}
	reply, err := l.send(ctx)
	if err != nil {
		return err
	}
	if l.Command.Columns != nil && (reply.Message == "" || reply.Rows != nil) {
		columns := l.Command.Columns
		if l.Command.Known != nil {
			columns = l.Args
		}
		return l.print(columns, reply.Rows)
	}
	if l.formatter() == "json" {
		return l.printObject(map[string]string{"result": "ok", "message": reply.Message})
	}
	if reply.Message != "" {
		fmt.Fprintln(l.Out, reply.Message)
	}
	if l.Command.Done != "" && l.talks() {
		fmt.Fprintln(l.Out, l.Command.Done)
	}
	return nil
}

// writesBinary reports whether the output is a backup, the only one that is not text.
func (l *Line) writesBinary() bool {
	return l.Command.Name == "backup" && len(l.Args) > 0 && l.Args[0] == standard
}

// send has the node do its part.
func (l *Line) send(ctx context.Context) (api.Reply, error) {
	req := api.Request{Verb: l.Command.Name, Args: l.Args, VHost: l.vhost(), Options: map[string]string{}}
	for _, o := range l.Command.Options {
		// A login is not for the command, although one has an option of that name.
		login := o.Name == "user" && l.Nodes.User != ""
		_, isSwitch := o.Default.(bool)
		value := l.option(o.Name)
		if off := isSwitch && value == "false"; l.Typed[o.Name] && !off && !login {
			req.Options[o.Name] = value
		}
	}
	if end, ok := ctx.Deadline(); ok && l.Command.Lasting {
		req.Seconds = int(time.Until(end).Seconds())
	}
	reply, err := l.Nodes.Send(ctx, &req)
	if reply.Stale && l.Warn != nil {
		l.Warn("Warning: the node cannot confirm its metadata with a majority of the cluster. This output may be stale.")
	}
	return reply, err
}

func (l *Line) option(name string) string { return l.Options[name] }
func (l *Line) vhost() string             { return l.option("vhost") }
func (l *Line) formatter() string         { return l.option("formatter") }

// talks reports whether more may be said than the answer.
func (l *Line) talks() bool { return l.option("quiet") == "false" && l.option("silent") == "false" }

// say says something beside the answer.
func (l *Line) say(format string, args ...any) error {
	if !l.talks() {
		return nil
	}
	_, err := fmt.Fprintf(l.Out, format+"\n", args...)
	return err
}
