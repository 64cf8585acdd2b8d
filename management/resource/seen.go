package resource

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
	"warren/management/role"
)

// What an operator sees. A request reads the metadata through a role.View, and the node through
// filters. Both leave out what is outside the operator's reach.

// applyVisibility gives the request the metadata and the node as its operator sees them.
func (q *request) applyVisibility(node Node) {
	visibility := &role.Sight{View: node.Metadata.View(), User: &q.operator.User, MayUse: node.Explainer.MayUse, Ended: q.ctx.Err}
	q.view = visibility.Seen()
	q.node, q.allClients = node, node.Clients
	q.node.Clients, q.node.Moves, q.node.History = visibleClients{node.Clients, q.view}, visibleMoves{node.Moves, q.view}, visibleHistory{node.History, q.view}
	q.node.Refusals = func(ctx context.Context) []api.Refusal {
		s, inTime := q.visibility(), q.visibility().Past()
		return slices.DeleteFunc(node.Refusals(ctx), func(r api.Refusal) bool { return !s.Administers(r.VHost) || !inTime(r.VHost, r.TimeMs) })
	}
}

func (q *request) visibility() *role.Sight { return q.view.Sight }

// canAccess reports whether the operator may look into a vhost. With the tag monitoring alone
// one sees that it is there, and what clients do in it, and none of its queues.
func (q *request) canAccess(vhost string) bool { return q.visibility().Inside(vhost) }

func (q *request) administers(vhost string) bool { return q.visibility().Administers(vhost) }

// mayChange reports whether the operator, who administers a vhost, has power over a user of the cluster there.
func (q *request) mayChange(user string) bool {
	return role.MayChange(q.view.Whole(), &q.operator.User, user)
}

// allowedAsVHostAdmin reports whether a request is for who administers a vhost, and the operator does.
func (q *request) allowedAsVHostAdmin(a access) bool {
	if a&vhostAdmins == 0 {
		return false
	}
	if vhost := q.PathValue("vhost"); vhost != "" {
		return q.administers(vhost)
	}
	return role.AdministersSome(q.view.Whole(), &q.operator.User)
}

// checkVHost refuses a request whose path names a vhost that is missing, or outside the operator's reach.
// Only an administrator, who reaches all, hears RabbitMQ's words for a missing one.
func (q *request) checkVHost(rt *route) error {
	vhost := q.PathValue("vhost")
	switch {
	case vhost == "" || rt.checksOwnVHost(): // the router matches no empty vhost
		return nil
	case q.view.VHost(vhost) != nil && (rt.access == anyVHost || q.canAccess(vhost)):
		return nil
	case !q.operator.hasAccess(administrator):
		return notFoundReason("Not Found")
	case q.Method == http.MethodPut || q.Method == http.MethodPost:
		return notFoundReason("vhost_not_found")
	}
	return notFound()
}

// visibleVHosts are the vhosts that the operator may know of.
func (q *request) visibleVHosts() []*meta.VHost { return slices.Collect(q.view.VHosts()) }

// accessibleVHosts are the vhosts that the operator may look into.
func (q *request) accessibleVHosts() []*meta.VHost { return q.vhostsWhere(q.canAccess) }

// vhostsForAccess are those of them that a request is about which not everybody may send: all for who
// has the tag, and for others those that they administer.
func (q *request) vhostsForAccess(a access) []*meta.VHost {
	if q.operator.hasAccess(a) {
		return q.accessibleVHosts()
	}
	return q.vhostsWhere(q.administers)
}

func (q *request) vhostsWhere(match func(string) bool) []*meta.VHost {
	return slices.DeleteFunc(q.visibleVHosts(), func(h *meta.VHost) bool { return !match(h.Name) })
}

// visibleClients has only the clients that an operator sees.
type visibleClients struct {
	command.Clients
	view role.View
}

func (n visibleClients) Connections(ctx context.Context, name string) []api.Connection {
	return slices.DeleteFunc(n.Clients.Connections(ctx, name), func(c api.Connection) bool { return !n.view.Sight.Client(c.User, c.VHost) })
}

