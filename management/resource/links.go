package resource

import (
	"maps"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/link"
)

func linkRoutes() []route {
	isFederationDown := func(s *api.LinkStatus) bool { return link.IsFederation(s) && link.IsDown(s) }
	listShovels, listFederation := listLinks(link.IsShovel, link.ShovelRow), listLinks(link.IsFederation, link.FederationRow)
	listAll := listLinks(func(*api.LinkStatus) bool { return true }, link.Row)
	return []route{
		{"GET /api/shovels", monitors | vhostAdmins, listShovels},
		{"GET /api/shovels/{vhost}", monitors | vhostAdmins, listShovels},
		{"GET /api/shovels/vhost/{vhost}/{name}", monitors | vhostAdmins, withLoaded(findShovel, showShovel)},
		{"DELETE /api/shovels/vhost/{vhost}/{name}", policymakers | vhostAdmins, deleteShovel},
		{"DELETE /api/shovels/vhost/{vhost}/{name}/restart", policymakers | vhostAdmins, withLoaded(findShovel, restartLink)},
		{"GET /api/federation-links", monitors | vhostAdmins, listFederation},
		{"GET /api/federation-links/{vhost}", monitors | vhostAdmins, listFederation},
		{"GET /api/federation-links/state/down", monitors | vhostAdmins, listLinks(isFederationDown, link.FederationRow)},
		{"GET /api/federation-links/{vhost}/state/down", monitors | vhostAdmins, listLinks(isFederationDown, link.FederationRow)},
		// {node} is ignored, because a link keeps its ID when it moves to another node.
		{"DELETE /api/federation-links/vhost/{vhost}/{link}/{node}/restart", policymakers | vhostAdmins, withLoaded(linkFromPath, restartLink)},
		{"GET /api/warren/links", operators, listAll},
		{"GET /api/warren/links/{vhost}", operators, listAll},
		{"POST /api/warren/links/{vhost}/{link}/restart", policymakers | vhostAdmins, withLoaded(linkFromPath, restartLink)},
	}
}

// visibleLinks returns the links that the operator sees, within the vhost of the path if it names one.
func visibleLinks(q *request, match func(*api.LinkStatus) bool) (visible []*api.LinkStatus, err error) {
	links, err := q.node.Links.List(q.ctx)
	pathVHost := q.PathValue("vhost")
	for i := range links {
		if vhost := links[i].ID.VHost; (pathVHost == "" || vhost == pathVHost) && q.visibility().Links(vhost) && match(&links[i]) {
			visible = append(visible, &links[i])
		}
	}
	return visible, err
}

func listLinks(match func(*api.LinkStatus) bool, row func(*api.LinkStatus) api.Row) func(*request) (any, error) {
	return func(q *request) (any, error) {
		links, err := visibleLinks(q, match)
		if err != nil {
			return nil, err
		}
		return simpleList(q, links, func(s *api.LinkStatus) string { return s.ID.Name }, func(s *api.LinkStatus) object { return row(s) })
	}
}

func findLink(q *request, match func(*api.LinkStatus) bool) (*api.LinkStatus, error) {
	links, err := visibleLinks(q, match)
	if err != nil {
		return nil, err
	}
	if len(links) == 0 {
		return nil, notFound()
	}
	return links[0], nil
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
		maps.Copy(o, linkParameterObject(p))
	}
	return objectResponse(q, o)
}

// deleteShovel deletes a shovel. As in RabbitMQ, it also succeeds if the shovel does not exist.
func deleteShovel(q *request) (any, error) {
	return q.commitChange(meta.ParameterClear{VHost: q.PathValue("vhost"), Component: definitions.ShovelComponent, Name: q.PathValue("name")}, true)
}

func linkFromPath(q *request) (*api.LinkStatus, error) {
	return findLink(q, func(s *api.LinkStatus) bool { return link.Handle(s.ID) == q.PathValue("link") })
}

func restartLink(q *request, s *api.LinkStatus) (any, error) {
	if !link.IsShovel(s) && !link.IsFederation(s) && !q.operator.hasAccess(administrator) {
		return nil, notAuthorised("Not administrator user")
	}
	return nil, q.node.Links.Restart(q.ctx, s.ID)
}
