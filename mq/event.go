package mq

import "cmp"

// ActionLogin is the Action of a login.
const ActionLogin = "login"

// Event is an audit record of a login, a refusal or a change. It never contains a password, token or message.
type Event struct {
	Action string // ActionLogin, or a method name such as queue.declare
	By     Author
	VHost  string
	Object string // name of the affected object
	Detail string // describes a change
	Result EventResult
	Reason string // why the action failed
}

// EventResult is the outcome of an audited action.
type EventResult string

const (
	EventDone    EventResult = "ok"
	EventRefused EventResult = "refused"
	EventUnsure  EventResult = "unknown" // the outcome was not known before the timeout
)

// Refusal returns the audit event for e, and reports whether e is a refusal: a missing permission or an
// exceeded limit, rather than an invalid request or a missing object.
func (e *Error) Refusal(action string, by Author, vhost string) (Event, bool) {
	return Event{
		Action: action, By: by, VHost: vhost, Object: e.Object, Result: EventRefused, Reason: cmp.Or(e.Why, e.Text),
	}, e.Code == AccessRefused || e.Code == NotAllowed
}
