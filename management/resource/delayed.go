package resource

import (
	"strconv"

	"warren/management/api"
)

func delayedMessageRoutes() []route {
	handler := func(send bool) func(*request) (any, error) {
		return func(q *request) (any, error) { return q.sendOrCancelDelayed(send) }
	}
	return []route{
		{"GET /api/warren/delayed/{vhost}/{exchange}", operators, func(q *request) (any, error) {
			x, err := q.exchangeFromPath("exchange")
			if err != nil {
				return nil, err
			}
			messages, err := q.node.Messages.ListDelayed(q.ctx, q.caller(), x)
			return object{"items": append([]api.Delayed{}, messages...)}, err
		}},
		{"DELETE /api/warren/delayed/{vhost}/{exchange}/{position}", operators, handler(false)},
		{"POST /api/warren/delayed/{vhost}/{exchange}/{position}/send", operators, handler(true)},
	}
}

func (q *request) sendOrCancelDelayed(send bool) (any, error) {
	x, err := q.exchangeFromPath("exchange")
	if err != nil {
		return nil, err
	}
	position, err := strconv.ParseUint(q.PathValue("position"), 10, 64)
	if err != nil {
		return nil, badRequest("position must be an integer, not '%s'", q.PathValue("position"))
	}
	found, err := q.node.Messages.EndDelay(q.ctx, q.caller(), x, position, send)
	if found && !send {
		q.nameTrash(q.removal.OfMessages(q.node.Metadata.View(), nil))
	}
	if err == nil && !found {
		err = notFound() // already sent or cancelled
	}
	return nil, err
}
