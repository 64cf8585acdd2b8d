package resource

import (
	"fmt"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/mq"
)

func waitingMessageRoutes() []route {
	return []route{
		{"GET /api/warren/waiting/{vhost}", operators, withLoaded((*request).vhostFromPath, listWaiting)},
		{"DELETE /api/warren/waiting/{vhost}/{queue}", operators, withLoaded((*request).queueFromPath, dropWaiting)},
	}
}

func listWaiting(q *request, h *meta.VHost) (any, error) {
	list, err := q.node.Messages.ListWaiting(q.ctx, h.Name)
	list.Items = slices.DeleteFunc(list.Items, func(w api.Waiting) bool { return !q.seesWaiting(h.Name, &w) })
	return column.Fields(list), err
}

// seesWaiting reports whether the operator may see all names in w.
func (q *request) seesWaiting(vhost string, w *api.Waiting) bool {
	sees := q.view.Visibility
	switch {
	case slices.ContainsFunc(w.Destinations, func(name string) bool { return !sees.Queue(vhost, name) }):
		return false
	case w.Kind == api.StallMQTT:
		return sees.CanAccess(vhost)
	case w.Kind == api.StallDelayed:
		return sees.Exchange(vhost, w.Source)
	}
	return sees.Queue(vhost, w.Source)
}

func dropWaiting(q *request, first *meta.Queue) (any, error) {
	names := slices.Compact(slices.Sorted(slices.Values(append(q.URL.Query()["also"], first.Name))))
	var queues []*meta.Queue
	for _, name := range names {
		x := q.view.Queue(first.VHost, name)
		if x == nil {
			return nil, notFound()
		}
		queues = append(queues, x)
	}
	dropped, err := q.node.Messages.DropWaiting(q.ctx, q.caller(), first.VHost, queues)
	if dropped > 0 && (err != nil || len(names) > 1) { // the usual record has only the path, and only after a success
		q.node.Note(mq.Event{Action: "request", By: q.author, VHost: first.VHost, Object: fmt.Sprintf("%s %s %q", q.Method, q.URL.Path, names), Result: mq.EventDone})
	}
	if dropped > 0 {
		q.nameTrash(q.removal.OfMessages(q.node.Metadata.View(), nil))
	}
	return object{"dropped": dropped}, err
}