func (n visibleClients) Channels(ctx context.Context) []api.Channel {
	return slices.DeleteFunc(n.Clients.Channels(ctx), func(c api.Channel) bool { return !n.view.Sight.Client(c.User, c.VHost) })
}

// Consumers are those of the queues that the operator sees. As in RabbitMQ, a monitor sees all.
func (n visibleClients) Consumers(ctx context.Context, vhost, queue string) []api.Consumer {
	s := n.view.Sight
	return slices.DeleteFunc(n.Clients.Consumers(ctx, vhost, queue), func(c api.Consumer) bool { return !s.Monitors() && !s.Queue(c.VHost, c.Queue) })
}

// visibleMoves has only the moves that an operator sees.
type visibleMoves struct {
	command.Mover
	view role.View
}

func (n visibleMoves) Moves(ctx context.Context) []api.Move {
	return slices.DeleteFunc(n.Mover.Moves(ctx), n.hidesMove)
}

// Move also knows a move of which only the ID is left, because its node has ended.
func (n visibleMoves) Move(ctx context.Context, id string) (api.Move, bool) {
	m, known := n.Mover.Move(ctx, id)
	if !known || m.VHost != "" && n.hidesMove(m) {
		return api.Move{}, false
	}
	return m, true
}

func (n visibleMoves) hidesMove(m api.Move) bool { return !n.view.Sight.Queue(m.VHost, m.Queue) }

// visibleHistory has only the totals that an operator sees.
type visibleHistory struct {
	History
	view role.View
}

// Trends has the totals of the cluster and of vhosts count only the messages that the operator sees.
func (n visibleHistory) Trends(ctx context.Context, refs []api.ObjectRef, r api.Ranges) []api.Trends {
	if n.view.Sight.Monitors() {
		return n.History.Trends(ctx, refs, r)
	}
	queried, parts := slices.Clone(refs), make([]int, len(refs))
	for i, t := range refs {
		if some, partial := n.partsOf(t); partial {
			queried, parts[i] = append(queried, some...), len(some)
		} else {
			parts[i] = -1
		}
	}
	trends := n.History.Trends(ctx, queried, r)
	all, rest := trends[:len(refs)], trends[len(refs):]
	restricted := slices.ContainsFunc(slices.Collect(n.view.VHosts()), func(h *meta.VHost) bool { return n.view.Sight.Restricted(h.Name) })
	for i, count := range parts {
		if count >= 0 {
			all[i], rest = recount(all[i], rest[:count], restricted), rest[count:]
		}
	}
	return all
}

// partsOf reports whether the operator sees only parts of a total, and returns them: whole vhosts, and single queues.
func (n visibleHistory) partsOf(t api.ObjectRef) (parts []api.ObjectRef, partial bool) {
	switch {
	case t.Kind == api.ObjectCluster:
		for h := range n.view.VHosts() {
			some, partial := n.partsOf(vhostRef(h))
			if !partial {
				some = []api.ObjectRef{vhostRef(h)}
			}
			parts = append(parts, some...)
		}
	case t.Kind == api.ObjectVHost && n.view.Sight.Restricted(t.VHost):
		for x := range n.view.EachQueue(t.VHost) {
			parts = append(parts, queueRef(x))
		}
	default:
		return nil, false
	}
	return parts, true
}

// recount replaces a total's numbers of messages by the sums of some parts. An operator who is
// restricted gets no bytes of traffic and no churn of queues, which cannot be told apart by queue.
func recount(total api.Trends, parts []api.Trends, restricted bool) api.Trends {
	sum := api.Trends{"messages_ready": {}, "messages_unacknowledged": {}}
	for name, v := range total {
		ofQueues := strings.HasPrefix(name, "queue_") || strings.HasSuffix(name, "_oct")
		if !api.IsOfMessages(name) && (!restricted || !ofQueues) {
			sum[name] = v
		}
	}
	for _, part := range parts {
		for name, v := range part {
			if api.IsOfMessages(name) && api.HasPast(name) {
				sum.Add(api.Trends{name: v})
			}
		}
	}
	return sum
}
