package v10

import (
	"cmp"
	"errors"

	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/amqp10"
)

// failureOf converts an error that discards messages. Unlike toWireError, it records nothing.
func failureOf(err error, action string) *frontend.Failure {
	if e, ok := errors.AsType[*mq.Error](err); ok {
		return &frontend.Failure{Err: e, Action: action}
	}

	cause := mq.Errorf(mq.InternalError, "the client is not at fault")
	if e, ok := errors.AsType[*wire.Error](err); ok && isCausedByClient(e) {
		cause = mq.Errorf(mq.PreconditionFailed, "%s", e.Description)
	}
	return &frontend.Failure{Err: cause, Action: action}
}

// isCausedByClient is false for a deleted queue, because a reply may outlast its requester.
func isCausedByClient(e *wire.Error) bool {
	return e.Condition != wire.ResourceDeleted && e.Condition != wire.InternalError && e.Condition != wire.ConnectionForced
}

// recordDiscardedTransfer records a message that arrives after a failure has ended its link, session or connection.
func (s *session) recordDiscardedTransfer(t *wire.Transfer, payload []byte) {
	l := s.links[t.Handle]
	if l != nil && l.target != nil && !t.More && !t.Aborted {
		s.conn.RecordDiscarded(cmp.Or(l.failure, s.failure, s.conn.Failure()), l.identify(payload))
	}
}

// identify returns a message under the target of its link. It returns nil for the last of several frames.
func (l *link) identify(payload []byte) mq.Content {
	var m amqp10.Message
	if m.Parse(payload) != nil {
		return nil
	}
	return m.ContentIn(nil, l.target.Exchange, l.target.Key)
}
