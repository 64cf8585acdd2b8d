package nemesis

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"warren/test/harness/load"
)

// outage is an interval in which clients that were guaranteed service received none.
type outage struct {
	span
	what string
}

func (o outage) length() time.Duration { return o.to.Sub(o.from) }

func (o outage) String() string {
	return fmt.Sprintf("%s from %s to %s: %s", seconds(o.length()), load.FormatTime(o.from), load.FormatTime(o.to), o.what)
}

// findOutages returns, longest first, the intervals in which a confirm was pending or a consumer received
// nothing, although the client's node and queue could reach a majority throughout.
func (r *Run) findOutages() (all []outage) {
	add := func(node int, replicas []int, s span, what string) {
		if s.to.After(r.fault.from) && s.to.Before(r.publishEnd) && r.history.Served(node, replicas, s.from, s.to) {
			all = append(all, outage{s, what})
		}
	}
	for _, m := range r.Messages {
		if m.Confirmed.Sub(m.Sent) > load.SilenceMin && !m.Copies {
			add(m.Node, r.replicasOf(m), span{m.Sent, m.Confirmed}, m.ID+" waited for its confirm")
		}
	}
	busy := map[string]bool{}
	for _, f := range r.flows {
		busy[f.Queue] = !f.Sparse && f.Period > 0 && f.Exchange == ""
	}
	for _, s := range r.Silences {
		if busy[s.Queue] {
			add(s.Node, r.replicas[s.Queue], span{s.From, s.To}, s.Consumer+" received nothing")
		}
	}
	slices.SortFunc(all, func(a, b outage) int { return cmp.Compare(b.length(), a.length()) })
	return all
}

const (
	// outageMax is the longest allowed outage after a fault that left every node with a majority. If links
	// fail repeatedly, it is measured from the last change.
	outageMax = 2 * time.Second
	// outageSteps is the number of sequential steps needed to restore service. The machine's latency is
	// allowed once per step.
	outageSteps = 5
)

// checkOutages reports outages that exceed the limit.
func (r *Run) checkOutages() {
	for _, o := range r.outages {
		latency, why := r.machine.lateness(o.span)
		if o.to.Sub(r.history.LastChange(o.from, o.to)) > outageMax+outageSteps*latency && r.history.AllQuorate(r.fault.from, o.to) {
			r.AddViolation("a majority serves its clients within 2 s", "%v (%s)", o, why)
			return
		}
	}
}
