package resource

import (
	"iter"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
)

func policyRoutes() []route {
	all := func(operator bool) func(*request) (any, error) {
		return func(q *request) (any, error) { return q.policiesOf(q.accessibleVHosts(), operator) }
	}
	ofVHost := func(operator bool) func(*request) (any, error) {
		return func(q *request) (any, error) {
			return q.policiesOf([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))}, operator)
		}
	}
	show := func(operator bool) func(*request) (any, error) {
		return func(q *request) (any, error) {
			p := q.policy(operator)
			if p == nil {
				return nil, notFound()
			}
			return objectResponse(q, policyObject(p))
		}
	}
	put := func(operator bool) func(*request) (any, error) {
		return func(q *request) (any, error) { return q.putPolicy(operator) }
	}
	remove := func(operator bool) func(*request) (any, error) {
		return func(q *request) (any, error) {
			return q.remove(meta.PolicyClear{VHost: q.PathValue("vhost"), Name: q.PathValue("name"), Operator: operator})
		}
	}
	return []route{
		{"GET /api/policies", operators, all(false)},
		{"GET /api/policies/{vhost}", operators, ofVHost(false)},
		{"GET /api/policies/{vhost}/{name}", operators, show(false)},
		{"PUT /api/policies/{vhost}/{name}", policymakers | vhostAdmins, put(false)},
		{"DELETE /api/policies/{vhost}/{name}", policymakers | vhostAdmins, remove(false)},
		{"GET /api/operator-policies", operators, all(true)},
		{"GET /api/operator-policies/{vhost}", operators, ofVHost(true)},
		{"GET /api/operator-policies/{vhost}/{name}", operators, show(true)},
		{"PUT /api/operator-policies/{vhost}/{name}", administrator, guardOperatorPolicy(put(true))},
		{"DELETE /api/operator-policies/{vhost}/{name}", administrator, guardOperatorPolicy(remove(true))},
	}
}

func (q *request) policiesOf(vhosts []*meta.VHost, operator bool) (any, error) {
	var all []*meta.Policy
	for _, h := range vhosts {
		var policies iter.Seq[*meta.Policy] = q.view.Policies(h.Name)
		if operator {
			policies = q.view.OperatorPolicies(h.Name)
		}
		for p := range policies {
			all = append(all, p)
		}
	}
	return simpleList(q, all, func(p *meta.Policy) string { return p.Name }, policyObject)
}

func policyObject(p *meta.Policy) object {
	return object{
		"vhost": p.VHost, "name": p.Name, "pattern": p.Pattern, "apply-to": p.ApplyTo, "priority": p.Priority,
		"definition": api.Properties(definitions.GivenDefinition(p)),
	}
}

// policy returns the policy that the path names, or nil.
func (q *request) policy(operator bool) *meta.Policy {
	if operator {
		return q.view.OperatorPolicy(q.PathValue("vhost"), q.PathValue("name"))
	}
	return q.view.Policy(q.PathValue("vhost"), q.PathValue("name"))
}

func (q *request) putPolicy(operator bool) (any, error) {
	b, err := q.body()
	if err != nil {
		return nil, err
	}
	p, err := q.readPolicy(b, q.PathValue("vhost"), q.PathValue("name"), operator)
	if err != nil {
		return nil, err
	}
	return q.change(meta.PolicySet{Policy: p}, q.policy(operator) != nil)
}

// readPolicy builds a policy from a request body.
func (q *request) readPolicy(b *definitions.Object, vhost, name string, operator bool) (meta.Policy, error) {
	b.Require("pattern", "definition")
	p := meta.Policy{
		VHost: vhost, Name: name, Operator: operator,
		Pattern: b.Text("pattern"), ApplyTo: b.Text("apply-to"), Priority: b.Int("priority", 0),
	}
	p.Definition, p.Given = definitions.PolicyDefinition(q.view.Unfiltered(), b.Table("definition"))
	if p.ApplyTo == "" {
		p.ApplyTo = meta.ApplyToAll
	}
	return p, b.Err()
}
