package nemesis

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"warren/test/harness/load"
)

// outage is a time in which clients that were promised service had none.
type outage struct {
	span
	what string
}

func (o outage) length() time.Duration { return o.to.Sub(o.from) }

// String is for people.
func (o outage) String() string {
	return fmt.Sprintf("%s from %s to %s: %s", seconds(o.length()), load.Clock(o.from), load.Clock(o.to), o.what)
}

// findOutages are times without service of clients whose node had a majority, and
// whose queue could have one, all the while: a message waited for its confirm, or
// a consumer heard nothing. The first is the longest.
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
		busy[f.Queue] = !f.Rare && f.Period > 0 && f.Exchange == ""
	}
	for _, s := range r.Silences {
		if busy[s.Queue] {
			add(s.Node, r.replicas[s.Queue], span{s.From, s.To}, s.Consumer+" heard nothing")
		}
	}
	slices.SortFunc(all, func(a, b outage) int { return cmp.Compare(b.length(), a.length()) })
	return all
}

const (
	// outageMax is how long clients may go without service after a fault that has
	// taken no node's majority. Where links break again and again, it counts from the
	// last time.
	outageMax = 2 * time.Second
	// outageSteps is how many times what the machine was late by comes on top: that
	// many things are done one after the other until there is service again.
	outageSteps = 5
)

// checkOutages looks for times without service that are too long.
func (r *Run) checkOutages() {
	for _, o := range r.outages {
		late, why := r.machine.lateness(o.span)
		if o.to.Sub(r.history.Change(o.from, o.to)) > outageMax+outageSteps*late && r.history.Whole(r.fault.from, o.to) {
			r.Breach("a majority serves its clients within 2 s", "%v (%s)", o, why)
			return
		}
	}
}
