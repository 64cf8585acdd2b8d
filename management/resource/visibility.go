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

// A request reads the metadata through a role.View, and the node's services through filters. Both omit the
// objects that the operator may not see.

// applyVisibility sets the request's view and node, filtered for its operator.
func (q *request) applyVisibility(node Node) {
	visibility := &role.Visibility{View: node.Metadata.View(), User: &q.operator.User, MayUse: node.Explainer.MayUse, ContextErr: func() error { return q.ctx.Err() }}
	q.view = visibility.FilteredView()
	q.node, q.allClients = node, node.Clients
	q.node.Clients, q.node.Moves, q.node.History = visibleClients{node.Clients, q.view}, visibleMoves{node.Moves, q.view}, visibleHistory{node.History, q.view}
	q.node.Refusals = func(ctx context.Context) []api.Refusal {
		visibility, maySeeEvent := q.visibility(), q.visibility().EventFilter()
		return slices.DeleteFunc(node.Refusals(ctx), func(r api.Refusal) bool { return !visibility.Administers(r.VHost) || !maySeeEvent(r.VHost, r.TimeMs) })
	}
}

func (q *request) visibility() *role.Visibility { return q.view.Visibility }

// canAccess reports whether the operator may view the contents of a vhost. The monitoring tag alone lets the
// operator see the vhost and its clients, but none of its queues.
func (q *request) canAccess(vhost string) bool { return q.visibility().CanAccess(vhost) }

func (q *request) administers(vhost string) bool { return q.visibility().Administers(vhost) }

// mayChange reports whether the operator, as an administrator of vhosts, may change the given internal user.
func (q *request) mayChange(user string) bool {
	return role.MayChange(q.view.Unfiltered(), &q.operator.User, user)
}

// allowedAsVHostAdmin reports whether a route admits vhost administrators, and the operator is one.
func (q *request) allowedAsVHostAdmin(a access) bool {
	if a&vhostAdmins == 0 {
		return false
	}
	if vhost := q.PathValue("vhost"); vhost != "" {
		return q.administers(vhost)
	}
	return role.AdministersAny(q.view.Unfiltered(), &q.operator.User)
}

// checkVHost rejects a request whose path names a missing or inaccessible vhost. Only an administrator, who
// can access every vhost, gets RabbitMQ's specific messages for a missing vhost.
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

// visibleVHosts returns the vhosts whose existence the operator may see.
func (q *request) visibleVHosts() []*meta.VHost { return slices.Collect(q.view.VHosts()) }

// accessibleVHosts returns the vhosts whose contents the operator may view.
func (q *request) accessibleVHosts() []*meta.VHost { return q.vhostsWhere(q.canAccess) }

// vhostsForLevel returns the vhosts that a route of access level a covers. If the operator has the tag for
// that level, these are all accessible vhosts. Otherwise they are the vhosts that the operator administers.
func (q *request) vhostsForLevel(a access) []*meta.VHost {
	if q.operator.hasAccess(a) {
		return q.accessibleVHosts()
	}
	return q.vhostsWhere(q.administers)
}

func (q *request) vhostsWhere(match func(string) bool) []*meta.VHost {
	return slices.DeleteFunc(q.visibleVHosts(), func(h *meta.VHost) bool { return !match(h.Name) })
}

// visibleClients filters the clients for an operator.
type visibleClients struct {
	command.Clients
	view role.View
}

func (n visibleClients) Connections(ctx context.Context, name string) []api.Connection {
	return slices.DeleteFunc(n.Clients.Connections(ctx, name), func(c api.Connection) bool { return !n.view.Visibility.Client(c.User, c.VHost) })
}

func (n visibleClients) Channels(ctx context.Context) []api.Channel {
	return slices.DeleteFunc(n.Clients.Channels(ctx), func(c api.Channel) bool { return !n.view.Visibility.Client(c.User, c.VHost) })
}

