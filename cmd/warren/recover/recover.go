// Package recover is `warren recover`: it has what is left of a cluster go on after most of its nodes were
// lost for ever. It reads and prints; what is decided and done is node/recovery's.
package recover

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"warren/node/recovery"
)

const help = `Have what is left of a cluster go on after most of its nodes were lost for ever.
If they can come back, start them instead: nothing is lost then.

All nodes are stopped. On the only survivor, the first command shows what it has
and changes nothing, and the second one changes the data directory:

  warren recover --data-dir /var/lib/warren
  warren recover --data-dir /var/lib/warren --accept-loss

Of several survivors each first writes a report, and then gets those of all others:

  warren recover --data-dir /var/lib/warren --report a.json
  warren recover --data-dir /var/lib/warren --with b.json --accept-loss

Copy the data directories before. The lost nodes must never start again with what
they had.`

type options struct {
	dir, report string
	with        []string
	accept      bool
}

// Command is `warren recover`.
func Command() *cobra.Command {
	var o options
	c := &cobra.Command{
		Use:   "recover",
		Short: "Go on after most nodes of a cluster were lost for ever",
		Long:  help,
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return run(c.Context(), o, c.OutOrStdout(), slog.New(slog.NewTextHandler(c.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn})))
		},
	}
	f := c.Flags()
	f.StringVar(&o.dir, "data-dir", "", "the `folder` of this node, which is stopped")
	f.StringVar(&o.report, "report", "", "write what this node has to a `file`, for the others")
	f.StringArrayVar(&o.with, "with", nil, "the report of another survivor, a `file`; again for each")
	f.BoolVar(&o.accept, "accept-loss", false, "carry it out")
	if err := c.MarkFlagRequired("data-dir"); err != nil {
		panic(err)
	}
	return c
}

// fatal ends the process after an error of the disk, as it does in a node.
func fatal(err error) {
	fmt.Fprintln(os.Stderr, "warren: recover:", err)
	os.Exit(1)
}

func run(ctx context.Context, o options, out io.Writer, log *slog.Logger) error {
	if err := checkOwner(o.dir); err != nil {
		return err
	}
	p, err := recovery.Unfinished(o.dir)
	if err != nil {
		return err
	}
	if p != nil && p.Ready {
		return fmt.Errorf("this was done: start the node; %s says what. If one of its survivors is lost, too, move that file away on the others and recover them again", filepath.Join(o.dir, "recovery.json"))
	}
	own, err := recovery.Look(ctx, o.dir, fatal, log)
	if err != nil {
		return err
	}
	if p == nil { // else it was cut off, and goes on
		if o.report != "" {
			b, err := json.MarshalIndent(own, "", "  ")
			if err != nil {
				return err
			}
			return os.WriteFile(o.report, append(b, '\n'), 0o640)
		}
		if p, err = decide(own, o.with); err != nil {
			return err
		}
		if err := show(out, p); err != nil {
			return err
		}
		if !o.accept {
			_, err := fmt.Fprintln(out, "\nNothing was changed. Add --accept-loss to go on like this.")
			return err
		}
	}
	if err := recovery.CarryOut(ctx, o.dir, own, p, fatal, log); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "\nDone. Do the same on the other survivors, if there are any, and start them all.")
	return err
}

func decide(own recovery.Report, with []string) (*recovery.Plan, error) {
	reports := []recovery.Report{own}
	for _, path := range with {
		b, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		var r recovery.Report
		if err := json.Unmarshal(b, &r); err != nil {
			return nil, fmt.Errorf("%s is no report of warren recover: %w", path, err)
		}
		reports = append(reports, r)
	}
	return recovery.Decide(reports)
}

// show says who goes on with what, and what may be lost.
func show(out io.Writer, p *recovery.Plan) error {
	names := func(ids []string) string {
		var all []string
		for _, id := range ids {
			all = append(all, nameOf(p, id))
		}
		return strings.Join(all, ", ")
	}
	fmt.Fprintf(out, "Survivors: %s\nLost, and no members any more: %s\n\n", names(p.Survivors), names(p.Lost))
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "GROUP\tQUEUES\tGOES ON WITH\tMAY BE LOST")
	for _, g := range p.Groups {
		id, with, loss := fmt.Sprint(g.Group), "what a majority has", "nothing"
		if g.Group == 0 {
			id = "0 (metadata)"
		}
		switch {
		case g.Gone:
			with, loss = "nothing", "all messages; the queues come back empty"
		case g.Old:
			with, loss = "an old copy", "all changes since the group has moved to lost nodes"
			if g.Alone != "" {
				with += " that " + nameOf(p, g.Alone) + " has"
			}
		case g.Alone != "":
			with, loss = "what "+nameOf(p, g.Alone)+" has", "the newest changes, if it did not have them yet"
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\n", id, g.Queues, with, loss)
	}
	return w.Flush()
}

func nameOf(p *recovery.Plan, id string) string {
	if name := p.Names[id]; name != "" {
		return name
	}
	return id
}
