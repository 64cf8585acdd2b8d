package command

import (
	"cmp"
	"context"
	"maps"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
)

func (t explainTask) previewPolicy(ctx context.Context) (r api.Reply, err error) {
	p, err := t.parsePolicy()
	if err != nil {
		return r, err
	}
	p.Operator = t.Options["operator"] != ""
	op := meta.PolicySet{Policy: p}
	if err := t.metadata.CheckChange(op); err != nil {
		return r, err
	}
	return t.previewPolicyChange(ctx, op)
}

func (t explainTask) previewClearPolicy(ctx context.Context) (api.Reply, error) {
	op := meta.PolicyClear{VHost: t.VHost, Name: t.arg(0), Operator: t.Options["operator"] != ""}
	find := t.view.Unfiltered().Policy
	if op.Operator {
		find = t.view.Unfiltered().OperatorPolicy
	}
	if find(op.VHost, op.Name) == nil {
		return api.Reply{}, api.Refused(api.ExitUnavailable, "%s '%s' does not exist in vhost '%s'", policyKind(op.Operator), op.Name, op.VHost)
	}
	return t.previewPolicyChange(ctx, op)
}

func policyPreviewColumns() []Term {
	return []Term{
		{"type", "queue or exchange"},
		{"name", "Name of the queue or exchange"},
		{"policy_before", "Policy that applies at present"},
		{"policy_after", "Policy that would apply"},
		{"key", "Argument that would change"},
		{"before", "Present value"},
		{"after", "New value"},
		{"removes", "Messages that the queue would lose, in its first row"},
	}
}

func (t explainTask) previewPolicyChange(ctx context.Context, op meta.Op) (r api.Reply, err error) {
	changes, err := PreviewPolicy(ctx, t.explainer, t.view.Unfiltered(), op)
	for _, c := range changes {
		row := api.Row{"type": c.Type, "name": c.Name, "policy_before": c.Before, "policy_after": c.After}
		row["removes"] = cmp.Or(c.Removals.describe(), "none")
		if len(c.Arguments) == 0 {
			r.Rows = append(r.Rows, row)
		}
		for _, a := range c.Arguments {
			argumentRow := maps.Clone(row)
			argumentRow["key"], argumentRow["before"], argumentRow["after"] = a.Key, a.Before, a.After
			r.Rows = append(r.Rows, argumentRow)
			row["removes"] = ""
		}
	}
	if err == nil && len(changes) == 0 {
		r.Warning = "no queue or exchange would change. Check the pattern, the vhost, and whether a policy with a higher priority applies."
	}

	warnings := describeSideEffects(changes)
	if total := SumRemovals(changes).describe(); total != "" {
		warnings = append(warnings, "messages that this change would remove: "+total)
	}
	r.Warning = cmp.Or(r.Warning, strings.Join(warnings, "\nWarning: "))
	return r, err
}
