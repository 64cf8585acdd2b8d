package wire

import (
	"fmt"

	"warren/mq/amqp10/codec"
)

// The error conditions (§2.8.15 to §2.8.18, §4.5.8).
const (
	InternalError         = "amqp:internal-error"
	NotFound              = "amqp:not-found"
	UnauthorizedAccess    = "amqp:unauthorized-access"
	DecodeError           = "amqp:decode-error"
	ResourceLimitExceeded = "amqp:resource-limit-exceeded"
	NotAllowed            = "amqp:not-allowed"
	InvalidField          = "amqp:invalid-field"
	NotImplemented        = "amqp:not-implemented"
	ResourceLocked        = "amqp:resource-locked"
	PreconditionFailed    = "amqp:precondition-failed"
	ResourceDeleted       = "amqp:resource-deleted"
	IllegalState          = "amqp:illegal-state"
	FrameSizeTooSmall     = "amqp:frame-size-too-small"

	ConnectionForced = "amqp:connection:forced"
	FramingError     = "amqp:connection:framing-error"

	WindowViolation  = "amqp:session:window-violation"
	HandleInUse      = "amqp:session:handle-in-use"
	UnattachedHandle = "amqp:session:unattached-handle"

	DetachForced          = "amqp:link:detach-forced"
	TransferLimitExceeded = "amqp:link:transfer-limit-exceeded"
	MessageSizeExceeded   = "amqp:link:message-size-exceeded"

	TransactionUnknownID = "amqp:transaction:unknown-id"
	TransactionRollback  = "amqp:transaction:rollback"
	TransactionTimeout   = "amqp:transaction:timeout"
)

// Error is the reason for ending a connection, a session or a link, or for rejecting a message.
type Error struct {
	Condition   string
	Description string
	Info        codec.Value // a map
}

// Errorf returns an Error with a formatted description.
func Errorf(condition, format string, args ...any) *Error {
	return &Error{Condition: condition, Description: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Condition + ": " + e.Description }

func (r *fieldReader) readError() *Error {
	code, f := r.readComposite("error")
	if code == 0 {
		return nil
	}
	e := &Error{Condition: f.readText("condition"), Description: f.readText("description"), Info: f.read("info", codec.Map)}
	r.finishComposite("error", &f, code == codeError)
	return e
}

func (w *fieldWriter) writeError(e *Error) {
	if e == nil {
		w.skip()
		return
	}
	f := beginFields(w.next(), codeError)
	f.buf = codec.AppendSymbol(f.next(), e.Condition)
	f.writeText(codec.String, e.Description)
	f.writeValue(e.Info)
	w.buf = f.finish()
}
