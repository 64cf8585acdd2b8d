package resource

import (
	"net/url"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/command"
	"warren/mq"
	"warren/mq/format"
)

// boundParameter limits what a request removes; see command.Bound.
const boundParameter = "max_removed"

// boundedRoutes are those that honour boundParameter. The others refuse it.
var boundedRoutes = []string{
	"PUT /api/policies/{vhost}/{name}",
	"DELETE /api/policies/{vhost}/{name}",
	"PUT /api/operator-policies/{vhost}/{name}",
	"DELETE /api/operator-policies/{vhost}/{name}",
	"POST /api/definitions",
	"POST /api/definitions/{vhost}",
	"DELETE /api/vhosts/{vhost}",
	"DELETE /api/queues/{vhost}/{queue}",
	"DELETE /api/queues/{vhost}/{queue}/contents",
	"POST /api/warren/queues/{vhost}/{queue}/change",
	"POST /api/warren/queues/{vhost}/{queue}/moves",
	"DELETE /api/warren/trash",
}

// beginRemoval applies the parameters permanent and max_removed to all that a request removes. It precedes every change, so
// that no route can overlook them.
func (q *request) beginRemoval(rt *route) error {
	if isRead(q.Request) {
		return nil
	}

	permanent, err := parsePermanent(q.URL.RawQuery)
	if err != nil {
		return err
	}
	q.removal = command.NewRemoval(q.view.Unfiltered(), q.operator.Name, permanent)
	q.ctx = mq.WithDisposal(q.ctx, q.removal.Disposal)

	switch query := q.URL.Query(); {
	case !query.Has(boundParameter):
	case slices.Contains(boundedRoutes, rt.pattern):
		q.removal.Bound, err = command.ParseBound(boundParameter, query.Get(boundParameter))
	default:
		err = badRequest("this route has no query parameter '%s'", boundParameter)
	}
	return err
}

// These count the messages that an operation removes from a queue.
func removedByPurge(s api.Queue) int64    { return s.Ready + s.Retrying + s.Scheduled }
func removedByDeletion(s api.Queue) int64 { return s.Ready + s.Unacked + s.Scheduled }

func (q *request) checkQueueBound(x *meta.Queue, removed func(api.Queue) int64) error {
	if !q.removal.Bound.IsSet {
		return nil
	}
	if x.IsStream() {
		return badRequest("%s does not apply to streams", boundParameter)
	}

	status := q.node.Queues.QueueStatuses(q.ctx, []*meta.Queue{x})[0]
	if status.Ready < 0 {
		return q.removal.Bound.Check(status.Ready, "messages") // their number is unknown
	}
	return q.removal.Bound.Check(removed(status), "messages")
}

// checkMoveBound counts the ready messages that a move selects.
func (q *request) checkMoveBound(x *meta.Queue, order api.MoveOrder) error {
	switch {
	case !q.removal.Bound.IsSet:
		return nil
	case order.Positions != nil || order.DeadLetters != nil:
		return badRequest("%s cannot be combined with 'messages' or 'dead_letters', which name their messages", boundParameter)
	case order.Search == "" && order.Header == format.HeaderMatch{}:
		return q.checkQueueBound(x, func(s api.Queue) int64 { return s.Ready })
	}

	const anyHeader = "x-counted" // without values to list, all matches are among the others
	matches, err := q.node.Messages.Tally(q.ctx, q.caller(), x, api.Tally{By: anyHeader, Search: order.Search, Header: order.Header})
	if err != nil {
		return err
	}
	return q.removal.Bound.Check(int64(matches.Others.Ready), "messages")
}

// parsePermanent refuses what it cannot read, because the caller would believe that the data is erased.
func parsePermanent(rawQuery string) (bool, error) {
	query, err := url.ParseQuery(rawQuery)
	values := query["permanent"]
	switch {
	case err != nil && strings.Contains(rawQuery, "permanent"):
		return false, badRequest("the query is malformed: %v", err)
	case values == nil:
		return false, nil
	}

	text := strings.Join(values, ",")
	isPermanent, err := typed.Bool(text)
	if err != nil {
		return false, badRequest("permanent must be true or false, not '%s'", text)
	}
	return isPermanent, nil
}

// nameTrash names the entries of the trash that the request may have made.
func (q *request) nameTrash(ids []string) {
	if len(ids) > 0 {
		q.respHeader.Set(api.TrashHeader, strings.Join(ids, ","))
	}
}

// nameTrashOf is nameTrash for a deleted exchange or vhost, or for a changed policy.
func (q *request) nameTrashOf(kind meta.TrashKind, vhost, name string) {
	q.nameTrash(q.removal.OfObject(q.node.Metadata.View(), kind, vhost, name))
}
