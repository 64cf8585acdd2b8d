package diagnosis

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"warren/fsm/acceptance"
	"warren/internal/timetext"
	"warren/management/role"
)

// AcceptedFinding is a Finding that counts neither for the level nor for the headline of its Report.
type AcceptedFinding struct {
	Finding
	// Acceptance is nil for an operator who may not see it.
	Acceptance *Acceptance `json:"acceptance,omitempty"`
}

// Acceptances are those that are in force during one request. They belong to one goroutine. A nil pointer has none.
type Acceptances struct {
	view      role.View
	byObject  map[acceptance.Target]*acceptance.Record
	patterns  map[acceptance.Target][]*acceptance.Record // by kind and vhost
	matched   map[acceptance.Target]*acceptance.Record   // the results of the patterns so far
	stepsLeft map[string]int                             // by the vhost of the patterns; see matchStepsMax
}

// AcceptancesOf returns all acceptances, because a finding is accepted for every operator who sees it.
func AcceptancesOf(v role.View, now time.Time) *Acceptances {
	records := slices.DeleteFunc(acceptance.Stored(v.Unfiltered()), func(r *acceptance.Record) bool {
		return !r.IsInForce(v.Unfiltered(), now.UnixMilli())
	})
	return indexAcceptances(v, records)
}

func indexAcceptances(v role.View, records []*acceptance.Record) *Acceptances {
	a := &Acceptances{
		view:      v,
		byObject:  map[acceptance.Target]*acceptance.Record{},
		patterns:  map[acceptance.Target][]*acceptance.Record{},
		matched:   map[acceptance.Target]*acceptance.Record{},
		stepsLeft: map[string]int{},
	}
	for _, r := range records {
		if r.Pattern == "" {
			a.byObject[r.Target] = r
			continue
		}

		key := acceptance.Target{Kind: r.Kind, VHost: r.VHost}
		a.patterns[key], a.stepsLeft[r.VHost] = append(a.patterns[key], r), 0
	}

	// Equal shares keep the patterns of one vhost from disabling those of another.
	for vhost := range a.stepsLeft {
		a.stepsLeft[vhost] = matchStepsMax / len(a.stepsLeft)
	}
	return a
}

// Covers reports whether the findings of a kind about an object are accepted.
func (a *Acceptances) Covers(kind Kind, vhost, object string) bool {
	return a.find(&Finding{Kind: kind, VHost: vhost, Object: object}) != nil
}

// CoversError reports whether the finding of a client's error is accepted.
func (a *Acceptances) CoversError(e *ClientError) bool {
	if a == nil || len(a.byObject)+len(a.patterns) == 0 {
		return false
	}

	_, object := e.subject()
	return a.find(&Finding{Kind: FailingClient, VHost: e.VHost, Object: object, ErrorID: e.id()}) != nil
}

func (a *Acceptances) find(f *Finding) *acceptance.Record {
	// The errors that share a finding are those that are not accepted.
	if a == nil || f.Kind == FailingClient && f.ErrorID == "" {
		return nil
	}

	for _, vhost := range []string{f.VHost, ""} {
		target := acceptance.Target{Kind: string(f.Kind), VHost: vhost, Object: f.Object}
		oneError := acceptance.Target{Kind: string(f.Kind), VHost: vhost, Object: cmp.Or(f.ErrorID, f.Object)}
		if r := cmp.Or(a.byObject[oneError], a.byObject[target], a.findPattern(target)); r != nil {
			return r
		}
	}
	return nil
}

// findPattern skips the patterns that the request cannot afford any more, so that their findings count again.
func (a *Acceptances) findPattern(t acceptance.Target) *acceptance.Record {
	records := a.patterns[acceptance.Target{Kind: t.Kind, VHost: t.VHost}]
	if r, isKnown := a.matched[t]; isKnown || len(records) == 0 {
		return r
	}

	a.matched[t] = nil
	for _, r := range records {
		p := compiledPatterns.get(r.Pattern)
		steps := p.stepsFor(t.Object)
		if steps == 0 || steps > a.stepsLeft[t.VHost] {
			continue
		}

		a.stepsLeft[t.VHost] -= steps
		if p.MatchString(t.Object) {
			a.matched[t] = r
			break
		}
	}
	return a.matched[t]
}

// without returns the findings that are not accepted.
func (a *Acceptances) without(findings []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool { return a.find(&f) != nil })
}

// split separates the accepted findings, and gives the others their AcceptCommand.
func (a *Acceptances) split(findings []Finding) (open []Finding, accepted []AcceptedFinding) {
	if a == nil {
		return findings, nil
	}

	count := map[Kind]int{}
	for _, f := range findings {
		r := a.find(&f)
		if r == nil {
			f.AcceptCommand = a.acceptCommand(&f)
			open = append(open, f)
			continue
		}

		if count[f.Kind]++; count[f.Kind] <= findingsPerKindMax {
			accepted = append(accepted, AcceptedFinding{f, showAcceptance(a.view, r)})
		}
	}
	return open, accepted
}

// acceptCommand returns "" unless the operator can accept the finding.
func (a *Acceptances) acceptCommand(f *Finding) string {
	if !mayAccept(a.view, f.VHost) {
		return ""
	}

	words := []string{"accept_finding", "--for", "1w", string(f.Kind)}
	object := cmp.Or(f.ErrorID, f.Object)
	switch s := f.Kind.scope(); {
	case s == ofCluster:
		return ctlCommand(words...)
	case s == ofOutage, object == "", f.Kind == FailingClient && f.ErrorID == "":
		return ""
	case s == ofNode:
		return ctlCommandOn(object, words...)
	case f.VHost == "": // a client that fails before it has a vhost
		return ctlCommandOn(object, append(words, "--global")...)
	}
	return Name{f.VHost, object}.command(words...)
}

// printAccepted writes the accepted findings, and how to accept the first warning of each kind.
func (r *Report) printAccepted(w io.Writer, printable func(string) string) {
	count := map[Kind]int{}
	for _, f := range r.Accepted {
		count[f.Kind]++
		if count[f.Kind] == printedPerKindMax+1 {
			fmt.Fprintf(w, "\n... and more accepted findings of the kind %s; use --formatter json or --vhost to see them\n", printable(string(f.Kind)))
		}
		if count[f.Kind] > printedPerKindMax {
			continue
		}

		location := ""
		if f.VHost != "" {
			location = " (vhost " + printable(f.VHost) + ")"
		}
		fmt.Fprintf(w, "\nACCEPTED%s: %s\n", location, printable(f.Text))
		if f.Acceptance != nil {
			fmt.Fprintf(w, "  %s\n", f.Acceptance.Describe(printable))
		}
	}

	heading, isShown := "\nIf a finding is expected, accept it for a time, or for good without --for:\n", map[Kind]bool{}
	for _, f := range r.Findings {
		if f.Level != Notice && f.AcceptCommand != "" && !isShown[f.Kind] {
			fmt.Fprintf(w, "%s    %s\n", heading, printable(f.AcceptCommand))
			heading, isShown[f.Kind] = "", true
		}
	}
}

// Describe returns the author, the term, the ID and the note, for a terminal.
func (a *Acceptance) Describe(printable func(string) string) string {
	text := fmt.Sprintf("Accepted by %s %s (ID %s).", printable(a.User), timetext.FormatExpiry(a.UntilMs), printable(a.ID))
	if a.Note != "" {
		text += " Note: " + printable(a.Note)
	}
	return text
}
