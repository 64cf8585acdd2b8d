package resource

import (
	"iter"
	"maps"
	"slices"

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
			op := meta.PolicyClear{VHost: q.PathValue("vhost"), Name: q.PathValue("name"), Operator: isOperator}
			if err := q.checkPolicyBound(op); err != nil {
				return nil, err
			}

			defer q.nameTrashOf(meta.TrashedByPolicy, op.VHost, op.Name)
			return q.commitRemoval(op)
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

	op := meta.PolicySet{Policy: p}
	if err := q.checkPolicyBound(op); err != nil {
		return nil, err
	}

	defer q.nameTrashOf(meta.TrashedByPolicy, p.VHost, p.Name)
	return q.commitChange(op, q.policyFromPath(isOperator) != nil)
}

// checkPolicyBound reads the latest View, because that of the request is older than its body.
func (q *request) checkPolicyBound(op meta.Op) error {
	if !q.removal.Bound.IsSet {
		return nil
	}
	if err := q.node.Metadata.CheckChange(op); err != nil {
		return err
	}
	return q.removal.Bound.CheckPolicy(q.ctx, q.node.Explainer, q.node.Metadata.View(), op)
}

// reachOf counts the queues and exchanges that a policy would apply to, and names the policies that would outrank it on others.
func reachOf(v *meta.View, p meta.Policy) (appliesTo int, outrankedBy []string) {
	next, _ := v.With(meta.PolicySet{Policy: p}) // the preview has reported any error
	stored, winnerOf := next.Policy(p.VHost, p.Name), (*meta.Queue).Policy
	if p.Operator {
		stored, winnerOf = next.OperatorPolicy(p.VHost, p.Name), (*meta.Queue).OperatorPolicy
	}

	rivals := map[string]bool{}
	count := func(applies, matches bool, winner *meta.Policy) {
		if applies {
			appliesTo++
		} else if matches && winner != nil {
			rivals[winner.Name] = true
		}
	}
	for x := range next.EachQueue(p.VHost) {
		count(slices.Contains(x.Policies(), stored), stored.Matches(meta.KindOf(x.Args), x.Name), winnerOf(x))
	}
	for x := range next.EachExchange(p.VHost) {
		if !p.Operator && x.Name != "" {
			count(x.Policy() == stored, stored.Matches(meta.ApplyToExchanges, x.Name), x.Policy())
		}
	}
	return appliesTo, cloneNonNil(slices.Sorted(maps.Keys(rivals)))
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
