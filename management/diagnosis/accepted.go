package diagnosis

import (
	"fmt"
	"io"
	"slices"
	"time"

	"warren/fsm/acceptance"
	"warren/fsm/meta"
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
	view     role.View
	byKind   map[Kind][]*acceptance.Record
	patterns map[string]*meta.Pattern // compiled at their first use; nil if invalid
}

// AcceptancesOf returns all acceptances, because a finding is accepted for every operator who sees it.
func AcceptancesOf(v role.View, now time.Time) *Acceptances {
	a := &Acceptances{view: v, byKind: map[Kind][]*acceptance.Record{}, patterns: map[string]*meta.Pattern{}}
	for _, r := range acceptance.Stored(v.Unfiltered()) {
		if r.IsInForce(v.Unfiltered(), now.UnixMilli()) {
			a.byKind[Kind(r.Kind)] = append(a.byKind[Kind(r.Kind)], r)
		}
	}
	return a
}

// Covers reports whether the findings of a kind about an object are accepted.
func (a *Acceptances) Covers(kind Kind, vhost, object string) bool {
	return a.find(kind, vhost, object) != nil
}

func (a *Acceptances) find(kind Kind, vhost, object string) *acceptance.Record {
	if a == nil {
		return nil
	}

	for _, r := range a.byKind[kind] {
		if (r.VHost == "" || r.VHost == vhost) && a.matches(r, object) {
			return r
		}
	}
	return nil
}

func (a *Acceptances) matches(r *acceptance.Record, object string) bool {
	if r.Pattern == "" {
		return r.Object == object
	}

	p, isCompiled := a.patterns[r.Pattern]
	if !isCompiled {
		p, _ = meta.CompilePattern(r.Pattern) // Accept has checked it
		a.patterns[r.Pattern] = p
	}
	return p != nil && p.MatchString(object)
}

// without returns the findings that are not accepted.
func (a *Acceptances) without(findings []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool { return a.Covers(f.Kind, f.VHost, f.Object) })
}

// split separates the accepted findings, and gives the others their AcceptCommand.
func (a *Acceptances) split(findings []Finding) (open []Finding, accepted []AcceptedFinding) {
	if a == nil {
		return findings, nil
	}

	count := map[Kind]int{}
	for _, f := range findings {
		r := a.find(f.Kind, f.VHost, f.Object)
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
	switch s := f.Kind.scope(); {
	case s == ofCluster:
		return ctlCommand(words...)
	case s == ofOutage, f.Object == "":
		return ""
	case s == ofNode:
		return ctlCommandOn(f.Object, words...)
	case f.VHost == "": // a client that fails before it has a vhost
		return ctlCommandOn(f.Object, append(words, "--global")...)
	}
	return Name{f.VHost, f.Object}.command(words...)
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
