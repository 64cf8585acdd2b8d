package command

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// explanations are the commands that say what would happen. They change nothing.
func explanations() []Command {
	return []Command{
		{
			Name: "trace_route", Args: "[--headers <json>] <exchange> <routing-key>", Help: "Where a message would go, and why",
			Takes: Count{2, 2}, Options: []Option{{Name: "headers"}},
			Do:      (*task).traceRoute,
			Columns: []string{"exchange", "type", "why", "routing_key", "destination", "destination_type"},
			Banner:  says(`Following a message from exchange "%s" with routing key "%s" in vhost "%s" ...`, arg(0), arg(1), inVHost),
		},
		{
			Name: "explain_access", Args: "<user> <exchange-or-queue> [<routing-key>]", Help: "What a user may do with a thing, and by which pattern",
			Takes:   Count{2, 3},
			Do:      (*task).explainAccess,
			Columns: []string{"does", "granted", "pattern"},
			Banner:  says(`Looking up what user "%s" may do with "%s" in vhost "%s" ...`, arg(0), arg(1), inVHost),
		},
		{
			Name: "preview_policy", Args: "[--priority <n>] [--apply-to <apply-to>] <name> <pattern> <definition>", Help: "What set_policy would change",
			Takes: Count{3, 3}, Options: []Option{{Name: "apply-to"}, {Name: "priority", Whole: true}},
			Do:      (*task).previewPolicy,
			Columns: []string{"type", "name", "policy_before", "policy_after", "key", "before", "after"},
			Banner:  says(`Looking up what policy "%s" `+setting, arg(0), arg(1), arg(2), priority, inVHost),
		},
		{
			Name: "list_changes", Help: "Who changed what, the latest first",
			Do:      (*task).listChanges,
			Columns: []string{"time", "user", "address", "via", "action", "vhost", "name", "detail", "others"},
			Banner:  says("Listing changes ..."),
		},
		{
			Name: "why", Args: "[<user>]", Help: "Who was refused what, and why, the latest first",
			Takes:   Count{0, 1},
			Do:      (*task).why,
			Columns: []string{"time", "user", "action", "vhost", "name", "reason", "address", "via", "node", "times"},
			Banner:  says("Listing refusals ..."),
		},
	}
}

func (t *task) traceRoute(context.Context) (r api.Reply, err error) {
	if err := t.mustHaveVHost(); err != nil {
		return r, err
	}
	var headers mq.Table
	if given := t.Options["headers"]; given != "" {
		if headers, err = parseDefinition([]byte(given)); err != nil {
			return r, api.Refused(api.ExitUsage, "headers are not a JSON object: %v", err)
		}
	}
	steps, _, err := t.node.Path(t.VHost, t.arg(0), t.arg(1), headers)
	for _, s := range steps {
		r.Rows = append(r.Rows, api.Row{
			"exchange": s.Exchange, "type": s.Type, "why": s.Why, "routing_key": s.RoutingKey, "destination": s.Destination, "destination_type": s.DestinationType,
		})
	}
	return r, err
}

func (t *task) explainAccess(context.Context) (r api.Reply, err error) {
	if err := t.mustHaveVHost(); err != nil {
		return r, err
	}
	if t.view.User(t.arg(0)) == nil {
		return r, api.Refused(api.ExitNoUser, `User "%s" does not exist`, t.arg(0))
	}
	for _, x := range t.node.Rights(t.arg(0), t.VHost, t.arg(1), t.arg(2)) {
		r.Rows = append(r.Rows, api.Row{"does": x.Does, "granted": x.Granted, "pattern": x.Pattern})
	}
	return r, nil
}

func (t *task) previewPolicy(context.Context) (r api.Reply, err error) {
	p, err := t.policy()
	if err != nil {
		return r, err
	}
	op := meta.PolicySet{Policy: p}
	if err := t.node.CheckChange(op); err != nil {
		return r, err
	}
	changes, err := PreviewPolicy(t.view.Whole(), op)
	for _, c := range changes {
		row := api.Row{"type": c.Type, "name": c.Name, "policy_before": c.Before, "policy_after": c.After}
		if len(c.Arguments) == 0 {
			r.Rows = append(r.Rows, row)
		}
		for _, a := range c.Arguments {
			one := maps.Clone(row)
			one["key"], one["before"], one["after"] = a.Key, a.Before, a.After
			r.Rows = append(r.Rows, one)
		}
	}
	return r, err
}

