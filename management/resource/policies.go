package resource

import (
	"iter"

	"warren/fsm/meta"
	"warren/management/column"
	"warren/management/definitions"
)

func policyRoutes() []route {
	listAll := func(isOperator bool) func(*request) (any, error) {
		return func(q *request) (any, error) { return q.listPolicies(q.accessibleVHosts(), isOperator) }
	}
	listInVHost := func(isOperator bool) func(*request) (any, error) {
		return func(q *request) (any, error) {
			return q.listPolicies([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))}, isOperator)
		}
	}
	show := func(isOperator bool) func(*request) (any, error) {
		return func(q *request) (any, error) {
			p := q.policyFromPath(isOperator)
			if p == nil {
				return nil, notFound()
			}
			return objectResponse(q, column.Policies.Object(p))
		}
	}
	put := func(isOperator bool) func(*request) (any, error) {
		return func(q *request) (any, error) { return q.putPolicy(isOperator) }
	}
	remove := func(isOperator bool) func(*request) (any, error) {
		return func(q *request) (any, error) {
			defer q.nameTrashOf(meta.TrashedByPolicy, q.PathValue("vhost"), q.PathValue("name"))
			return q.commitRemoval(meta.PolicyClear{VHost: q.PathValue("vhost"), Name: q.PathValue("name"), Operator: isOperator})
		}
	}
	return []route{
		{"GET /api/policies", operators, listAll(false)},
		{"GET /api/policies/{vhost}", operators, listInVHost(false)},
		{"GET /api/policies/{vhost}/{name}", operators, show(false)},
		{"PUT /api/policies/{vhost}/{name}", policymakers | vhostAdmins, put(false)},
		{"DELETE /api/policies/{vhost}/{name}", policymakers | vhostAdmins, remove(false)},
		{"GET /api/operator-policies", operators, listAll(true)},
		{"GET /api/operator-policies/{vhost}", operators, listInVHost(true)},
		{"GET /api/operator-policies/{vhost}/{name}", operators, show(true)},
		{"PUT /api/operator-policies/{vhost}/{name}", administrator, guardOperatorPolicy(put(true))},
		{"DELETE /api/operator-policies/{vhost}/{name}", administrator, guardOperatorPolicy(remove(true))},
	}
}

func (q *request) listPolicies(vhosts []*meta.VHost, isOperator bool) (any, error) {
	var selected []*meta.Policy
	for _, h := range vhosts {
		var policies iter.Seq[*meta.Policy] = q.view.Policies(h.Name)
		if isOperator {
			policies = q.view.OperatorPolicies(h.Name)
		}
		for p := range policies {
			selected = append(selected, p)
		}
	}
	return simpleList(q, selected, func(p *meta.Policy) string { return p.Name }, column.Policies.Object)
}

// policyFromPath returns the policy that the path names, or nil.
func (q *request) policyFromPath(isOperator bool) *meta.Policy {
	if isOperator {
		return q.view.OperatorPolicy(q.PathValue("vhost"), q.PathValue("name"))
	}
	return q.view.Policy(q.PathValue("vhost"), q.PathValue("name"))
}

func (q *request) putPolicy(isOperator bool) (any, error) {
	b, err := q.parseBody()
	if err != nil {
		return nil, err
	}
	p, err := q.readPolicy(b, q.PathValue("vhost"), q.PathValue("name"), isOperator)
	if err != nil {
		return nil, err
	}
	defer q.nameTrashOf(meta.TrashedByPolicy, p.VHost, p.Name)
	return q.commitChange(meta.PolicySet{Policy: p}, q.policyFromPath(isOperator) != nil)
}

func (q *request) readPolicy(b *definitions.Object, vhost, name string, isOperator bool) (meta.Policy, error) {
	b.Require("pattern", "definition")
	p := meta.Policy{
		VHost: vhost, Name: name, Operator: isOperator,
		Pattern: b.Text("pattern"), ApplyTo: b.Text("apply-to"), Priority: b.Int("priority", 0),
	}
	p.Definition, p.Given = definitions.PolicyDefinition(b.PolicyDefinition())
	if p.ApplyTo == "" {
		p.ApplyTo = meta.ApplyToAll
	}
	return p, b.Err()
}
