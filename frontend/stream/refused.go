package stream

import (
	"errors"

	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/amqp10"
)

// recordError records an error of the current command, which is not a refusal of the broker, in the history.
func (c *connection) recordError(err error) {
	e, isOfBroker := errors.AsType[*mq.Error](err)
	if !isOfBroker {
		e = errorOfCode(responseCode(err), err.Error())
	}
	c.conn.RecordFailure(e, c.command.String())
}

// errorOfCode returns the error under which the history has a response code.
func errorOfCode(code wire.Code, text string) *mq.Error {
	e := &mq.Error{Code: mq.CommandInvalid, Text: text}
	switch code {
	case wire.AccessRefused:
		e.Code = mq.AccessRefused
	case wire.PreconditionFailed:
		e.Code = mq.PreconditionFailed
	case wire.StreamNotAvailable, wire.InternalError:
		e.Code = mq.InternalError
	}
	return e
}

// recordRefusedEntries lets a search find the messages of refused entries. Sub-batches are not unpacked for that.
func (c *connection) recordRefusedEntries(stream string, entries []mq.StreamEntry, code wire.Code) {
	refusal := errorOfCode(code, "")

	var m amqp10.Message
	for i := range entries {
		entry := entries[i].Entry
		if !entry.IsBatch() && m.Parse(entry.Data()) == nil {
			c.conn.RecordRefusedMessage(refusal, m.ContentIn(nil, "", stream))
		}
	}
}
