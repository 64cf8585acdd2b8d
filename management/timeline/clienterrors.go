package timeline

import (
	"cmp"
	"math"
	"net"
	"strings"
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

// summary returns the series of an Entry. Causes that differ only in their numbers, such as sizes or tags, are one.
func (e *Event) summary() Series {
	if e.Kind != ClientError {
		return Series{Subject: e.Subject}
	}

	cause := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, e.Detail)
	return Series{Subject: e.Subject, User: e.User, Action: e.Action, Cause: cause}
}

// Series returns the series of an Event. The list of refusals tells more of them apart than the timeline does.
func (e *Event) Series() Series {
	if e.IsRefusal {
		return Series{Subject: e.Subject, User: e.User, Action: e.Action, Cause: e.Detail, Host: e.host(), Via: e.Via}
	}
	return e.summary()
}

func (f *Facts) host() string {
	host, _, _ := net.SplitHostPort(f.Address)
	return host
}

// Client returns who is responsible for a client's error. Anybody can invent the names of users, so for those it is the host.
func (e *Event) Client() string {
	if e.UnknownUser {
		return cmp.Or(e.host(), anyClient)
	}
	return cmp.Or(e.User, anyClient)
}

// anyClient stands for the clients whose errors were counted together.
const anyClient = "*"

// AsClientError returns an Event of the kind ClientError in the form that package diagnosis judges.
func (e *Event) AsClientError() diagnosis.ClientError {
	return diagnosis.ClientError{
		Reason:     e.Reason,
		Action:     e.Action,
		VHost:      e.VHost,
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
	q := Query{SinceMs: time.Now().Add(-diagnosis.ClientErrorGap).UnixMilli(), UntilMs: math.MaxInt64, VHost: vhost, Kinds: []Kind{ClientError}}
	var events []*Event
	for _, e := range s.Source.Events(q.SinceMs) {
		if e.Kind == ClientError && q.selects(e) && isVisible(v, e) {
			events = append(events, e)
		}
	}

	for _, x := range mergeObservations(events) {
		merged := *x.first
		merged.Facts = x.Facts
		if merged.VHostVersion == 0 { // a finding cannot be about a vhost that does not exist
			merged.VHost = ""
		}
		all = append(all, merged.AsClientError())
	}
	return all
}
