package resource

import (
	"errors"

	"warren/fsm/meta"
	"warren/mq"
)

// The routes that do what a client of a messaging protocol does record their errors in the history, as those protocols do.

// clientError returns nil unless the request is at fault.
func clientError(err error) *mq.Error {
	e, isForClient := errors.AsType[*mq.Error](err)
	if !isForClient || e.Code == mq.InternalError || e.Code == mq.ConnectionForced {
		return nil
	}
	return e
}

func (q *request) recordFailure(vhost string, err error) {
	if e := clientError(err); e != nil {
		q.node.Note(e.Failure("request", q.author, vhost))
	}
}

// recordFailedChange records the error of a declaration, binding or deletion. It leaves refusals to handler.audit.
func (q *request) recordFailedChange(vhost string, err error) {
	e := clientError(err)
	if e == nil {
		return
	}

	if _, isRefusal := e.Refusal("request", q.author, vhost); !isRefusal {
		q.recordFailure(vhost, e)
	}
}

// recordFailedPublish records the error of a publish, and its message, which is nil if it is malformed.
func (q *request) recordFailedPublish(vhost string, m *mq.Publish, err error) {
	q.recordFailure(vhost, err)

	e := clientError(err)
	if e != nil && m != nil && q.node.RefusedMessage != nil {
		q.node.RefusedMessage(vhost, q.author.User, e.Code, m.Content)
	}
}

// recordPublishToUnknownExchange tells a missing exchange from a hidden one, which the response must not do.
func (q *request) recordPublishToUnknownExchange() {
	vhost, name := q.PathValue("vhost"), q.exchangeName("exchange")
	var err error = meta.NoExchange(vhost, name)
	if q.view.Unfiltered().Exchange(vhost, name) != nil {
		err = mq.Errorf(mq.AccessRefused, "the user has no permission for exchange '%s' in vhost '%s'", name, vhost)
	}

	var m *mq.Publish
	if len(name) <= shortStringBytesMax {
		m, _ = q.parsePublish(name) // the response is about the exchange
	}
	q.recordFailedPublish(vhost, m, err)
}
