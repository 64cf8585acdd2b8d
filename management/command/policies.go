package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/column"
	"warren/management/definitions"
	"warren/mq"
	"warren/mq/queuearg"
)

// policyBannerSuffix ends the banners of the commands that set a policy.
const policyBannerSuffix = `for pattern "%s" to "%s" with priority "%s" for vhost "%s" ...`

func policyCommands() []Command {
	return []Command{
		{
			Name: "set_policy", Group: GroupPolicies, Args: "<name> <pattern> <definition>",
			Help: "Create or replace a policy",
			Details: "A policy configures the queues and exchanges whose names match the regular expression <pattern>. If several policies match, " +
				"only the one with the highest priority applies. The keys keep-acknowledged and max-delivery-rate are the exception: they apply " +
				"beside any other policy. <definition> is a JSON object with the keys below.\n" +
				"The command names the settings that queues lose, and counts the messages that a new limit drops at once. The trash " +
				"keeps those. To see the effect first, use preview_policy, and pass its number to --max-removed.\n" +
				"RabbitMQ's mirroring keys (ha-*) are accepted and have no effect.",
			Examples: []string{
				`set_policy --apply-to queues lengths '^logs\.' '{"max-length": 100000}'`,
				`set_policy --priority 1 retries '^orders$' '{"delivery-limit": 5, "dead-letter-exchange": "dead"}'`,
			},
			NumArgs:   Count{3, 3},
			Options:   append(policyOptions(), boundOption(), permanentOption()),
			Keys:      policyKeys(queuearg.RegularPolicy),
			AllowedTo: VHostAdministrators,
			Do:        newAction(explainTask.setPolicy),
			Banner:    bannerf(`Setting policy "%s" `+policyBannerSuffix, bannerArg(0), bannerArg(1), bannerArg(2), priorityOption, vhostName),
			Done:      understoodPolicy,
		},
		{
			Name: "clear_policy", Group: GroupPolicies, Args: "<name>",
			Help:      "Delete a policy",
			Examples:  []string{"clear_policy lengths"},
			NumArgs:   Count{1, 1},
			Options:   []Option{boundOption(), permanentOption()},
			AllowedTo: VHostAdministrators,
			Do:        newAction(explainTask.clearPolicy, requireVHost),
			Banner:    bannerf(`Clearing policy "%s" on vhost "%s" ...`, bannerArg(0), vhostName),
		},
		{
			Name: "list_policies", Group: GroupPolicies,
			Help:      "List the policies of a vhost",
			AllowedTo: VHostUsers,
			Do:        newAction((*task).listPolicies, requireVHost),
			Columns:   termsOf(column.Policies),
			Banner:    bannerf(`Listing policies for vhost "%s" ...`, vhostName),
		},
		{
			Name: "set_operator_policy", Group: GroupPolicies, Args: "<name> <pattern> <definition>",
			Help: "Create or replace an operator policy",
			Details: "An operator policy applies in addition to queue arguments and regular policies. If several of them set the same limit, " +
				"such as max-length, the lowest value applies. The command takes the same arguments as set_policy, " +
				"but allows only the keys below.",
			Examples: []string{`set_operator_policy --apply-to queues cap '.*' '{"max-length": 1000000}'`},
			NumArgs:  Count{3, 3},
			Options:  append(policyOptions(), boundOption(), permanentOption()),
			Keys:     policyKeys(queuearg.OperatorPolicy),
			Do:       newAction(explainTask.setPolicy),
			Banner:   bannerf(`Setting operator policy override "%s" `+policyBannerSuffix, bannerArg(0), bannerArg(1), bannerArg(2), priorityOption, vhostName),
			Done:     understoodPolicy,
		},
		{
			Name: "clear_operator_policy", Group: GroupPolicies, Args: "<name>",
			Help:     "Delete an operator policy",
			Examples: []string{"clear_operator_policy cap"},
			NumArgs:  Count{1, 1},
			Options:  []Option{boundOption(), permanentOption()},
			Do:       newAction(explainTask.clearPolicy, requireVHost),
			Banner:   bannerf(`Clearing operator policy "%s" on vhost "%s" ...`, bannerArg(0), vhostName),
		},
		{
			Name: "list_operator_policies", Group: GroupPolicies,
			Help:      "List the operator policies of a vhost",
			AllowedTo: VHostUsers,
			Do:        newAction((*task).listPolicies, requireVHost),
			Columns:   termsOf(column.Policies),
			Banner:    bannerf(`Listing operator policy overrides for vhost "%s" ...`, vhostName),
		},
	}
}

func policyOptions() []Option {
	return []Option{
		{Name: "priority", Integer: true, Value: "<n>", Help: "Priority among matching policies (default 0)"},
		{Name: "apply-to", Value: "all|queues|classic_queues|quorum_queues|streams|exchanges", Help: "Kind of object that the policy applies to (default all)"},
	}
}

