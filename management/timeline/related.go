package timeline

import (
	"fmt"
	"slices"

	"warren/fsm/meta"
	"warren/management/diagnosis"
	"warren/mq"
)

// observationLagMs is how far apart the events of one occurrence can be, since findings are only sampled.
const observationLagMs = 15_000

type objectName struct{ vhost, name string }

// relatedEvents interprets an event by the other events of its object.
type relatedEvents struct {
	byNode   map[string][]*Event
	expiries map[objectName][]*Event
	// policyMatches tells whether any recorded pattern of a policy matches the queue of the query.
	policyMatches map[objectName]bool
}

func indexEvents(events []*Event, queue string) relatedEvents {
	r := relatedEvents{map[string][]*Event{}, map[objectName][]*Event{}, map[objectName]bool{}}
	for _, e := range events {
		name := objectName{e.VHost, e.Object}
		switch {
		case e.Kind == Node:
			r.byNode[e.Object] = append(r.byNode[e.Object], e)
		case e.Kind == QueueDeleted && e.Reason == "unused":
			r.expiries[name] = append(r.expiries[name], e)
		case e.Reason == "policy.set" && queue != "":
			r.policyMatches[name] = r.policyMatches[name] || mayMatchPattern(meta.UnmarkPermanent(e.Detail), queue)
		}
	}
	return r
}

// mayMatchPattern reads the pattern from the meta.Audit.Detail of a policy, which may be truncated.
func mayMatchPattern(detail, queue string) bool {
	var text string
	_, err := fmt.Sscanf(detail, "pattern %q", &text)
	if err != nil {
		return true
	}
	pattern, err := meta.CompilePattern(text)
	return err != nil || pattern.MatchString(queue)
}

// isOtherPolicy reports whether e is about a policy for other queues than that of the query.
func (r relatedEvents) isOtherPolicy(e *Event) bool {
	matches, isKnown := r.policyMatches[objectName{e.VHost, e.Object}]
	return e.ObjectType == "policy" && isKnown && !matches
}

// repeatsNodeEvent reports whether e only says that a node did not respond while it stopped, started or was unreachable.
func (r relatedEvents) repeatsNodeEvent(e *Event) bool {
	return e.Reason == string(diagnosis.NodeUnresponsive) && slices.ContainsFunc(r.byNode[e.Object], e.isDuring)
}

// isLossByQueueExpiry reports whether e counts the messages of a queue that x-expires has deleted.
func (r relatedEvents) isLossByQueueExpiry(e *Event) bool {
	return e.Reason == mq.QueueDeleted.String() && slices.ContainsFunc(r.expiries[objectName{e.VHost, e.Object}], e.isDuring)
}

func (e *Event) isDuring(other *Event) bool {
	endsInTime := other.State == Ongoing || e.State != Ongoing && e.EndMs <= other.EndMs+observationLagMs
	return endsInTime && e.BeginMs >= other.BeginMs-observationLagMs
}
