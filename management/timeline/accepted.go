package timeline

import (
	"cmp"
	"strings"

	"warren/management/diagnosis"
)

// withAcceptances turns the incidents of accepted findings into notices. The stored events keep their level, so they are
// incidents again when the acceptance ends.
func withAcceptances(events []*Event, a *diagnosis.Acceptances) []*Event {
	result := make([]*Event, len(events))
	for i, e := range events {
		result[i] = e
		if !e.isIncident() || !e.isCoveredBy(a) {
			continue
		}

		notice := *e
		notice.Level, notice.Detail = diagnosis.Notice, strings.TrimSuffix("accepted; "+e.Detail, "; ")
		result[i] = &notice
	}
	return result
}

func (e *Event) isCoveredBy(a *diagnosis.Acceptances) bool {
	if e.Kind == ClientError {
		return a.CoversError(new(e.AsClientError()))
	}

	kind, object := e.findingKind(), e.findingObject()

	// The event does not say whether its exchange is a delayed one, whose finding is about lost messages.
	if kind == diagnosis.Unroutable && a.Covers(diagnosis.MessagesLost, e.VHost, object) {
		return true
	}
	return a.Covers(kind, e.VHost, object)
}

// findingKind returns the kind of finding that reports the same fact, or "".
func (s *Subject) findingKind() diagnosis.Kind {
	switch {
	case s.Kind == Finding:
		return diagnosis.Kind(s.Reason)
	case s.Kind == Node && s.Reason == Unreachable:
		return diagnosis.NodeDown
	case s.Kind == Alarm && s.Reason == "memory":
		return diagnosis.MemoryAlarm
	case s.Kind == Alarm:
		return diagnosis.DiskAlarm
	case s.Kind != Dropped:
		return ""
	case s.Reason == "unroutable", s.Reason == "returned":
		return diagnosis.Unroutable
	case s.Reason == "refused":
		return diagnosis.QueueFull
	}
	return diagnosis.MessagesLost
}

func (e *Event) findingObject() string {
	if e.ObjectType == "exchange" {
		return cmp.Or(e.Object, DefaultExchange)
	}
	return e.Object
}