// policyKeys lists the keys that a kind of policy may set, those without effect last.
func policyKeys(kind queuearg.Policy) (keys []Term) {
	for _, row := range slices.SortedFunc(queuearg.All(), func(a, b queuearg.Row) int {
		return cmp.Or(cmp.Compare(a.Support, b.Support), cmp.Compare(a.Key(), b.Key()))
	}) {
		if row.Policy >= kind && row.Documented() {
			keys = append(keys, Term{row.Key(), row.Description})
		}
	}
	return keys
}

func priorityOption(l *Line) string {
	if p := l.option("priority"); p != "" {
		return p
	}
	return "0"
}

func (t *task) isOperatorPolicy() bool { return strings.Contains(t.Verb, "operator_polic") }

func policyKind(operator bool) string {
	if operator {
		return "operator policy"
	}
	return "policy"
}

func (t explainTask) setPolicy(ctx context.Context) (api.Reply, error) {
	p, err := t.parsePolicy()
	if err != nil {
		return api.Reply{}, err
	}

	op := meta.PolicySet{Policy: p}
	if err := t.metadata.CheckChange(op); err != nil {
		return api.Reply{}, err
	}

	if err := t.removal.Bound.CheckPolicy(ctx, t.explainer, t.view.Unfiltered(), op); err != nil {
		return api.Reply{}, err
	}

	outcome := t.describeOutcome(ctx, op)
	r, err := t.commitChange(ctx, op)
	if err == nil {
		r.Warning = outcome
	}
	r.Trash = t.removal.OfObject(t.metadata.View(), meta.TrashedByPolicy, p.VHost, p.Name)
	return r, err
}

func (t *task) parsePolicy() (p meta.Policy, err error) {
	if err := requireVHost(t); err != nil {
		return p, err
	}
	definition, err := parseDefinition([]byte(t.arg(2)))
	if typed.IsAmbiguous(err) {
		return p, api.Refused(api.ExitUnavailable, "Validation failed\n\n%v\n", err)
	}
	if err != nil {
		return p, api.Refused(api.ExitUnavailable, "Could not parse JSON document: %v", err)
	}
	p = meta.Policy{
		VHost: t.VHost, Name: t.arg(0), Operator: t.isOperatorPolicy(), Pattern: t.arg(1), ApplyTo: meta.ApplyToAll,
	}
	p.Definition, p.Given = definitions.PolicyDefinition(definition)
	if applyTo := t.Options["apply-to"]; applyTo != "" {
		p.ApplyTo = applyTo
	}
	if text := t.Options["priority"]; text != "" {
		if p.Priority, err = strconv.ParseInt(text, 10, 64); err != nil {
			return p, api.Refused(api.ExitUsage, "--priority must be an integer, not '%s'", text)
		}
	}
	return p, nil
}

func (t explainTask) clearPolicy(ctx context.Context) (api.Reply, error) {
	op := meta.PolicyClear{VHost: t.VHost, Name: t.arg(0), Operator: t.isOperatorPolicy()}
	if err := t.removal.Bound.CheckPolicy(ctx, t.explainer, t.view.Unfiltered(), op); err != nil {
		return api.Reply{}, err
	}

	outcome := t.describeOutcome(ctx, op)
	r, err := t.commitRemoval(ctx, op, fmt.Sprintf("%s '%s' in vhost '%s'", policyKind(op.Operator), op.Name, op.VHost))
	if err == nil {
		r.Warning = cmp.Or(r.Warning, outcome)
	}
	r.Trash = t.removal.OfObject(t.metadata.View(), meta.TrashedByPolicy, t.VHost, t.arg(0)) // a stricter policy may apply now
	return r, err
}

func (t *task) listPolicies(context.Context) (r api.Reply, err error) {
	policies := t.view.Policies
	if t.isOperatorPolicy() {
		policies = t.view.OperatorPolicies
	}
	for _, p := range sortByPriority(policies(t.VHost)) {
		r.Rows = append(r.Rows, column.Policies.Row(p))
	}
	return r, nil
}

// sortByPriority sorts policies by ascending priority, as rabbitmqctl does.
func sortByPriority(ps iter.Seq[*meta.Policy]) []*meta.Policy {
	return slices.SortedStableFunc(ps, func(a, b *meta.Policy) int { return cmp.Compare(a.Priority, b.Priority) })
}

// parseDefinition parses a policy definition, sorted by key. Duplicate keys are kept, so that validation
// rejects them.
func parseDefinition(b []byte) (mq.Table, error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return nil, fmt.Errorf("not a JSON object: %s", b)
	}
	var out mq.Table
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, err
		}
		var v any
		if err := d.Decode(&v); err != nil {
			return nil, err
		}
		if err := definitions.CheckPolicyValue(key.(string), v); err != nil {
			return nil, err
		}
		out = append(out, api.TableField(key.(string), v))
	}
	if _, err := d.Token(); err != nil {
		return nil, err
	}
	if _, err := d.Token(); err != io.EOF {
		return nil, fmt.Errorf("more than one JSON object: %s", b)
	}
	slices.SortStableFunc(out, func(a, b mq.Field) int { return strings.Compare(a.Key, b.Key) })
	return out, nil
}
