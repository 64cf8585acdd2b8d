package recover

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"warren/management/command/output"
	"warren/node/recovery"
)

// queuesShownMax limits the queues that the preview lists for each kind of loss, unless --all-queues is given.
const queuesShownMax = 50

// loss is what a group can lose in a recovery. The order is from the worst to the least.
type loss int

const (
	lossAll loss = iota
	lossSinceMove
	lossRecent
	lossNone
)

func (l loss) String() string {
	return [...]string{
		"all messages; the queue is recreated empty",
		"all changes since the queue's replicas moved to the lost nodes",
		"recent changes that had not reached this replica",
		"none",
	}[l]
}

// describe returns the replica that a group is recovered from, and the possible loss.
func describe(p *recovery.Plan, o recovery.Outcome) (source string, _ loss) {
	switch {
	case o.Gone:
		return "no replica", lossAll
	case o.Old && o.Alone != "":
		return "an outdated replica on " + nameOf(p, o.Alone), lossSinceMove
	case o.Old:
		return "an outdated replica", lossSinceMove
	case o.Alone != "":
		return "the replica on " + nameOf(p, o.Alone), lossRecent
	}
	return "a majority of its replicas", lossNone
}

// previewRow is a line of the preview's table.
type previewRow struct {
	vhost, name, source string
	queues              int // 1, unless the queues' names are unknown
}

// printPlan prints the survivors, and the source replica and possible data loss of the metadata and each queue.
func printPlan(out io.Writer, p *recovery.Plan, allQueues bool) error {
	fmt.Fprintf(out, "Survivors: %s\nLost nodes, to be removed from the cluster: %s\n\n", namesOf(p, p.Survivors), namesOf(p, p.Lost))
	var rows [lossNone + 1][]previewRow
	for _, o := range p.Groups {
		source, l := describe(p, o)
		if o.Group == 0 {
			fmt.Fprintf(out, "The metadata (users, vhosts, queues, exchanges, bindings and policies) is recovered from %s.\nPossible data loss: %s\n\n", source, l)
			continue
		}
		rows[l] = append(rows[l], queueRows(o, p.Contents[o.Group], source)...)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "VHOST\tQUEUE\tRECOVERED FROM\tPOSSIBLE DATA LOSS")
	var counts [len(rows)]int
	hidden := 0
	for l, list := range rows {
		slices.SortFunc(list, func(a, b previewRow) int { return cmp.Or(cmp.Compare(a.vhost, b.vhost), cmp.Compare(a.name, b.name)) })
		for i, r := range list {
			if counts[l] += r.queues; i >= queuesShownMax && !allQueues {
				hidden += r.queues
			} else {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", r.vhost, r.name, r.source, loss(l))
			}
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if hidden > 0 {
		fmt.Fprintf(out, "... and %d more. To list them, add --all-queues.\n", hidden)
	}
	_, err := fmt.Fprintf(out, "\nQueues that lose all messages: %d. That can lose some: %d. That lose nothing: %d.\n",
		counts[lossAll], counts[lossSinceMove]+counts[lossRecent], counts[lossNone])
	return err
}

func queueRows(o recovery.Outcome, contents []recovery.Queue, source string) (rows []previewRow) {
	if contents == nil && o.Queues > 0 {
		return []previewRow{{"", fmt.Sprintf("(%d of group %d; a report from an older version has no names)", o.Queues, o.Group), source, o.Queues}}
	}
	for _, q := range contents {
		name := output.Printable(q.Name)
		if q.Kind != "" {
			name += " (" + q.Kind + ")"
		}
		rows = append(rows, previewRow{output.Printable(q.VHost), name, source, 1})
	}
	return rows
}

func namesOf(p *recovery.Plan, ids []string) string {
	var names []string
	for _, id := range ids {
		names = append(names, nameOf(p, id))
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}

func nameOf(p *recovery.Plan, id string) string { return output.Printable(cmp.Or(p.Names[id], id)) }
