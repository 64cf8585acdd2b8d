package resource

import (
	"maps"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/link"
)

func linkRoutes() []route {
	down := func(s *api.LinkStatus) bool { return link.IsFederation(s) && link.IsDown(s) }
	shovels, federation := listLinks(link.IsShovel, link.ShovelRow), listLinks(link.IsFederation, link.FederationRow)
	all := listLinks(func(*api.LinkStatus) bool { return true }, link.Row)
	return []route{
		{"GET /api/shovels", monitors | vhostAdmins, shovels},
		{"GET /api/shovels/{vhost}", monitors | vhostAdmins, shovels},
		{"GET /api/shovels/vhost/{vhost}/{name}", monitors | vhostAdmins, with(findShovel, showShovel)},
		{"DELETE /api/shovels/vhost/{vhost}/{name}", policymakers | vhostAdmins, deleteShovel},
		{"DELETE /api/shovels/vhost/{vhost}/{name}/restart", policymakers | vhostAdmins, with(findShovel, restartLink)},
		{"GET /api/federation-links", monitors | vhostAdmins, federation},
		{"GET /api/federation-links/{vhost}", monitors | vhostAdmins, federation},
		{"GET /api/federation-links/state/down", monitors | vhostAdmins, listLinks(down, link.FederationRow)},
		{"GET /api/federation-links/{vhost}/state/down", monitors | vhostAdmins, listLinks(down, link.FederationRow)},
		// {node} is ignored, because a link keeps its ID when it moves to another node.
		{"DELETE /api/federation-links/vhost/{vhost}/{link}/{node}/restart", policymakers | vhostAdmins, with(linkOfPath, restartLink)},
		{"GET /api/warren/links", operators, all},
		{"GET /api/warren/links/{vhost}", operators, all},
		{"POST /api/warren/links/{vhost}/{link}/restart", policymakers | vhostAdmins, with(linkOfPath, restartLink)},
	}
}

// visibleLinks returns the links that the operator sees, within the vhost of the path if it names one.
func visibleLinks(q *request, wanted func(*api.LinkStatus) bool) (visible []*api.LinkStatus, err error) {
	all, err := q.node.Links.List(q.ctx)
	only := q.PathValue("vhost")
	for i := range all {
		if vhost := all[i].ID.VHost; (only == "" || vhost == only) && q.visibility().Links(vhost) && wanted(&all[i]) {
			visible = append(visible, &all[i])
		}
	}
	return visible, err
}

func listLinks(wanted func(*api.LinkStatus) bool, row func(*api.LinkStatus) api.Row) func(*request) (any, error) {
	return func(q *request) (any, error) {
		all, err := visibleLinks(q, wanted)
		if err != nil {
			return nil, err
		}
		return simpleList(q, all, func(s *api.LinkStatus) string { return s.ID.Name }, func(s *api.LinkStatus) object { return row(s) })
	}
}

func findLink(q *request, wanted func(*api.LinkStatus) bool) (*api.LinkStatus, error) {
	all, err := visibleLinks(q, wanted)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, notFound()
	}
	return all[0], nil
}

func findShovel(q *request) (*api.LinkStatus, error) {
	return findLink(q, func(s *api.LinkStatus) bool { return link.IsShovel(s) && s.ID.Name == q.PathValue("name") })
}

// showShovel returns a shovel's status with its parameter. Unlike RabbitMQ, Warren hides the parameter from
// monitoring users, because it can contain passwords.
func showShovel(q *request, s *api.LinkStatus) (any, error) {
	o := link.ShovelRow(s)
	o["component"] = definitions.ShovelComponent
	p := q.view.Unfiltered().Parameter(s.ID.VHost, definitions.ShovelComponent, s.ID.Name)
	if p != nil && (q.operator.hasAccess(policymakers) || q.administers(p.VHost)) {
		maps.Copy(o, linkParameter(p))
	}
	return objectResponse(q, o)
}

// deleteShovel deletes a shovel. As in RabbitMQ, it also succeeds if the shovel does not exist.
func deleteShovel(q *request) (any, error) {
	if q.view.Level() < meta.LevelLinks {
		return nil, nil
	}
	return q.change(meta.ParameterClear{VHost: q.PathValue("vhost"), Component: definitions.ShovelComponent, Name: q.PathValue("name")}, true)
}

func linkOfPath(q *request) (*api.LinkStatus, error) {
	return findLink(q, func(s *api.LinkStatus) bool { return link.Handle(s.ID) == q.PathValue("link") })
}

func restartLink(q *request, s *api.LinkStatus) (any, error) {
	if !link.IsShovel(s) && !link.IsFederation(s) && !q.operator.hasAccess(administrator) {
		return nil, notAuthorised("Not administrator user")
	}
	return nil, q.node.Links.Restart(q.ctx, s.ID)
}
