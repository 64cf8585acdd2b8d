// Package recover implements `warren recover`, which rebuilds a cluster from its survivors after a majority
// of the nodes is permanently lost. It handles input and output; node/recovery makes and applies the plan.
package recover

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"warren/node/recovery"
)

const help = `Rebuild a cluster from its surviving nodes. Use this command if a majority of the
nodes, or a majority of a queue's replicas, is permanently lost. Recovery can lose
confirmed messages. If the lost nodes can be restarted, restart them instead.

First stop all surviving nodes and back up their data directories. Then run this
command on each survivor, as the user that runs the node. Without --accept-loss,
it only prints the recovery plan: what each queue can lose.

After a recovery, never start a lost node with its old data directory.

See docs/operate/disaster-recovery.md.`

const examples = `  # One survivor: review the plan, then apply it.
  warren recover --data-dir /var/lib/warren
  warren recover --data-dir /var/lib/warren --accept-loss

  # Two survivors, a and b: write a report on each, and exchange the reports.
  # These are the commands for a.
  warren recover --data-dir /var/lib/warren --report a.json
  warren recover --data-dir /var/lib/warren --with b.json --accept-loss`

type options struct {
	dir, reportPath       string
	peerReports           []string
	acceptLoss, allQueues bool
}

// Command is `warren recover`.
func Command() *cobra.Command {
	var o options
	c := &cobra.Command{
		Use:     "recover",
		Short:   "Recover a cluster that has permanently lost its majority",
		Long:    help,
		Example: examples,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return run(c.Context(), o, c.OutOrStdout(), slog.New(slog.NewTextHandler(c.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn})))
		},
	}
	f := c.Flags()
	f.StringVar(&o.dir, "data-dir", "", "data `directory` of the stopped node (required)")
	f.StringVar(&o.reportPath, "report", "", "write a report on this node's replicas to this `file`, and exit")
	f.StringArrayVar(&o.peerReports, "with", nil, "report `file` of another survivor; repeat the flag for each survivor")
	f.BoolVar(&o.acceptLoss, "accept-loss", false, "apply the plan and accept the possible data loss")
	f.BoolVar(&o.allQueues, "all-queues", false, "list every queue in the plan, however many there are")
	if err := c.MarkFlagRequired("data-dir"); err != nil {
		panic(err)
	}
	return c
}

// fatal exits the process after a disk error, as a node does.
func fatal(err error) {
	fmt.Fprintln(os.Stderr, "warren: recover:", err)
	os.Exit(1)
}

func run(ctx context.Context, o options, out io.Writer, log *slog.Logger) error {
	if err := checkOwner(o.dir); err != nil {
		return err
	}
	p, err := recovery.LoadPlan(o.dir)
	if err != nil {
		return err
	}
	if p != nil && p.Ready {
		return fmt.Errorf("this node is already recovered: start it. The plan is in %s. If another survivor has been lost since then, "+
			"move that file out of the data directory on each remaining node and repeat the recovery", filepath.Join(o.dir, "recovery.json"))
	}
	localReport, err := recovery.Inspect(ctx, o.dir, fatal, log)
	if err != nil {
		return err
	}
	if p == nil { // otherwise an interrupted recovery is resumed
		if o.reportPath != "" {
			b, err := json.MarshalIndent(localReport, "", "  ")
			if err != nil {
				return err
			}
			return os.WriteFile(o.reportPath, append(b, '\n'), 0o640)
		}
		if p, err = makePlan(localReport, o.peerReports); err != nil {
			return err
		}
		if err := printPlan(out, p, o.allQueues); err != nil {
			return err
		}
		if !o.acceptLoss {
			_, err := fmt.Fprintln(out, "\nNothing was changed. To apply this plan, add --accept-loss.")
			return err
		}
	}
	if err := recovery.ApplyPlan(ctx, o.dir, localReport, p, fatal, log); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "\nThis node is recovered. Recover any other survivors, then start all of them.")
	return err
}

func makePlan(localReport recovery.Report, reportPaths []string) (*recovery.Plan, error) {
	reports := []recovery.Report{localReport}
	for _, path := range reportPaths {
		b, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		var r recovery.Report
		if err := json.Unmarshal(b, &r); err != nil {
			return nil, fmt.Errorf("%s is not a report written by warren recover --report: %w", path, err)
		}
		reports = append(reports, r)
	}
	return recovery.Decide(reports)
}
