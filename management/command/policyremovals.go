package command

import (
	"fmt"
	"strings"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// PolicyRemovals counts the messages that a policy change would remove from one or more queues. See api.Forecast.
type PolicyRemovals struct {
	Deleted       int64 `json:"deleted,omitempty"`
	DeadLettered  int64 `json:"dead_lettered,omitempty"`
	Estimated     bool  `json:"estimated,omitempty"`
	Exhausted     int64 `json:"exhausted,omitempty"`
	Expiring      int64 `json:"expiring,omitempty"`
	UnknownQueues int64 `json:"unknown_queues,omitempty"`

	remark string // about the dead-letter exchange; it continues the phrase for Deleted or DeadLettered
}

// removalsOf interprets the forecast for a queue of the proposed View.
func removalsOf(proposed *meta.View, q *meta.Queue, forecasts map[mq.QueueID]api.Forecast) PolicyRemovals {
	f, known := forecasts[q.ID]
	if !known {
		return PolicyRemovals{UnknownQueues: 1}
	}
	r := PolicyRemovals{Estimated: f.Estimated, Exhausted: f.Exhausted, Expiring: f.Expiring}
	kept, remark := PredictDeadLetters(proposed, q)
	if f.Removed > 0 {
		r.remark = remark
	}
	if kept {
		r.DeadLettered = f.Removed
	} else {
		r.Deleted = f.Removed
	}
	return r
}

// PredictDeadLetters reports whether the dead letters of a queue can reach another queue, with the condition or the obstacle.
func PredictDeadLetters(v *meta.View, q *meta.Queue) (kept bool, remark string) {
	rules := arguments.RulesOf(q)
	if !rules.DeadLetter || q.IsStream() {
		return false, ""
	}
	missingExchange, missingQueue := address.MissingDeadLetterTarget(v, q)
	exchange, _ := q.EffectiveArgs().String(arguments.DeadLetterExchange)
	switch {
	case rules.NeverDropped:
		return true, ""
	case missingExchange != "":
		return false, ", because the dead-letter exchange does not exist"
	case missingQueue != "":
		return false, ", because the dead-letter queue does not exist"
	case !hasDestinations(v, q.VHost, exchange):
		return false, ", because the dead-letter exchange has no bindings"
	case exchange == "" || v.Exchange(q.VHost, exchange).Type == "fanout":
		return true, ""
	}
	return true, ", but lost unless a binding matches them"
}

// hasDestinations reports whether an existing exchange can route any message.
func hasDestinations(v *meta.View, vhost, exchange string) bool {
	if exchange == "" {
		return true
	}
	for range v.BindingsFrom(vhost, exchange) {
		return true
	}
	_, hasAlternate := v.Exchange(vhost, exchange).EffectiveArgs().String(exchangePolicyKey)
	return hasAlternate
}

// SumRemovals returns the total of all changes.
func SumRemovals(changes []PolicyChange) (sum PolicyRemovals) {
	for _, c := range changes {
		sum.Deleted += c.Removals.Deleted
		sum.DeadLettered += c.Removals.DeadLettered
		sum.Estimated = sum.Estimated || c.Removals.Estimated
		sum.Exhausted += c.Removals.Exhausted
		sum.Expiring += c.Removals.Expiring
		sum.UnknownQueues += c.Removals.UnknownQueues
	}
	return sum
}

func (r PolicyRemovals) weight() int64 {
	return r.Deleted + r.DeadLettered + r.Exhausted + r.Expiring + r.UnknownQueues
}

// describe returns "" if nothing would be removed.
func (r PolicyRemovals) describe() string {
	var parts []string
	add := func(n int64, format string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf(format, n))
		}
	}
	about := ""
	if r.Estimated {
		about = "about "
	}
	add(r.Deleted, about+"%d deleted at once"+r.remark)
	add(r.DeadLettered, about+"%d dead-lettered at once"+r.remark)
	add(r.Exhausted, "%d already over the delivery limit")
	add(r.Expiring, "%d deleted with their queue if it stays unused")
	add(r.UnknownQueues, "unknown for %d of the queues, whose leader did not respond")
	return strings.Join(parts, "; ")
}
