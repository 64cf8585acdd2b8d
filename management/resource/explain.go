package resource

import (
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/command"
	"warren/management/definitions"
	"warren/management/flowmap"
)

// explainRoutes returns the routes that preview changes, and that explain routing, access and refusals.
func explainRoutes() []route {
	return []route{
		{"GET /api/warren/route", operators, traceRoute},
		{"GET /api/warren/map/{vhost}", operators, showMap},
		{"GET /api/warren/access", operators, explainAccess},
		{"POST /api/warren/policies/preview", policymakers | vhostAdmins, withLoaded((*request).parseBody, previewPolicy)},
		{"POST /api/warren/definitions/preview", administrator, previewImport},
		{"GET /api/warren/changes", monitors | vhostAdmins, listChanges},
		{"GET /api/warren/refusals", administrator | vhostAdmins, listRefusals},
		{"GET /api/warren/administrators", administrator | vhostAdmins, listAdministrators},
	}
}

// listChanges lists the audit records of all vhosts, or of the named one.
func listChanges(q *request) (any, error) {
	vhost := q.URL.Query().Get("vhost")
	audits := slices.DeleteFunc(q.view.Audits(), func(a meta.Audit) bool { return vhost != "" && a.VHost != vhost })
	return simpleList(q, audits, func(a meta.Audit) string { return a.Action + " " + a.Name }, func(a meta.Audit) object { return column.Fields(a) })
}

// listRefusals lists denied logins and operations. The query can select a user, and exclude other vhosts.
func listRefusals(q *request) (any, error) {
	query := q.URL.Query()
	vhost := query.Get("vhost")
	refusals := slices.DeleteFunc(q.node.Refusals(q.ctx), func(r api.Refusal) bool {
		return query.Has("user") && r.User != query.Get("user") || vhost != "" && r.VHost != "" && r.VHost != vhost
	})
	return simpleList(q, refusals, func(r api.Refusal) string { return r.User + " " + r.Action + " " + r.Name }, func(r api.Refusal) object { return column.Fields(r) })
}

