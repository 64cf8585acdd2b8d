package score

import (
	"fmt"
	"strings"
	"text/tabwriter"
)

// Table formats the cells of one surrounding, with a column for each broker. The wrong results follow it.
func Table(surrounding string, cells []*Cell) string {
	var table, problems strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 1, ' ', 0)
	brokers := cells[0].Brokers
	fmt.Fprint(w, strings.ToUpper(surrounding))
	for _, b := range brokers {
		fmt.Fprintf(w, "\t| %s", b.Name)
	}
	fmt.Fprintf(w, "\t|\t\n%s\t| rounds\tverdict\n", strings.Repeat("\t|  jobs/s  p50 ms  p90 ms", len(brokers)))
	for _, c := range cells {
		fmt.Fprint(w, c.Application)
		for _, b := range brokers {
			runs := c.Runs[b]
			fmt.Fprintf(w, "\t| %s", runs.medians())
			if runs.problem() != "" {
				wrong := len(runs) - len(runs.right())
				fmt.Fprintf(&problems, "  %s on %s, in %d of %d runs: %s\n", c.Application, b.Name, wrong, len(runs), runs.problem())
			}
		}
		verdict, reason := c.Judge()
		fmt.Fprintf(w, "\t| %d\t%s  %s\n", len(c.Runs[brokers[0]]), verdict, reason)
	}
	w.Flush()
	return table.String() + problems.String()
}

func (s Series) medians() string {
	if len(s.right()) == 0 {
		return "  wrong result"
	}
	rate := 1 / median(s.values(Result.timePerJob)).Seconds()
	p50, p90 := median(s.values(Result.p50)), median(s.values(Result.p90))
	return fmt.Sprintf("%7.1f %7.1f %7.1f", rate, 1000*p50.Seconds(), 1000*p90.Seconds())
}
