package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/management/command/output"
)

// mirroringCommands returns the commands for RabbitMQ 3's queue mirroring keys. Policies may contain these
// keys, but they have no effect.
func mirroringCommands() []command.Command {
	columns := command.Find("list_policies").Columns
	return []command.Command{
		{
			Name: "list_policies_with_classic_queue_mirroring", Group: command.GroupCompat,
			Help:    "List policies with ha- keys, in all vhosts",
			Columns: columns,
			Local:   listMirroring(userPolicy),
		},
		{
			Name: "list_operator_policies_with_classic_queue_mirroring", Group: command.GroupCompat,
			Help:    "List operator policies with ha- keys, in all vhosts",
			Columns: columns,
			Local:   listMirroring(operatorPolicy),
		},
		{
			Name: "check_if_cluster_has_classic_queue_mirroring_policy", Group: command.GroupCompat,
			Help:  "Check that no policy has ha- keys",
			Local: checkMirroring,
		},
		{
			Name: "remove_classic_queue_mirroring_from_policies", Group: command.GroupCompat,
			Help:    "Remove the ha- keys from all policies",
			Details: "A policy that has no other keys is deleted.",
			Local:   removeMirroring,
		},
	}
}

// policyKind is the part of a command's name that distinguishes user policies from operator policies.
type policyKind string

const (
	userPolicy     policyKind = ""
	operatorPolicy policyKind = "operator_"
)

// mirroringPolicy is a policy with keys for mirroring.
type mirroringPolicy struct {
	kind      policyKind
	row       api.Row
	otherKeys map[string]json.RawMessage // the keys that do not begin with ha-
}

func (m *mirroringPolicy) text(column string) string { return fmt.Sprint(m.row[column]) }

func mirroringPolicies(ctx context.Context, l *command.Line, kinds ...policyKind) (all []mirroringPolicy, err error) {
	vhosts, err := l.VHosts(ctx)
	for _, vhost := range vhosts {
		for _, kind := range kinds {
			rows, err := l.List(ctx, "list_"+string(kind)+"policies", vhost)
			if err != nil {
				return nil, err
			}
			for _, row := range rows {
				m := mirroringPolicy{kind: kind, row: row}
				if err := json.Unmarshal([]byte(m.text("definition")), &m.otherKeys); err != nil {
					return nil, fmt.Errorf("read the policy %s: %w", output.Cell(row["name"]), err)
				}
				keyCount := len(m.otherKeys)
				maps.DeleteFunc(m.otherKeys, func(key string, _ json.RawMessage) bool { return strings.HasPrefix(key, "ha-") })
				if len(m.otherKeys) < keyCount {
					all = append(all, m)
				}
			}
		}
	}
	return all, err
}

func listMirroring(kind policyKind) func(context.Context, *command.Line) error {
	return func(ctx context.Context, l *command.Line) error {
		all, err := mirroringPolicies(ctx, l, kind)
		if err != nil {
			return err
		}
		var rows []api.Row
		for _, m := range all {
			rows = append(rows, m.row)
		}
		l.ShowRows(rows)
		return nil
	}
}

func checkMirroring(ctx context.Context, l *command.Line) error {
	all, err := mirroringPolicies(ctx, l, userPolicy, operatorPolicy)
	if err != nil {
		return err
	}
	if len(all) > 0 {
		return client.Fail(api.ExitUnavailable, "Policies with mirroring keys: %d. The keys have no effect; remove_classic_queue_mirroring_from_policies removes them", len(all))
	}
	l.Print.Summaryf("Cluster reported no policies that enable classic queue mirroring")
	return nil
}

func removeMirroring(ctx context.Context, l *command.Line) error {
	all, err := mirroringPolicies(ctx, l, userPolicy, operatorPolicy)
	if err != nil {
		return err
	}
	for _, m := range all {
		req := api.Request{Verb: "clear_" + string(m.kind) + "policy", VHost: m.text("vhost"), Args: []string{m.text("name")}}
		if len(m.otherKeys) > 0 {
			definition, err := json.Marshal(m.otherKeys)
			if err != nil {
				return err
			}
			req.Verb, req.Args = "set_"+string(m.kind)+"policy", append(req.Args, m.text("pattern"), string(definition))
			req.Options = map[string]string{"apply-to": m.text("apply-to"), "priority": m.text("priority")}
		}
		if _, err := l.Call(ctx, &req); err != nil {
			return err
		}
	}
	l.Print.Summaryf("Policies changed: %d", len(all))
	return nil
}