// listAdministrators lists the users in the operator's vhosts whose permissions the operator may not change.
func listAdministrators(q *request) (any, error) {
	names := []string{}
	for p := range q.view.Permissions() {
		if !q.mayChange(p.User) {
			names = append(names, p.User)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// accessibleVHost returns the named vhost, if the operator has access to it.
func (q *request) accessibleVHost(name string) (*meta.VHost, error) {
	if h := q.view.VHost(name); h != nil && q.canAccess(name) {
		return h, nil
	}
	return nil, notFound()
}

// traceRoute returns the route that a message would take, without publishing it.
func traceRoute(q *request) (any, error) {
	query := q.URL.Query()
	h, err := q.accessibleVHost(query.Get("vhost"))
	if err != nil {
		return nil, err
	}
	if q.visibility().Restricted(h.Name) {
		return nil, notAuthorised("tracing a route requires the tag management; restricted-management is not sufficient")
	}
	headers := query.Get("headers")
	if headers == "" {
		headers = "{}"
	}
	b, err := definitions.ParseObject([]byte(`{"headers":` + headers + `}`))
	if err != nil {
		return nil, badRequest("headers must be a JSON object: %v", err)
	}
	table := b.Table("headers")
	if err := b.Err(); err != nil {
		return nil, err
	}
	steps, truncated, err := q.node.Explainer.Path(h.Name, query.Get("exchange"), query.Get("routing_key"), table)
	if err != nil {
		return nil, err
	}
	queues := []string{}
	for _, s := range steps {
		if s.DestinationType == "queue" && !slices.Contains(queues, s.Destination) {
			queues = append(queues, s.Destination)
		}
	}
	if steps == nil {
		steps = []api.Step{}
	}
	return object{"queues": queues, "steps": steps, "more": truncated}, nil
}

// showMap returns the paths of messages in a vhost, or around one of its queues or exchanges.
func showMap(q *request) (any, error) {
	vhost, query := q.PathValue("vhost"), q.URL.Query()
	var centre *flowmap.Ref
	switch {
	case query.Has("queue") && query.Has("exchange"):
		return nil, badRequest("give either queue or exchange, not both")
	case query.Has("queue"):
		centre = &flowmap.Ref{Kind: flowmap.Queue, Name: query.Get("queue")}
		if q.view.Queue(vhost, centre.Name) == nil {
			return nil, notFound()
		}
	case query.Has("exchange"):
		centre = &flowmap.Ref{Kind: flowmap.Exchange, Name: query.Get("exchange")}
		if centre.Name == defaultExchange {
			centre.Name = ""
		}
		if q.view.Exchange(vhost, centre.Name) == nil {
			return nil, notFound()
		}
	}
	return flowmap.Source{Now: q.now(), View: q.view, History: q.node.History, Clients: q.node.Flows, Streams: q.node.Streams}.Build(q.ctx, vhost, centre), nil
}

// explainAccess returns a user's permissions on an object, and the patterns that decide them. All users may
// query their own.
func explainAccess(q *request) (any, error) {
	query := q.URL.Query()
	user := query.Get("user")
	if user == "" {
		user = q.operator.Name
	}
	if !q.visibility().Client(user, query.Get("vhost")) {
		return nil, notAuthorised("Not monitor user")
	}
	h, err := q.accessibleVHost(query.Get("vhost"))
	if err != nil {
		return nil, err
	}
	sameNameOnly := q.operator.Rights != nil && user == q.operator.Name && !q.operator.hasAccess(monitors) && !q.administers(h.Name) // an external user is not the internal user of the same name
	if q.view.User(user) == nil || sameNameOnly {
		return nil, notFound()
	}
	rights := q.node.Explainer.Rights(user, h.Name, query.Get("name"), query.Get("routing_key"))
	return object{"user": user, "vhost": h.Name, "name": query.Get("name"), "has_access": rights != nil, "rights": append([]api.Right{}, rights...)}, nil
}

// previewMax limits the queues and exchanges in a policy preview.
const previewMax = 500

// previewPolicy returns the effects of setting a policy or, with "delete", of deleting it. It changes
// nothing.
func previewPolicy(q *request, b *definitions.Object) (any, error) {
	h, err := q.accessibleVHost(b.Text("vhost"))
	if err != nil {
		return nil, err
	}
	if !q.operator.hasAccess(policymakers) && !q.administers(h.Name) {
		return nil, notAuthorised("User not authorised to access object")
	}
	var op meta.Op = meta.PolicyClear{VHost: h.Name, Name: b.Text("name"), Operator: b.Flag("operator")}
	if !b.Flag("delete") {
		p, err := q.readPolicy(b, h.Name, b.Text("name"), b.Flag("operator"))
		if err != nil {
			return nil, err
		}
		op = meta.PolicySet{Policy: p}
		if err := q.node.Metadata.CheckChange(op); err != nil {
			return nil, err
		}
	}
	if err := b.Err(); err != nil {
		return nil, err
	}
	changes, err := command.PreviewPolicy(q.ctx, q.node.Explainer, q.view.Unfiltered(), op)
	if err != nil {
		return nil, err
	}

	preview := policyPreview(changes)
	if set, isSet := op.(meta.PolicySet); isSet {
		preview["applies_to"], preview["outranked_by"] = reachOf(q.view.Unfiltered(), set.Policy)
	}
	return preview, nil
}

// previewImport returns the plan of an import, with the effects of its policies and of its changes of queues. It changes nothing.
func previewImport(q *request) (any, error) {
	plan, err := q.readPlan(q.URL.Query().Get("vhost"), "")
	if err != nil {
		return nil, err
	}

	changes, updates, err := q.queueChanges().PreviewImport(q.ctx, plan)
	if err != nil {
		return nil, err
	}

	preview := policyPreview(changes)
	preview["plan"] = q.describePlan(plan)
	if len(updates) > 0 {
		preview["queue_changes"] = updates
	}
	return preview, nil
}

func policyPreview(changes []command.PolicyChange) object {
	listed := append([]command.PolicyChange{}, changes[:min(previewMax, len(changes))]...)
	preview := object{"matched": len(changes), "changes": listed}

	if removals := command.SumRemovals(changes); removals != (command.PolicyRemovals{}) {
		preview["removals"] = removals
	}
	return preview
}
