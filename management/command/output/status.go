package output

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"warren/management/api"
)

// Status prints the tables of a status; nodes are shown by name. sections is printed before them.
func Status(out io.Writer, st api.Status, sections string) error {
	slices.SortFunc(st.Members, func(a, b api.Member) int { return strings.Compare(a.Name, b.Name) })
	names, down := map[string]string{}, map[string]bool{}
	for _, m := range st.Members {
		names[m.ID], down[m.ID] = m.Name, !m.Alive
	}
	name := func(id string) string {
		switch {
		case id == "":
			return "-"
		case names[id] != "":
			return names[id]
		}
		return id
	}
	fmt.Fprintf(out, "cluster %s (%s), as %s sees it; warren %s, up %v\n", st.Cluster, st.ClusterID, st.Node,
		st.Version, (time.Duration(st.UptimeMs) * time.Millisecond).Round(time.Second))
	if st.Level > 0 {
		fmt.Fprintf(out, "feature level %d\n", st.Level)
	}
	if st.LevelHeld {
		fmt.Fprintln(out, "upgrades do not raise that level until you run release_feature_level")
	}
	for _, m := range st.Members {
		if m.Level > 0 {
			fmt.Fprintf(out, "version of %s: %s\n", m.Name, Cell(m.Build()))
		}
	}
	if st.Replicas > 0 {
		fmt.Fprintf(out, "replicas: %d\n", st.Replicas)
	}
	fmt.Fprintf(out, "RabbitMQ version: %s\n", api.RabbitMQVersion) // Ansible uses this line to choose how to parse lists
	if st.FilesMax > 0 {
		fmt.Fprintf(out, "open files: %d of %d\n", st.Files, st.FilesMax)
	}
	if st.Standby != nil {
		fmt.Fprint(out, Standby(st.Standby))
	}
	if st.NotReady != "" {
		fmt.Fprintf(out, "not ready: %s\n", st.NotReady)
	}
	for _, warning := range st.Warnings {
		fmt.Fprintf(out, "warning: %s\n", warning)
	}
	fmt.Fprint(out, sections)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	zoneCell := func(string) string { return "" }
	if slices.ContainsFunc(st.Members, func(m api.Member) bool { return m.Zone != "" }) {
		zoneCell = func(zone string) string { return "\t" + cmp.Or(zone, "-") }
	}
	fmt.Fprintln(w, "\nMEMBER\tID\tADDRESS\tSTATE"+zoneCell("ZONE"))
	for _, m := range st.Members {
		state := "up"
		switch {
		case !m.Alive:
			state = "down"
		case m.Resting:
			state = "up, in maintenance"
		case m.Via != "":
			state = "up, relayed through " + name(m.Via)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s%s\n", m.Name, m.ID, m.Address, state, zoneCell(m.Zone))
	}
	fmt.Fprintln(w, "\nGROUP\tLEADER\tTERM\tCOMMIT\tAPPLIED\tREPLICAS")
	for _, g := range st.Groups {
		id := strconv.FormatUint(g.ID, 10)
		if g.ID == 0 {
			id = "0 (metadata)"
		}
		replicas := make([]string, len(g.Replicas))
		for i, r := range g.Replicas {
			if replicas[i] = name(r); down[r] {
				replicas[i] += "(down)"
			}
			if g.ID == 0 && g.Voters != nil && !slices.Contains(g.Voters, r) { // other groups have non-voters only during a change
				replicas[i] += "(non-voter)"
			}
		}
		slices.Sort(replicas)
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%s\n", id, name(g.Leader), g.Term, g.CommitIndex, g.AppliedIndex, strings.Join(replicas, " "))
	}
	printBudget(w, st.Budget)
	fmt.Fprintln(w, "\nVHOST\tQUEUE\tKIND\tGROUP\tLEADER\tREADY\tUNACKED\tCONSUMERS")
	for _, q := range st.Queues {
		group := "-"
		if q.Group != 0 {
			group = strconv.FormatUint(q.Group, 10)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", Printable(q.VHost), Printable(q.Name), queueKind(q), group, name(q.Leader),
			formatCount(q.Ready), formatCount(q.Unacked), formatCount(q.Consumers))
	}
	if omitted := st.QueuesTotal - len(st.Queues); omitted > 0 {
		fmt.Fprintf(w, "... and %d more queues; use --queues to show them\n", omitted)
	}
	return w.Flush()
}

// printBudget prints the use of the memory budget.
func printBudget(w io.Writer, accounts []api.BudgetAccount) {
	if len(accounts) > 0 {
		fmt.Fprintln(w, "\nMEMORY HOLDER\tUSED MiB\tLIMIT MiB\tWAITING")
	}
	for _, a := range accounts {
		limit := "-"
		if a.Limit > 0 {
			limit = fmt.Sprintf("%.1f", float64(a.Limit)/(1<<20))
		}
		fmt.Fprintf(w, "%s\t%.1f\t%s\t%d\n", a.Holder, float64(a.Used)/(1<<20), limit, a.Waiting)
	}
}

func queueKind(q api.Queue) string {
	switch {
	case q.Exclusive:
		return "exclusive"
	case q.Durable:
		return "durable"
	}
	return "transient"
}

// formatCount formats a count; a negative one is unknown.
func formatCount(n int64) string {
	if n < 0 {
		return "?"
	}
	return strconv.FormatInt(n, 10)
}
