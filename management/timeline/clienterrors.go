package timeline

import (
	"cmp"
	"math"
	"net"
	"time"

	"warren/management/diagnosis"
	"warren/management/role"
)

// Series identifies the occurrences that can share an Event or an Entry. Only a client's error has more than a Subject.
type Series struct {
	Subject
	User, Action, Cause string
	Host, Via           string
}

// summary returns the series of an Entry.
func (e *Event) summary() Series {
	if e.Kind != ClientError {
		return Series{Subject: e.Subject}
	}

	s, series := Series{Subject: e.Subject, User: e.User, Action: e.Action}, e.AsClientError()
	s.Object, s.Cause = series.Summary()
	if e.IsOfStranger() {
		s.Host = e.host()
	}
	return s
}

// Series returns the series of an Event. The list of refusals tells more of them apart than the timeline does.
func (e *Event) Series() Series {
	s := e.summary()
	if !e.IsRefusal {
		return s
	}

	s.Host, s.Via = e.host(), e.Via
	if s.Object == e.Object { // otherwise the cause has a name that varies
		s.Cause = e.Detail
	}
	return s
}

func (f *Facts) host() string {
	host, _, _ := net.SplitHostPort(f.Address)
	return host
}

// ViewDetail is the mq.Event.Detail of a refused read by the web UI. The history gives it the action diagnosis.ViewAction.
const ViewDetail = "view in the web UI"

// IsOfStranger reports whether e is the error of a client that has not logged in, and has named no internal user.
func (e *Event) IsOfStranger() bool { return e.Kind == ClientError && e.User == "" }

// Client returns who is responsible for a client's error: its user, or the host of a stranger.
func (e *Event) Client() string {
	if e.IsOfStranger() {
		return cmp.Or(e.host(), AnyClient)
	}
	return e.User
}

// AnyClient stands for the clients whose errors were counted together.
const AnyClient = "*"

// AsClientError returns an Event of the kind ClientError in the form that package diagnosis judges.
func (e *Event) AsClientError() diagnosis.ClientError {
	vhost := e.VHost
	if e.VHostVersion == 0 { // a finding cannot be about a vhost that does not exist
		vhost = ""
	}

	return diagnosis.ClientError{
		Reason:     e.Reason,
		Action:     cmp.Or(e.Action, Request), // an older version may have dropped it
		VHost:      vhost,
		IsStranger: e.IsOfStranger(),
		ObjectType: e.ObjectType,
		Object:     e.Object,
		Client:     e.Client(),
		Cause:      e.Detail,
		Count:      e.Count,
		First:      time.UnixMilli(e.BeginMs),
		Last:       time.UnixMilli(e.EndMs),
		Level:      e.Level,
	}
}

// RecentClientErrors implements diagnosis.ClientErrors, with the entries that the timeline shows.
func (s *Service) RecentClientErrors(v role.View, vhost string) (all []diagnosis.ClientError) {
	q := Query{SinceMs: s.Clock.Now().Add(-diagnosis.ClientErrorGap).UnixMilli(), UntilMs: math.MaxInt64, VHost: vhost, Kinds: []Kind{ClientError}}
	var events []*Event
	for _, e := range s.Source.Events(q.SinceMs) {
		if e.Kind != ClientError || !q.selects(e) || !isVisible(v, e) {
			continue
		}

		// A login can fail before it names a vhost. It then concerns those of its user.
		if vhost == "" || e.VHost == vhost || v.Unfiltered().Permission(e.User, vhost) != nil {
			events = append(events, e)
		}
	}

	for _, x := range mergeObservations(events) {
		merged := *x.first
		merged.Facts = x.Facts
		all = append(all, merged.AsClientError())
	}
	return all
}
