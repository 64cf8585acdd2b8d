package v10

import (
	"errors"
	"strings"

	"warren/amqp/v10/wire"
	"warren/mq"
)

// scope is what an error ends. By default, that is the link or the session whose frame caused it.
type scope uint8

const (
	scopeSession scope = iota + 1
	scopeConnection
)

type scopedError struct {
	error
	scope scope
}

func (e scopedError) Unwrap() error { return e.error }

// sessionError makes err end the session.
func sessionError(err error) error { return scopedError{err, scopeSession} }

// connectionError makes err close the connection.
func connectionError(err error) error { return scopedError{err, scopeConnection} }

func scopeOf(err error) scope {
	e, _ := errors.AsType[scopedError](err)
	return e.scope
}

// toWireError converts any error of an action to one that the client may see. It audits the error.
func (c *connection) toWireError(err error, action string) *wire.Error {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		c.recordProtocolError(e, action)
		return e
	}
	e := c.ClientError(err, action)
	c.Audit(e, action)
	return wireErrorOf(e)
}

// recordProtocolError records an error that the broker has not seen, if the client has caused it.
func (c *connection) recordProtocolError(e *wire.Error, action string) {
	switch e.Condition {
	case wire.ResourceDeleted, wire.InternalError, wire.ConnectionForced:
	case wire.UnauthorizedAccess, wire.TransactionRollback: // they repeat an error that is recorded already
	case wire.ResourceLimitExceeded:
		c.RecordFailure(mq.Errorf(mq.ResourceError, "%s", e.Description), action)
	case wire.MessageSizeExceeded, wire.PreconditionFailed:
		c.RecordFailure(mq.Errorf(mq.PreconditionFailed, "%s", e.Description), action)
	default:
		c.RecordFailure(mq.Errorf(mq.CommandInvalid, "%s", e.Description), action)
	}
}

// closeReason is the error that ends a connection, as the client sees it and as the node records it.
type closeReason struct {
	sent  *wire.Error
	cause *mq.Error
}

func (c *connection) toCloseReason(err error, action string) *closeReason {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return &closeReason{e, mq.Errorf(codeOf(e), "%s", e.Description)}
	}
	e := c.ClientError(err, action)
	return &closeReason{wireErrorOf(e), e}
}

// wireErrorOf returns the condition with which RabbitMQ reports an error of the broker.
func wireErrorOf(e *mq.Error) *wire.Error {
	condition, text := wire.InternalError, e.Text
	switch e.Code {
	case mq.AccessRefused:
		condition = wire.UnauthorizedAccess
	case mq.InvalidPath:
		condition = wire.InvalidField
	case mq.NotFound:
		condition = wire.NotFound
	case mq.ResourceLocked:
		condition = wire.ResourceLocked
	case mq.PreconditionFailed:
		condition = wire.PreconditionFailed
	case mq.ContentTooLarge:
		condition = wire.MessageSizeExceeded
	case mq.FrameError, mq.SyntaxError:
		condition = wire.DecodeError
	case mq.ResourceError:
		condition = wire.ResourceLimitExceeded
	case mq.NotImplemented:
		condition = wire.NotImplemented
	case mq.NotAllowed, mq.CommandInvalid:
		condition = wire.NotAllowed
	case mq.ConnectionForced:
		// RabbitMQ's clients look for these prefixes.
		condition, text = wire.ConnectionForced, "Connection forced: "+e.Text
		if e.Cause == mq.LoginExpired {
			condition, text = wire.UnauthorizedAccess, "credential expired: "+e.Text
		}
	}
	switch e.Cause {
	case mq.WrongUserID:
		condition = wire.UnauthorizedAccess
	case mq.QueueLimit:
		condition = wire.ResourceLimitExceeded
	}
	return &wire.Error{Condition: condition, Description: text}
}

// codeOf returns the code under which the node logs and counts a protocol error.
func codeOf(e *wire.Error) mq.Code {
	switch e.Condition {
	case wire.FramingError, wire.DecodeError:
		return mq.FrameError
	case wire.UnauthorizedAccess:
		return mq.AccessRefused
	case wire.InternalError:
		return mq.InternalError
	}
	return mq.NotAllowed
}

// descriptionBytesMax limits the description of an error, which may quote the client's input.
const descriptionBytesMax = 4096

// fitError returns e with a description that is valid UTF-8, and short enough for the client's frames.
func (c *connection) fitError(e *wire.Error) *wire.Error {
	if e == nil {
		return nil
	}
	const otherFieldsBytes = 160
	limit := min(descriptionBytesMax, max(c.outgoingFrameMax-otherFieldsBytes-len(e.Info.Data), 0))
	fitted := *e
	fitted.Description = strings.ToValidUTF8(e.Description[:min(limit, len(e.Description))], "?")
	return &fitted
}
