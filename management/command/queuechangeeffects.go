package command

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/role"
	"warren/mq"
	"warren/mq/queuearg"
)

// changeEffects interprets the change of one queue for its operator.
type changeEffects struct {
	view          *meta.View
	visibility    *role.Visibility
	before, after *meta.Queue
	differences   []meta.Difference
	removals      PolicyRemovals
	route         DeadLetterRoute
	isPermanent   bool
}

func (e *changeEffects) removed() int64 {
	return e.removals.Deleted + e.removals.DeadLettered + e.removals.Exhausted
}

func (e *changeEffects) removedTo() string {
	isKept := e.after.IsKeptOnDeletion() && e.view.TrashRetentionMs() > 0 && !e.isPermanent
	switch {
	case e.removed() == 0:
		return ""
	case e.isDeadLettered():
		return api.RemovedToDeadLetterExchange
	case isKept:
		return api.RemovedToTrash
	}
	return api.RemovedToNowhere
}

// isDeadLettered reports whether the removed messages can reach another queue, or wait until they can.
func (e *changeEffects) isDeadLettered() bool {
	hasDestination, _ := PredictDeadLetters(e.view, e.after)
	isDropped := e.route == RouteToNoQueue || e.route == RouteToSameQueue
	return hasDestination && (!isDropped || arguments.RulesOf(e.after).NeverDropped)
}

// notes returns a sentence for each effect that the old and new values do not show.
func (e *changeEffects) notes() []string {
	notes := []string{e.noteOnCount(), e.noteOnTrash()}
	for _, d := range e.differences {
		notes = append(notes, e.noteOnPolicy(d), noteOnSupport(d))
	}
	notes = append(notes, e.noteOnDeadLetters(), e.noteOnAcknowledged(), e.noteOnExpiry(), e.noteOnTTL(), e.noteOnSingleActive())
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" })
}

func (e *changeEffects) noteOnCount() string {
	r := e.removals
	overLength := r.Deleted + r.DeadLettered
	switch {
	case r.UnknownQueues > 0:
		return "The queue's leader did not respond, so the number of removed messages is unknown."
	case r.Estimated:
		return "The number of removed messages is an estimate."
	case overLength > 0 && r.Exhausted > 0:
		return "A message that is over both the length limit and the delivery limit is counted twice."
	}
	return ""
}

func (e *changeEffects) noteOnTrash() string {
	wouldBeKept := e.removedTo() == api.RemovedToNowhere && e.after.IsKeptOnDeletion() && !e.isPermanent
	if !wouldBeKept {
		return ""
	}
	return "The trash is off, so nothing can bring back the removed messages. set_trash_retention turns it on for later changes."
}

// noteOnSupport tells if an argument is only stored. It may be a program's own, so the change does not refuse it.
func noteOnSupport(d meta.Difference) string {
	switch row := queuearg.Argument(d.Name); {
	case d.New == nil || d.Name == "durable":
	case row.Name == "":
		return fmt.Sprintf("Warren does not know the argument '%s', so it has no effect.", d.Name)
	case row.Support == queuearg.Ignored:
		return fmt.Sprintf("Warren accepts %s for compatibility, and it has no effect.", d.Name)
	}
	return ""
}

// noteOnPolicy tells if a policy keeps a new value, or the lack of one, from taking effect.
func (e *changeEffects) noteOnPolicy(d meta.Difference) string {
	effective, isSet := e.after.EffectiveArgs().Get(d.Name)
	value := api.FieldJSON(effective)
	if !isSet || bytes.Equal(value, api.FieldJSON(d.New)) {
		return ""
	}

	p := e.after.PolicyBehind(d.Name)
	if p == nil {
		return ""
	}
	return fmt.Sprintf("The %s '%s' sets %s to %s, and that value applies.", policyKind(p.Operator), p.Name, strings.TrimPrefix(d.Name, "x-"), value)
}

