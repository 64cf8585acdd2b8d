package resource

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/definitions"
	"warren/mq"
)

// Queues reports on queues and rebalances them. See command.Queues.
type Queues interface {
	QueueStatuses(ctx context.Context, queues []*meta.Queue) []api.Queue
	Rebalance(ctx context.Context) error
	// Leader returns the node that leads a queue, or "" if it is unknown.
	Leader(q *meta.Queue) mq.NodeID
}

func queueRoutes() []route {
	return []route{
		{"GET /api/queues", operators, func(q *request) (any, error) { return q.listQueues(q.accessibleVHosts()) }},
		{"GET /api/queues/detailed", operators, func(q *request) (any, error) { return q.listQueues(q.accessibleVHosts()) }},
		{"GET /api/queues/{vhost}", operators, listVHostQueues},
		{"GET /api/queues/{vhost}/{queue}", operators, withLoaded((*request).queueFromPath, func(q *request, x *meta.Queue) (any, error) {
			objects, err := q.queueObjects([]*meta.Queue{x})
			if err != nil {
				return nil, err
			}
			return objectResponse(q, q.withConsumers(x, objects[0]))
		})},
		{"PUT /api/queues/{vhost}/{queue}", operators, withLoaded((*request).parseBody, putQueue)},
		{"DELETE /api/queues/{vhost}/{queue}", operators, deleteQueue},
		{"DELETE /api/queues/{vhost}/{queue}/contents", operators, withLoaded((*request).queueFromPath, purgeQueue)},
		{"POST /api/queues/{vhost}/{queue}/actions", operators, queueAction},
		{"PUT /api/warren/queues/{vhost}/{queue}/pause", operators, setPaused(true)},
		{"DELETE /api/warren/queues/{vhost}/{queue}/pause", operators, setPaused(false)},
	}
}

func setPaused(paused bool) func(*request) (any, error) {
	return withLoaded((*request).queueFromPath, func(q *request, x *meta.Queue) (any, error) {
		return nil, q.changeAsUser(x.VHost, mq.QueuePause{Name: x.Name, Paused: paused})
	})
}

// queueAction accepts the actions of mirrored queues, and does nothing: replicas always synchronize
// automatically.
func queueAction(q *request) (any, error) {
	if _, err := q.queueFromPath(); err != nil {
		return nil, err
	}
	b, err := q.parseBody()
	if err != nil {
		return nil, err
	}
	if action := b.RequiredText("action"); b.Err() == nil && action != "sync" && action != "cancel_sync" {
		return nil, badRequest("unknown action %s", action)
	}
	return nil, b.Err()
}

func (q *request) queueFromPath() (*meta.Queue, error) {
	x := q.view.Queue(q.PathValue("vhost"), q.PathValue("queue"))
	if x == nil {
		return nil, notFound()
	}
	return x, nil
}

func listVHostQueues(q *request) (any, error) {
	return q.listQueues([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))})
}

func (q *request) listQueues(vhosts []*meta.VHost) (any, error) {
	var queues []*meta.Queue
	for _, h := range vhosts {
		for x := range q.view.EachQueue(h.Name) {
			queues = append(queues, x)
		}
	}
	queues, err := filterQueues(q, queues)
	if err != nil {
		return nil, err
	}
	return listResponse(q, queues, listSpec[*meta.Queue]{
		name: func(x *meta.Queue) string { return x.Name }, toObjects: q.queueObjects,
		sortKey: func(column string) func(*meta.Queue) any { return q.queueSortKey(column, queues) },
	})
}

// filterQueues keeps the queues that the parameter "only" selects. A queue without a leader passes
// the filters on counts, because its counts are unknown rather than 0.
func filterQueues(q *request, queues []*meta.Queue) ([]*meta.Queue, error) {
	filterByCount := func(column string, wantNonZero bool) []*meta.Queue {
		counts := rankWithStreams(q, column, queues)
		return slices.DeleteFunc(queues, func(x *meta.Queue) bool { return (counts[x.ID] > 0) != wantNonZero && q.node.Queues.Leader(x) != "" })
	}
	switch only := q.URL.Query().Get("only"); only {
	case "":
		return queues, nil
	case "messages":
		return filterByCount("messages", true), nil
	case "no_consumers":
		return filterByCount("consumers", false), nil
	case "paused":
		return slices.DeleteFunc(queues, func(x *meta.Queue) bool { return !x.IsPaused() }), nil
	case "changing":
		return slices.DeleteFunc(queues, func(x *meta.Queue) bool { return len(x.Former) == 0 }), nil
	case "dead_letters":
		targets := address.DeadLetterTargets(q.view.Unfiltered(), slices.Values(queues))
		return slices.DeleteFunc(queues, func(x *meta.Queue) bool { return !targets[x.ID] }), nil
	default:
		return nil, badRequest("only must be messages, no_consumers, paused, changing or dead_letters, not %q", only)
	}
}

