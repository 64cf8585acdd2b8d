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
	description string
}

func (o outage) length() time.Duration { return o.to.Sub(o.from) }

func (o outage) String() string {
	return fmt.Sprintf("%s from %s to %s: %s", formatSeconds(o.length()), load.FormatTime(o.from), load.FormatTime(o.to), o.description)
}

// findOutages returns, longest first, the intervals in which a confirm was pending or a consumer received
// nothing, although the client's node and queue could reach a majority throughout.
func (r *Run) findOutages() (outages []outage) {
	addIfServed := func(node int, replicas []int, s span, description string) {
		if s.to.After(r.faultSpan.from) && s.to.Before(r.publishEnd) && r.history.ServesQueue(node, replicas, s.from, s.to) {
			outages = append(outages, outage{s, description})
		}
	}
	for _, m := range r.Messages {
		if m.ConfirmedAt.Sub(m.SentAt) > load.SilenceMin && !m.Deduplicated {
			addIfServed(m.Node, r.replicasOf(m), span{m.SentAt, m.ConfirmedAt}, m.ID+" waited for its confirm")
		}
	}
	busyQueues := map[string]bool{}
	for _, f := range r.flows {
		busyQueues[f.Queue] = !f.Sparse && f.Period > 0 && f.Exchange == ""
	}
	for _, s := range r.Silences {
		if busyQueues[s.Queue] {
			addIfServed(s.Node, r.replicas[s.Queue], span{s.From, s.To}, s.Consumer+" received nothing")
		}
	}
	slices.SortFunc(outages, func(a, b outage) int { return cmp.Compare(b.length(), a.length()) })
	return outages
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
		latency, latencyDetail := r.latencyMonitor.maxLatency(o.span)
		if o.to.Sub(r.history.LastChange(o.from, o.to)) > outageMax+outageSteps*latency && r.history.AllQuorate(r.faultSpan.from, o.to) {
			r.AddViolation("a majority serves its clients within 2 s", "%v (%s)", o, latencyDetail)
			return
		}
	}
}