// noteOnDeadLetters tells if dead letters would reach no queue, provided that the change makes or redirects any.
func (e *changeEffects) noteOnDeadLetters() string {
	isRedirected := slices.ContainsFunc(e.differences, func(d meta.Difference) bool {
		return d.Name == arguments.DeadLetterExchange || d.Name == arguments.DeadLetterRoutingKey
	})
	exchange, hasExchange := e.after.EffectiveArgs().String(arguments.DeadLetterExchange)
	if !hasExchange || !isRedirected && e.removed() == 0 {
		return ""
	}

	fate := "Dead letters are dropped"
	if arguments.RulesOf(e.after).NeverDropped {
		fate = "Dead letters wait"
	}
	key, hasKey := e.after.EffectiveArgs().String(arguments.DeadLetterRoutingKey)
	missingExchange, missingQueue := address.MissingDeadLetterTarget(e.view, e.after)

	// A restricted user must not learn which other objects exist.
	vhost := e.after.VHost
	switch {
	case exchange == "" && !hasKey:
		return "Without " + arguments.DeadLetterRoutingKey + ", the default exchange sends each dead letter to the queue that its own routing key names. " +
			"If that is this queue, the message is dropped, unless a consumer has rejected it."
	case missingQueue != "" && e.visibility.Queue(vhost, missingQueue):
		return fmt.Sprintf("The dead-letter queue '%s' does not exist. %s until it does.", missingQueue, fate)
	case e.route == RouteToSameQueue && (exchange == "" || e.visibility.Exchange(vhost, exchange)):
		return fmt.Sprintf("The dead-letter routing key '%s' leads only back to this queue. %s, unless a consumer has rejected them.", key, fate)
	case exchange == "" || !e.visibility.Exchange(vhost, exchange):
		return ""
	case missingExchange != "":
		return fmt.Sprintf("The dead-letter exchange '%s' does not exist. %s until it does.", exchange, fate)
	case !hasDestinations(e.view, vhost, exchange):
		return fmt.Sprintf("The dead-letter exchange '%s' has no bindings. %s until it has one.", exchange, fate)
	case e.route == RouteToNoQueue:
		return fmt.Sprintf("The dead-letter exchange '%s' routes the key '%s' to no queue. %s until a binding matches it.", exchange, key, fate)
	}
	return ""
}

func (e *changeEffects) noteOnAcknowledged() string {
	oldMs, newMs := arguments.KeepAcksMs(e.before), arguments.KeepAcksMs(e.after)
	switch {
	case newMs >= oldMs:
		return ""
	case newMs == 0:
		return "Without " + queuearg.KeepAcknowledged + ", the queue erases the acknowledged messages that it keeps. The trash does not get them."
	}
	return fmt.Sprintf("The queue erases the acknowledged messages that it has kept for more than %v. The trash does not get them.", mq.Duration(newMs))
}

func (e *changeEffects) noteOnExpiry() string {
	oldMs, newMs := arguments.Expires(e.before), arguments.Expires(e.after)
	if newMs < 0 || newMs == oldMs {
		return ""
	}

	note := fmt.Sprintf("The queue is deleted once it has been unused for %v.", mq.Duration(newMs))
	if e.removals.Expiring > 0 {
		note += fmt.Sprintf(" It has no consumers, and %s.", formatCount(uint64(e.removals.Expiring), "message"))
	}
	return note
}

func (e *changeEffects) noteOnTTL() string {
	if arguments.MessageTTL(e.before) == arguments.MessageTTL(e.after) {
		return ""
	}
	return "The messages in the queue keep the TTL with which they arrived. The change applies to later ones. " +
		"If the TTL is removed or raised, a durable queue puts those that expire into the trash, unless they become dead letters."
}

func (e *changeEffects) noteOnSingleActive() string {
	if arguments.SingleActive(e.before) || !arguments.SingleActive(e.after) {
		return ""
	}
	return "Deliveries to the active consumer wait until the other consumers have settled the messages that they hold."
}