func queueRef(x *meta.Queue) api.ObjectRef {
	return api.ObjectRef{Kind: api.ObjectQueue, ID: uint64(x.ID)}
}

// queueObjects builds the objects of queues, with their leaders' statistics unless the request disables them.
func (q *request) queueObjects(queues []*meta.Queue) ([]object, error) {
	start := time.Now()
	withStats := q.needsStats() && !q.boolParam("disable_stats")
	trends, ranges, err := fetchTrends(q, queues, queueRef)
	if err != nil {
		return nil, err
	}
	if withStats {
		queryStart := time.Now()
		q.queryLeaders(start.Add(leaderQueryTimeout-q.leaderWait), queues, trends)
		q.leaderWait += time.Since(queryStart)
	}
	var shares map[mq.QueueID]api.StreamShares
	withCounts := withStats || q.boolParam("enable_queue_totals")
	if withCounts {
		shares = api.SharesOfStreams(q.ctx, q.node.Streams, queues)
	}
	names := q.nodeNames()
	replicas := q.replicasByGroup(names)
	out := make([]object, len(queues))
	for i, x := range queues {
		o := column.Queues.PartialObject(x, q.fields)
		out[i] = o
		if cause := q.node.Doctor.BlockCause(x); cause != "" {
			o["blocked"] = cause
		}
		leader := names[q.node.Queues.Leader(x)]
		o["node"], o["leader"], o["state"] = leader, leader, "running"
		if leader == "" {
			o["state"] = "down"
		}
		maps.Copy(o, replicas[x.Group])
		addSelectedTrends(o, trends[i], &ranges, q.fields)
		addPersistentCounts(o, x)
		if withStats {
			if q.fields.Has("removals") {
				addRemovals(o, trends[i].Removals())
			}
			addState(o, trends[i])
			if !hasLeaderCounts(trends[i]) {
				o["state"] = "down"
			}
		}
		if withCounts && x.IsStream() {
			setStreamCounts(o, shares[x.ID])
		}
		if !withStats {
			maps.DeleteFunc(o, func(name string, _ any) bool {
				isCount := name == "messages_ram" || name == "messages_persistent" || name == "messages_scheduled" || name == "messages_retrying"
				return isCount || strings.HasPrefix(name, "message_") || strings.HasSuffix(name, "_details")
			})
		}
	}
	return out, nil
}

// replicasByGroup returns the fields that name the nodes of each group, if they are selected.
func (q *request) replicasByGroup(names map[mq.NodeID]string) map[mq.GroupID]object {
	if !q.fields.Has("members") && !q.fields.Has("online") {
		return nil
	}

	all, alive := map[mq.GroupID]object{}, q.aliveNodes()
	for _, g := range q.view.Unfiltered().Groups() {
		members, online := []string{}, []string{}
		for _, id := range g.Replicas {
			members = append(members, names[id])
			if alive[id] {
				online = append(online, names[id])
			}
		}
		all[g.ID] = object{"members": members, "online": online}
	}
	return all
}

// addRemovals adds a queue's removal counters, if its leader has reported them.
func addRemovals(o object, r *api.Removals) {
	if r == nil {
		return
	}
	reasons := make(object, len(r.Removed))
	for reason, n := range r.Removed {
		reasons[mq.Removal(reason).String()] = n
	}
	o["removals"] = object{"enqueued": r.Enqueued(), "present": r.Present, "removed": r.Removed.Total(), "reasons": reasons}
}

// addPersistentCounts adds the messages and bytes that survive a node restart: all if the queue is replicated,
// otherwise none.
func addPersistentCounts(o object, x *meta.Queue) {
	bytes, known := o["message_bytes"]
	if !known {
		return
	}
	o["message_bytes_persistent"], o["messages_persistent"] = bytes, o["messages"]
	if _, local := x.Group.Local(); local {
		o["message_bytes_persistent"], o["messages_persistent"] = 0, 0
	}
}

// leaderQueryTimeout is how long a list may take to collect the counts of its queues.
const leaderQueryTimeout = 1500 * time.Millisecond

