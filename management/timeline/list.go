package timeline

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/management/diagnosis"
	"warren/management/role"
)

// takeoverTime is the longest time between one node's last observation of an event and another node's first.
const takeoverTime = 2 * time.Minute

// Entry is an event as an operator sees it, merged from the observations of all nodes.
type Entry struct {
	Facts
	diagnosis.Phrase
	SeenBy []string `json:"seen_by,omitempty"`

	first *Event
}

// Listing is the result of a Query.
type Listing struct {
	Entries []*Entry `json:"events"` // the oldest first
	// More is the number of entries beyond the query's limit.
	More int `json:"more"`
	// Omitted lists the kinds of which the period had more events than nodes keep.
	Omitted []string `json:"omitted"`
	// Temporary is the number of events that only Query.Temporary lists.
	Temporary int `json:"temporary"`
}

// List returns the events that an operator may see. It asks no other node.
func (s *Service) List(v role.View, q Query) Listing {
	l := Listing{Omitted: []string{}}
	var events []*Event
	all := withAcceptances(withAudits(s.Source.Events(0), v), diagnosis.AcceptancesOf(v, s.Clock.Now()))
	related := indexEvents(all, q.Queue)
	for _, e := range all {
		switch {
		case !q.selects(e), related.isOtherPolicy(e), related.repeatsNodeEvent(e):
		case e.Kind == Omitted:
			if e.Reason != string(ClientError) || role.AdministersAny(v.Unfiltered(), v.Visibility.User) {
				l.Omitted = append(l.Omitted, e.Reason)
			}
		case !isVisible(v, e):
		case q.hidesAsTemporary(e):
			l.Temporary++
		default:
			events = append(events, e)
		}
	}
	slices.Sort(l.Omitted)
	l.Omitted = slices.Compact(l.Omitted)
	merged := mergeObservations(events)
	l.Entries = limitFairly(merged, q.Limit)
	l.More = len(merged) - len(l.Entries)
	for _, x := range l.Entries {
		if related.isLossByQueueExpiry(x.first) {
			x.Detail = "unused for its x-expires period"
		}
		x.hideDetails(v.Visibility)
		x.Phrase = x.describe()
	}
	return l
}

// ChangeOf returns the event for a change.
func ChangeOf(a meta.Audit) *Event {
	objectType, _, _ := strings.Cut(a.Action, ".")
	return &Event{Facts: Facts{
		Subject: Subject{Kind: Change, Reason: a.Action, VHost: a.VHost, ObjectType: objectType, Object: a.Name},
		Level:   diagnosis.Notice,
		BeginMs: a.TimeMs,
		EndMs:   a.TimeMs,
		State:   Ended,
		Count:   uint64(1 + a.Others),
		Detail:  strings.TrimSpace(a.Detail),
		User:    a.User,
		Address: a.Address,
		Via:     a.Via,
	}}
}

// withAudits adds the changes that only the metadata have: those made through a node that crashed
// before it had passed them on.
func withAudits(events []*Event, v role.View) []*Event {
	type key struct {
		Subject
		address string
	}
	known := map[key]bool{}
	for _, e := range events {
		if e.Kind == Change {
			known[key{e.Subject, e.Address}] = true
		}
	}
	for _, a := range v.Audits() {
		e := ChangeOf(a)
		e.VHostVersion = v.Unfiltered().VHostVersion(a.VHost)
		if !known[key{e.Subject, e.Address}] {
			events = append(events, e)
		}
	}
	return events
}

func (f *Facts) isIncident() bool { return f.Level != diagnosis.Notice }

// Escalate turns a notice into the incident that continues it.
func (f *Facts) Escalate(next *Facts) {
	if !f.isIncident() && next.isIncident() {
		f.Level, f.Detail = next.Level, next.Detail
	}
}

// mergeObservations orders events by time, and joins the overlapping observations of one occurrence.
func mergeObservations(events []*Event) (entries []*Entry) {
	slices.SortStableFunc(events, func(a, b *Event) int { return cmp.Compare(a.BeginMs, b.BeginMs) })
	latest := map[Series]*Entry{}
	for _, e := range events {
		x := latest[e.summary()]
		if x != nil && x.isContinuedBy(e) {
			x.extend(e)
		} else {
			x = &Entry{Facts: e.Facts, first: e}
			latest[e.summary()] = x
			entries = append(entries, x)
		}
		if e.Node != "" && !slices.Contains(x.SeenBy, e.Node) {
			x.SeenBy = append(x.SeenBy, e.Node)
			slices.Sort(x.SeenBy)
		}
	}
	return entries
}

func (x *Entry) isContinuedBy(e *Event) bool {
	if x.Kind == Finding && x.State == EndUnknown {
		return e.BeginMs <= x.EndMs+takeoverTime.Milliseconds()
	}
	if x.Kind == ClientError { // a client that retries may reach another node each time
		return e.BeginMs <= x.EndMs+diagnosis.ClientErrorGap.Milliseconds()
	}
	return x.Kind != Change && (x.State == Ongoing || e.BeginMs <= x.EndMs)
}

func (x *Entry) extend(e *Event) {
	if x.State != Ongoing && (e.State == Ongoing || e.EndMs >= x.EndMs) {
		x.State = e.State
	}
	x.EndMs = max(x.EndMs, e.EndMs)
	x.Escalate(&e.Facts)
	x.Unrecorded += e.Unrecorded
	if x.Kind == Outage { // all nodes count the same queues
		x.Count = max(x.Count, e.Count)
	} else {
		x.Count += e.Count
	}
}

// limitFairly keeps the latest entries of each reason, so that a flood does not hide the rest.
func limitFairly(entries []*Entry, limit int) []*Entry {
	newer, ranks := map[[3]string]int{}, map[*Entry]int{}
	var byRank []*Entry
	for _, x := range slices.Backward(entries) {
		group := [3]string{x.first.Class(), x.Reason}
		if x.Kind == ClientError {
			group[2] = x.User
		}
		ranks[x] = newer[group]
		newer[group]++
		byRank = append(byRank, x)
	}
	slices.SortStableFunc(byRank, func(a, b *Entry) int { return ranks[a] - ranks[b] })
	isExcess := map[*Entry]bool{}
	for _, x := range byRank[min(limit, len(byRank)):] {
		isExcess[x] = true
	}
	return slices.DeleteFunc(append([]*Entry{}, entries...), func(x *Entry) bool { return isExcess[x] })
}
