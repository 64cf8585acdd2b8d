package mq

import "cmp"

// ActionLogin is the Action of a login.
const ActionLogin = "login"

// Event is a record of a login, a client's error or a change. It never contains a password, token or message.
type Event struct {
	Action string // ActionLogin, or a method name such as queue.declare
	By     Author
	VHost  string
	Object string // name of the affected object
	Detail string // describes a change
	Result EventResult
	Reason string // why the action failed
	// Code and Cause are those of the Error, if there is one.
	Code  Code
	Cause Cause
}

// EventResult is the outcome of an audited action.
type EventResult string

const (
	EventDone    EventResult = "ok"
	EventRefused EventResult = "refused"
	EventUnsure  EventResult = "unknown" // the outcome was not known before the timeout
	// EventFailed is any error other than a refusal. The history has it, but the audit log does not.
	EventFailed EventResult = "failed"
)

// Refusal returns the event for e, and reports whether e is a refusal: a missing permission or an
// exceeded limit, rather than an invalid request or a missing object.
func (e *Error) Refusal(action string, by Author, vhost string) (Event, bool) {
	event := e.Failure(action, by, vhost)
	event.Result = EventRefused
	return event, e.Code == AccessRefused || e.Code == NotAllowed
}

// Failure returns the event for e that the audit log omits.
func (e *Error) Failure(action string, by Author, vhost string) Event {
	return Event{
		Action: action,
		By:     by,
		VHost:  vhost,
		Object: e.Object,
		Result: EventFailed,
		Reason: cmp.Or(e.Why, e.Text),
		Code:   e.Code,
		Cause:  e.Cause,
	}
}
