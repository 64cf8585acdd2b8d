package resource

import (
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/definitions"
)

func vhostRoutes() []route {
	return []route{
		{"GET /api/vhosts", operators, listVHosts},
		{"GET /api/vhosts/{vhost}", operators, withLoaded((*request).vhostFromPath, showVHost)},
		{"PUT /api/vhosts/{vhost}", administrator, withLoaded((*request).parseBody, putVHost)},
		{"DELETE /api/vhosts/{vhost}", administrator, withLoaded((*request).vhostFromPath, deleteVHost)},
		{"GET /api/warren/vhosts/{vhost}/contents", administrator, withLoaded((*request).vhostFromPath, showVHostContents)},
		{"GET /api/vhosts/{vhost}/permissions", administrator | vhostAdmins, func(q *request) (any, error) {
			if _, err := q.vhostFromPath(); err != nil {
				return nil, err
			}
			return q.listPermissions(func(p *meta.Permission) bool { return p.VHost == q.PathValue("vhost") })
		}},
		{"GET /api/vhosts/{vhost}/topic-permissions", administrator | vhostAdmins, func(q *request) (any, error) {
			if _, err := q.vhostFromPath(); err != nil {
				return nil, err
			}
			return q.listTopicPermissions(func(p *meta.TopicPermission) bool { return p.VHost == q.PathValue("vhost") })
		}},
		{"POST /api/vhosts/{vhost}/deletion/protection", administrator, setVHostProtection(true)},
		{"DELETE /api/vhosts/{vhost}/deletion/protection", administrator, setVHostProtection(false)},
		{"POST /api/vhosts/{vhost}/start/{node}", administrator, func(q *request) (any, error) {
			if !q.isMember(q.nodeFromPath()) {
				return nil, badRequest("Unknown node: %s", q.PathValue("node"))
			}
			if _, err := q.vhostFromPath(); err != nil {
				return nil, badRequest("vhost_not_found")
			}
			return nil, nil // a vhost runs on every live node
		}},
	}
}

func (q *request) vhostFromPath() (*meta.VHost, error) {
	h := q.view.VHost(q.PathValue("vhost"))
	if h == nil {
		return nil, notFound()
	}
	return h, nil
}

// listVHosts lists vhosts. A monitoring user also sees those that it cannot access.
func listVHosts(q *request) (any, error) {
	return listWithStats(q, q.visibleVHosts(), func(h *meta.VHost) string { return h.Name }, vhostRef, q.vhostFormatter())
}

func showVHost(q *request, h *meta.VHost) (any, error) {
	return objectWithStats(q, h, vhostRef, q.vhostFormatter())
}

func vhostRef(h *meta.VHost) api.ObjectRef {
	return api.ObjectRef{Kind: api.ObjectVHost, VHost: h.Name}
}

// vhostFormatter returns the function that builds a vhost's object. A vhost runs on each reachable node.
func (q *request) vhostFormatter() func(*meta.VHost) object {
	state, alive := object{}, q.aliveNodes()
	for _, n := range q.view.Nodes() {
		if state[n.Name] = "nodedown"; alive[n.ID] {
			state[n.Name] = "running"
		}
	}
	return func(h *meta.VHost) object {
		return column.VHosts.Object(column.VHost{VHost: h, Tracing: q.view.Tracing(h.Name), ClusterState: state, OutOfReach: !q.canAccess(h.Name)})
	}
}

func putVHost(q *request, b *definitions.Object) (any, error) {
	name := q.PathValue("vhost")
	old := q.view.VHost(name)
	h := meta.VHostPut{Name: name, Description: b.Text("description"), Tags: b.List("tags"), DefaultQueueType: b.Text("default_queue_type")}
	tracing := b.Flag("tracing")
	grantsCreator := !b.Has("grant_creator") || b.Flag("grant_creator")
	if old != nil {
		if !b.Has("description") {
			h.Description = old.Description
		}
		if h.Tags = old.Tags; b.Has("tags") {
			h.Tags = definitions.NewTags(old, b.List("tags"))
		}
		if !b.Has("default_queue_type") {
			h.DefaultQueueType = old.DefaultQueueType
		}
	}
	if err := b.Err(); err != nil {
		return nil, err
	}
	if h.DefaultQueueType == "undefined" { // RabbitMQ 3.13 shows that for a vhost without a type, and tools send it back
		h.DefaultQueueType = ""
	}
	if !slices.Contains([]string{"", "classic", "quorum", "stream"}, h.DefaultQueueType) {
		return nil, badRequest("%s is not a valid queue type", h.DefaultQueueType)
	}
	v, err := q.commitChange(h, old != nil)
	if err == nil && b.Has("tracing") && tracing != q.view.Tracing(name) {
		_, err = q.node.Metadata.Administer(q.ctx, meta.TracingSet{VHost: name, On: tracing})
	}
	if err == nil && old == nil && grantsCreator && q.operator.Rights == nil { // an internal user gets full permissions on a vhost that it creates
		_, err = q.node.Metadata.Administer(q.ctx, meta.PermissionSet{User: q.operator.Name, VHost: name, Configure: ".*", Write: ".*", Read: ".*"})
	}
	return v, err
}

func deleteVHost(q *request, h *meta.VHost) (any, error) {
	if h.Protected() {
		return nil, preconditionFailed("Refusing to delete virtual host '" + h.Name + "' because it is protected from deletion")
	}
	if err := q.checkVHostBound(h); err != nil {
		return nil, err
	}

	defer q.nameTrashOf(meta.TrashedVHost, h.Name, h.Name)
	return q.commitRemoval(meta.VHostDelete{Name: h.Name})
}

func setVHostProtection(protected bool) func(*request) (any, error) {
	return func(q *request) (any, error) {
		h, err := q.vhostFromPath()
		if err != nil {
			return nil, notFoundReason("the virtual host '" + q.PathValue("vhost") + "' does not exist")
		}
		tags := slices.DeleteFunc(slices.Clone(h.Tags), func(t string) bool { return t == meta.ProtectedTag })
		if protected {
			tags = append(tags, meta.ProtectedTag)
		}
		_, err = q.node.Metadata.Administer(q.ctx, meta.VHostPut{Name: h.Name, Description: h.Description, Tags: tags, DefaultQueueType: h.DefaultQueueType})
		return nil, err
	}
}
