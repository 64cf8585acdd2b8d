package frontend

import (
	"errors"
	"log/slog"

	"warren/mq"
)

// Audit records the error of a client's action: a refusal in the audit log and the history, and any other in the history
// alone. It returns the cause for the log, which the client must not see, or an empty attribute.
func (c *Conn) Audit(e *mq.Error, action string) slog.Attr {
	event, isRefusal := e.Refusal(action, c.auditAuthor(), c.VHost())
	if isRefusal {
		c.Config.Audit(event)
	} else {
		c.RecordFailure(e, action)
	}

	if e.Why == "" {
		return slog.Attr{}
	}
	return slog.String("why", e.Why)
}

// RecordFailure records the error of a client's action in the history alone, unless the node or its cluster is at fault.
func (c *Conn) RecordFailure(e *mq.Error, action string) {
	if !IsUnavailable(e) {
		c.Config.Audit(e.Failure(action, c.auditAuthor(), c.VHost()))
	}
}

// RecordRefusedMessage lets a search find a message that was not published because of err. The protocol must still
// report the error itself. The message needs no body, and is not retained.
func (c *Conn) RecordRefusedMessage(err error, message mq.Content) {
	e, isForClient := errors.AsType[*mq.Error](err)
	if isForClient && !IsUnavailable(e) {
		c.Config.RefusedMessage(c.VHost(), c.User(), e.Code, message)
	}
}
