package resource

import (
	"strconv"

	"warren/management/api"
)

func delayedMessageRoutes() []route {
	const exchange, queue = "/api/warren/delayed/{vhost}/{exchange}", "/api/warren/queues/{vhost}/{queue}/scheduled"
	return []route{
		{"GET " + exchange, operators, (*request).listDelayed},
		{"DELETE " + exchange + "/{position}", operators, endingScheduled((*request).endDelay, false)},
		{"POST " + exchange + "/{position}/send", operators, endingScheduled((*request).endDelay, true)},
		{"GET " + queue, operators, (*request).listScheduled},
		{"DELETE " + queue + "/{position}", operators, endingScheduled((*request).endScheduled, false)},
		{"POST " + queue + "/{position}/send", operators, endingScheduled((*request).endScheduled, true)},
	}
}

func (q *request) listDelayed() (any, error) {
	x, err := q.exchangeFromPath("exchange")
	if err != nil {
		return nil, err
	}

	messages, err := q.node.Messages.ListDelayed(q.ctx, q.caller(), x, q.URL.Query().Get("id"))
	return object{"items": append([]api.Delayed{}, messages...)}, err
}

func (q *request) listScheduled() (any, error) {
	queue, err := q.queueFromPath()
	if err != nil {
		return nil, err
	}

	messages, err := q.node.Messages.ListScheduled(q.ctx, q.caller(), queue, q.URL.Query().Get("id"))
	return object{"items": append([]api.Delayed{}, messages...)}, err
}

func (q *request) endDelay(position uint64, send bool) (found bool, _ error) {
	x, err := q.exchangeFromPath("exchange")
	if err != nil {
		return false, err
	}
	return q.node.Messages.EndDelay(q.ctx, q.caller(), x, position, send)
}

func (q *request) endScheduled(position uint64, send bool) (found bool, _ error) {
	queue, err := q.queueFromPath()
	if err != nil {
		return false, err
	}
	return q.node.Messages.EndScheduled(q.ctx, q.caller(), queue, position, send)
}

// endingScheduled returns the handler that sends or cancels a message.
func endingScheduled(end func(q *request, position uint64, send bool) (bool, error), send bool) func(*request) (any, error) {
	return func(q *request) (any, error) {
		position, err := strconv.ParseUint(q.PathValue("position"), 10, 64)
		if err != nil {
			return nil, badRequest("position must be an integer, not '%s'", q.PathValue("position"))
		}

		found, err := end(q, position, send)
		if found && !send {
			q.nameTrash(q.removal.OfMessages(q.node.Metadata.View(), nil))
		}
		if err == nil && !found {
			err = notFound() // already sent or cancelled
		}
		return nil, err
	}
}