func (t *task) listChanges(context.Context) (r api.Reply, err error) {
	for _, a := range t.view.Audits() {
		r.Rows = append(r.Rows, api.Row{
			"time": time.UnixMilli(a.TimeMs).UTC().Format(time.RFC3339), "user": a.User, "address": a.Address, "via": a.Via,
			"action": a.Action, "vhost": a.VHost, "name": a.Name, "detail": a.Detail, "others": a.Others,
		})
	}
	return r, nil
}

func (t *task) why(ctx context.Context) (r api.Reply, err error) {
	for _, x := range t.node.Refusals(ctx) {
		if len(t.Args) > 0 && x.User != t.arg(0) {
			continue
		}
		r.Rows = append(r.Rows, api.Row{
			"time": time.UnixMilli(x.TimeMs).UTC().Format(time.RFC3339), "user": x.User, "action": x.Action, "vhost": x.VHost, "name": x.Name,
			"reason": x.Reason, "address": x.Address, "via": x.Via, "node": x.Node, "times": x.Times,
		})
	}
	return r, nil
}

// PolicyChange is what a change of a policy does to one queue or exchange.
type PolicyChange struct {
	Type      string           `json:"type"` // queue or exchange
	Name      string           `json:"name"`
	Before    string           `json:"policy_before"` // the policies that count for it, "" for none
	After     string           `json:"policy_after"`
	Arguments []ArgumentChange `json:"arguments"`
}

// ArgumentChange is an argument that something works by, before and after a change; nil for none.
type ArgumentChange struct {
	Key    string `json:"key"`
	Before any    `json:"before"`
	After  any    `json:"after"`
}

// forExchanges is the one setting of a policy that exchanges obey. Queues obey all others.
const forExchanges = "alternate-exchange"

// PreviewPolicy is what setting or clearing a policy would change, queues first. Exchanges that
// only get another policy's name are left out.
func PreviewPolicy(v *meta.View, op meta.Op) (all []PolicyChange, err error) {
	vhost, operator := "", false
	switch op := op.(type) {
	case meta.PolicySet:
		vhost, operator = op.VHost, op.Operator
	case meta.PolicyClear:
		vhost, operator = op.VHost, op.Operator
	}
	would, r := v.With(op)
	if err := r.Error(); err != nil {
		return nil, err
	}
	for q := range would.EachQueue(vhost) {
		was := v.Queue(vhost, q.Name)
		before, after := was.Policy(), q.Policy()
		if operator {
			before, after = was.OperatorPolicy(), q.OperatorPolicy()
		}
		if before != after {
			changes := argumentChanges(was.Effective(), q.Effective())
			changes = slices.DeleteFunc(changes, func(a ArgumentChange) bool { return a.Key == "x-"+forExchanges })
			all = append(all, PolicyChange{"queue", q.Name, nameOf(before), nameOf(after), changes})
		}
	}
	for x := range would.EachExchange(vhost) {
		was := v.Exchange(vhost, x.Name)
		if was.Policy() == x.Policy() {
			continue
		}
		changes := argumentChanges(was.Effective(), x.Effective())
		changes = slices.DeleteFunc(changes, func(a ArgumentChange) bool { return a.Key != forExchanges })
		if len(changes) > 0 {
			all = append(all, PolicyChange{"exchange", x.Name, nameOf(was.Policy()), nameOf(x.Policy()), changes})
		}
	}
	return all, nil
}

// argumentChanges are the arguments that differ, by key.
func argumentChanges(was, is mq.Table) []ArgumentChange {
	before, after := api.Object(was), api.Object(is)
	keys := maps.Clone(before)
	maps.Copy(keys, after)
	all := []ArgumentChange{}
	for key := range keys {
		if !reflect.DeepEqual(before[key], after[key]) {
			all = append(all, ArgumentChange{key, before[key], after[key]})
		}
	}
	slices.SortFunc(all, func(a, b ArgumentChange) int { return cmp.Compare(a.Key, b.Key) })
	return all
}