// Consumers returns the consumers of the visible queues. As in RabbitMQ, a monitoring user sees all.
func (n visibleClients) Consumers(ctx context.Context, vhost, queue string) []api.Consumer {
	s := n.view.Visibility
	return slices.DeleteFunc(n.Clients.Consumers(ctx, vhost, queue), func(c api.Consumer) bool { return !s.Monitors() && !s.Queue(c.VHost, c.Queue) })
}

// visibleMoves filters the moves for an operator.
type visibleMoves struct {
	command.Mover
	view role.View
}

func (n visibleMoves) Moves(ctx context.Context) []api.Move {
	return slices.DeleteFunc(n.Mover.Moves(ctx), n.hidesMove)
}

// Move returns a visible move. It also returns a move whose node has stopped, for which only the ID is known.
func (n visibleMoves) Move(ctx context.Context, id string) (api.Move, bool) {
	m, found := n.Mover.Move(ctx, id)
	if !found || m.VHost != "" && n.hidesMove(m) {
		return api.Move{}, false
	}
	return m, true
}

func (n visibleMoves) hidesMove(m api.Move) bool { return !n.view.Visibility.Queue(m.VHost, m.Queue) }

// visibleHistory filters the totals for an operator.
type visibleHistory struct {
	History
	view role.View
}

// Trends limits the totals of the cluster and of vhosts to the messages that the operator may see.
func (n visibleHistory) Trends(ctx context.Context, refs []api.ObjectRef, r api.Ranges) []api.Trends {
	if n.view.Visibility.Monitors() {
		return n.History.Trends(ctx, refs, r)
	}
	// The visible parts of each total are appended to the same query. partCounts has their number for each
	// ref, or -1 if the operator may see the whole total.
	queryRefs, partCounts := slices.Clone(refs), make([]int, len(refs))
	for i, t := range refs {
		if parts, partial := n.visibleParts(t); partial {
			queryRefs, partCounts[i] = append(queryRefs, parts...), len(parts)
		} else {
			partCounts[i] = -1
		}
	}
	trends := n.History.Trends(ctx, queryRefs, r)
	totals, partTrends := trends[:len(refs)], trends[len(refs):]
	restricted := slices.ContainsFunc(slices.Collect(n.view.VHosts()), func(h *meta.VHost) bool { return n.view.Visibility.Restricted(h.Name) })
	for i, count := range partCounts {
		if count >= 0 {
			totals[i], partTrends = totalFromParts(totals[i], partTrends[:count], restricted), partTrends[count:]
		}
	}
	return totals
}

// visibleParts reports whether the operator may see only parts of the total t. If so, it returns those parts,
// which are whole vhosts or single queues.
func (n visibleHistory) visibleParts(t api.ObjectRef) (parts []api.ObjectRef, partial bool) {
	switch {
	case t.Kind == api.ObjectCluster:
		for h := range n.view.VHosts() {
			vhostParts, partial := n.visibleParts(vhostRef(h))
			if !partial {
				vhostParts = []api.ObjectRef{vhostRef(h)}
			}
			parts = append(parts, vhostParts...)
		}
	case t.Kind == api.ObjectVHost && n.view.Visibility.Restricted(t.VHost):
		for x := range n.view.EachQueue(t.VHost) {
			parts = append(parts, queueRef(x))
		}
	default:
		return nil, false
	}
	return parts, true
}

// totalFromParts returns total with its message statistics replaced by the sums of parts. Message statistics
// of which no samples are kept (see api.HasPast) are omitted. For a restricted operator it also omits traffic
// bytes and queue churn, because these cannot be attributed to the visible queues.
func totalFromParts(total api.Trends, parts []api.Trends, restricted bool) api.Trends {
	sum := api.Trends{"messages_ready": {}, "messages_unacknowledged": {}}
	for name, v := range total {
		isChurnOrTraffic := strings.HasPrefix(name, "queue_") || strings.HasSuffix(name, "_oct")
		if !api.IsOfMessages(name) && (!restricted || !isChurnOrTraffic) {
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
