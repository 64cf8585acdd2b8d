package nemesis

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Outcome is the result of one schedule.
type Outcome struct {
	kind         string
	confirmed    int
	violations   int           // number of violated guarantees
	outage       time.Duration // longest outage for clients that were guaranteed service
	recoveryTime time.Duration
}

// Table summarizes the outcomes of several schedules.
type Table []Outcome

// String formats the table with one line per kind.
func (t Table) String() string {
	byKind := map[string]Table{}
	var names []string
	confirmed, violations := 0, 0
	for _, o := range t {
		if byKind[o.kind] == nil {
			names = append(names, o.kind)
		}
		byKind[o.kind] = append(byKind[o.kind], o)
		confirmed += o.confirmed
		violations += o.violations
	}
	slices.Sort(names)
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "kind\truns\tviolations\toutage p50\tmax\thealed max\t")
	for _, name := range names {
		outcomes := byKind[name]
		var outages []time.Duration
		var recoveryTime time.Duration
		n := 0
		for _, o := range outcomes {
			outages = append(outages, o.outage)
			recoveryTime = max(recoveryTime, o.recoveryTime)
			n += o.violations
		}
		slices.Sort(outages)
		fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%s\t%s\t\n", name, len(outcomes), n, formatSeconds(outages[len(outages)/2]), formatSeconds(outages[len(outages)-1]), formatSeconds(recoveryTime))
	}
	w.Flush()
	fmt.Fprintf(&b, "%d messages confirmed, %d violations\n", confirmed, violations)
	return b.String()
}

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

// FailedOutcome returns the outcome of a schedule that did not finish.
func FailedOutcome(k Kind) Outcome { return Outcome{kind: k.Name, violations: 1} }