// queryLeaders fetches the counts that are missing from trends. That happens if a queue's leader has just
// changed.
func (q *request) queryLeaders(deadline time.Time, queues []*meta.Queue, trends []api.Trends) {
	ctx, cancel := context.WithDeadline(q.ctx, deadline)
	defer cancel()
	var missing []*meta.Queue
	var indexes []int
	for i, x := range queues {
		if !hasLeaderCounts(trends[i]) {
			missing, indexes = append(missing, x), append(indexes, i)
		}
	}
	for j, st := range q.node.Queues.QueueStatuses(ctx, missing) {
		if i := indexes[j]; st.Ready >= 0 {
			trends[i] = trends[i].Add(api.Trends{
				"messages_ready": {Now: st.Ready}, "messages_unacknowledged": {Now: st.Unacked}, "consumers": {Now: st.Consumers},
			})
		}
	}
}

// hasLeaderCounts reports whether t includes the counts from the queue's current leader. A former leader
// reports only the history of the time in which it led the queue.
func hasLeaderCounts(t api.Trends) bool {
	_, ok := t["consumers"]
	return ok
}

func (q *request) nodeNames() map[mq.NodeID]string {
	names := map[mq.NodeID]string{}
	for _, n := range q.view.Nodes() {
		names[n.ID] = n.Name
	}
	return names
}

// queueSortKey returns the sort key of a queue column. The values come from the queues' leaders if the leaders
// track that column.
func (q *request) queueSortKey(path string, queues []*meta.Queue) func(*meta.Queue) any {
	if path == "leader" || path == "node" {
		names := q.nodeNames()
		return func(x *meta.Queue) any { return names[q.node.Queues.Leader(x)] }
	}
	if values := rankWithStreams(q, path, queues); values != nil {
		return func(x *meta.Queue) any { return values[x.ID] }
	}
	selected := fieldsOf([][]string{strings.Split(path, ".")}, path)
	return func(x *meta.Queue) any { return fieldAtPath(column.Queues.PartialObject(x, selected), path) }
}

// aliveNodes reports for each member whether it is reachable.
func (q *request) aliveNodes() map[mq.NodeID]bool {
	out := map[mq.NodeID]bool{}
	if st, err := q.node.Status.Status(q.ctx, 0); err == nil {
		for _, m := range st.Members {
			out[mq.NodeID(m.ID)] = m.Alive
		}
	}
	return out
}

// withConsumers adds the fields that only the response for a single queue has.
func (q *request) withConsumers(x *meta.Queue, o object) object {
	o["incoming"], o["deliveries"] = []object{}, []object{} // not counted by publisher and channel
	o["consumer_details"] = []object{}
	if columns := q.URL.Query().Get("columns"); columns == "" || strings.Contains(columns, "consumer_") { // this queries all nodes
		consumers := q.node.Clients.Consumers(q.ctx, x.VHost, x.Name)
		o["consumer_details"] = q.consumerDetails(consumers)
		addConsumerTags(o, consumers)
	}
	return o
}

func putQueue(q *request, b *definitions.Object) (any, error) {
	op := mq.QueueDeclare{
		Name: q.PathValue("queue"), Durable: b.Flag("durable"), AutoDelete: b.Flag("auto_delete"), Exclusive: b.Flag("exclusive"),
		Args: definitions.QueueArguments(q.view.Unfiltered(), q.PathValue("vhost"), b.QueueArguments()),
	}
	if err := b.Err(); err != nil {
		return nil, err
	}
	if op.Exclusive { // it would be deleted with its connection, and HTTP has none
		return nil, badRequest("exclusive queues can only be declared over an AMQP connection")
	}
	return q.declare(op, q.view.Queue(q.PathValue("vhost"), op.Name) != nil)
}

func deleteQueue(q *request) (any, error) {
	x, err := q.queueFromPath()
	if err != nil {
		return nil, err
	}
	if err := q.checkBoolParams("if-unused", "if-empty"); err != nil {
		return nil, err
	}
	if err := q.checkQueueBound(x, removedByDeletion); err != nil {
		return nil, err
	}

	op := mq.QueueDelete{Name: x.Name, IfUnused: q.boolParam("if-unused"), IfEmpty: q.boolParam("if-empty")}
	if err := q.changeAsUser(x.VHost, op); err != nil {
		return nil, err
	}

	q.nameTrash(q.removal.OfQueue(q.node.Metadata.View(), x))
	return nil, nil
}

func purgeQueue(q *request, x *meta.Queue) (any, error) {
	if err := q.checkQueueBound(x, removedByPurge); err != nil {
		return nil, err
	}

	reply, err := q.requestAsUser(x.VHost, mq.QueuePurge{Name: x.Name})
	if err == nil && reply.Messages > 0 {
		q.nameTrash(q.removal.OfMessages(q.node.Metadata.View(), x))
	}
	return nil, err
}
