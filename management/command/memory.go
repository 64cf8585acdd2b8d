package command

import (
	"context"
	"fmt"
	"strconv"
	"text/tabwriter"

	"warren/management/api"
	"warren/management/client"
)

// memory answers status --memory: a row for each owner.
func (t *task) memory() (reply api.Reply) {
	f := t.node.OwnFigures()
	for _, o := range f.MemoryOwners() {
		reply.Rows = append(reply.Rows, api.Row{"owner": o.Name, "bytes": o.Bytes, "what": o.What})
	}
	return reply
}

// memory shows who has the memory of a node.
func memory(ctx context.Context, l *Line) error {
	reply, err := l.send(ctx)
	if err != nil {
		return err
	}
	if len(reply.Rows) == 0 || reply.Rows[0]["owner"] == nil {
		return client.Fail(api.ExitUnavailable, "the node is of a version without --memory: upgrade it, or see its /metrics/memory-breakdown")
	}
	if l.option("json") == "true" || l.formatter() == "json" {
		return l.printJSON([]string{"owner", "bytes", "what"}, reply.Rows)
	}
	w, total := tabwriter.NewWriter(l.Out, 0, 0, 2, ' ', 0), 0.0
	fmt.Fprintf(w, "OWNER\t%8s  WHAT\n", "MiB")
	for _, row := range reply.Rows {
		bytes, err := strconv.ParseFloat(cell(row["bytes"]), 64)
		if err != nil {
			return fmt.Errorf("read the node's memory: %w", err)
		}
		total += bytes
		fmt.Fprintf(w, "%s\t%8.1f  %s\n", cell(row["owner"]), bytes/(1<<20), cell(row["what"]))
	}
	fmt.Fprintf(w, "total\t%8.1f\n", total/(1<<20))
	return w.Flush()
}
