package resource

import (
	"strconv"

	"warren/management/api"
)

// delayedMessageRoutes returns the routes for messages in exchanges of type x-delayed-message.
func delayedMessageRoutes() []route {
	end := func(send bool) func(*request) (any, error) {
		return func(q *request) (any, error) { return q.endDelay(send) }
	}
	return []route{
		{"GET /api/warren/delayed/{vhost}/{exchange}", operators, func(q *request) (any, error) {
			x, err := q.exchange("exchange")
			if err != nil {
				return nil, err
			}
			all, err := q.node.Messages.ListDelayed(q.ctx, q.caller(), x)
			return object{"items": append([]api.Delayed{}, all...)}, err
		}},
		{"DELETE /api/warren/delayed/{vhost}/{exchange}/{position}", operators, end(false)},
		{"POST /api/warren/delayed/{vhost}/{exchange}/{position}/send", operators, end(true)},
	}
}

// endDelay cancels a delayed message, or sends it immediately.
func (q *request) endDelay(send bool) (any, error) {
	x, err := q.exchange("exchange")
	if err != nil {
		return nil, err
	}
	position, err := strconv.ParseUint(q.PathValue("position"), 10, 64)
	if err != nil {
		return nil, badRequest("position must be an integer, not '%s'", q.PathValue("position"))
	}
	found, err := q.node.Messages.EndDelay(q.ctx, q.caller(), x, position, send)
	if err == nil && !found {
		err = notFound() // already sent or cancelled
	}
	return nil, err
}
