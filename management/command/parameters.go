package command

import (
	"bytes"
	"context"
	"encoding/json"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
)

func parameterCommands() []Command {
	return []Command{
		{
			Name: "set_parameter", Group: GroupPolicies, Args: "<component> <name> <value>",
			Help: "Set a runtime parameter in a vhost",
			Details: "<component> is shovel, federation-upstream, federation-upstream-set or vhost-limits. <value> is JSON.\n" +
				"For vhost-limits, <name> must be 'limits', and the command has the same effect as set_vhost_limits.",
			Examples: []string{
				`set_parameter shovel orders '{"src-uri": "amqp://", "src-queue": "old", "dest-uri": "amqp://", "dest-queue": "new"}'`,
				`set_parameter vhost-limits limits '{"max-queues": 1024}'`,
			},
			NumArgs: Count{3, 3},
			Do:      newAction((*task).setParameter, requireVHost),
			Banner:  bannerf(`Setting runtime parameter "%s" for component "%s" to "%s" in vhost "%s" ...`, bannerArg(1), bannerArg(0), bannerValue, vhostName),
		},
		{
			Name: "clear_parameter", Group: GroupPolicies, Args: "<component> <name>",
			Help:     "Delete a runtime parameter in a vhost",
			Examples: []string{"clear_parameter vhost-limits limits"},
			NumArgs:  Count{2, 2},
			Do:       newAction((*task).clearParameter, requireVHost),
			Banner:   bannerf(`Clearing runtime parameter "%s" for component "%s" on vhost "%s" ...`, bannerArg(1), bannerArg(0), vhostName),
		},
		{
			Name: "list_parameters", Group: GroupPolicies,
			Help:    "List the runtime parameters of a vhost",
			Options: []Option{{Name: "redact", Default: false, Help: "Hide the values of shovels and upstreams, which can contain passwords"}},
			Do:      newAction((*task).listParameters, requireVHost),
			Columns: []Term{{"component", "Component name"}, {"name", "Parameter name"}, {"value", "Value, as JSON"}},
			Banner:  bannerf(`Listing runtime parameters for vhost "%s" ...`, vhostName),
		},
		{
			Name: "set_global_parameter", Group: GroupPolicies, Args: "<name> <value>",
			Help:     "Set a cluster-wide parameter to a JSON value",
			Examples: []string{`set_global_parameter owner '{"team": "platform"}'`},
			NumArgs:  Count{2, 2},
			Do:       newAction((*task).setGlobalParameter),
			Banner:   bannerf(`Setting global runtime parameter "%s" to "%s" ...`, bannerArg(0), bannerArg(1)),
		},
		{
			Name: "clear_global_parameter", Group: GroupPolicies, Args: "<name>",
			Help:     "Delete a cluster-wide parameter",
			Examples: []string{"clear_global_parameter owner"},
			NumArgs:  Count{1, 1},
			Do:       newAction((*task).clearGlobalParameter),
			Banner:   bannerf(`Clearing global runtime parameter "%s" ...`, bannerArg(0)),
		},
		{
			Name: "list_global_parameters", Group: GroupPolicies,
			Help:    "List cluster-wide parameters",
			Do:      newAction((*task).listGlobalParameters),
			Columns: []Term{{"name", "Parameter name"}, {"value", "Value, as JSON"}},
			Banner:  bannerf("Listing global runtime parameters ..."),
		},
	}
}

func (t *task) setGlobalParameter(ctx context.Context) (api.Reply, error) {
	if !json.Valid([]byte(t.arg(1))) {
		return api.Reply{}, api.Refused(api.ExitUnavailable, "Could not parse JSON document: %s", t.arg(1))
	}
	return t.commitChange(ctx, meta.SettingPut{Name: meta.GlobalParameterSetting(t.arg(0)), Value: t.arg(1)})
}

func (t *task) clearGlobalParameter(ctx context.Context) (api.Reply, error) {
	return t.commitRemoval(ctx, meta.SettingDelete{Name: meta.GlobalParameterSetting(t.arg(0))}, "global parameter '"+t.arg(0)+"'")
}

func (t *task) listGlobalParameters(context.Context) (r api.Reply, err error) {
	for s := range t.view.Settings() {
		if name, ok := meta.GlobalParameterName(s.Name); ok {
			r.Rows = append(r.Rows, api.Row{"name": name, "value": compactJSON(s.Value)})
		}
	}
	return r, nil
}

// compactJSON removes the white space between JSON tokens, so that a table need not quote the text.
func compactJSON(text string) string {
	var b bytes.Buffer
	if json.Compact(&b, []byte(text)) != nil {
		return text
	}
	return b.String()
}

// redactedValue replaces a value that can contain passwords.
const redactedValue = "********"

// bannerValue returns the value for the banner of set_parameter. It is redacted for links, because banners
// often end up in logs.
func bannerValue(l *Line) string {
	if l.Args[0] != definitions.LimitsComponent {
		return redactedValue
	}
	return l.Args[2]
}

func (t *task) setParameter(ctx context.Context) (api.Reply, error) {
	if t.arg(0) != definitions.LimitsComponent {
		op, err := definitions.SetLink(t.metadata, t.operator, t.VHost, t.arg(0), t.arg(1), t.arg(2))
		if err != nil {
			return api.Reply{}, err
		}
		return t.commitChange(ctx, op)
	}
	if t.arg(1) != definitions.LimitsName {
		return api.Reply{}, api.Refused(api.ExitUnavailable, "Validation failed\n\nname not recognised: %s. The only name is %s\n", t.arg(1), definitions.LimitsName)
	}
	limits, err := parseLimits(t.arg(2), definitions.VHostLimitNames())
	if err != nil {
		return api.Reply{}, err
	}
	return t.putLimits(ctx, meta.VHostLimitsSetting(t.VHost), limits)
}

func (t *task) clearParameter(ctx context.Context) (api.Reply, error) {
	if definitions.IsLink(t.arg(0)) && t.view.Unfiltered().Parameter(t.VHost, t.arg(0), t.arg(1)) != nil {
		return t.commitChange(ctx, meta.ParameterClear{VHost: t.VHost, Component: t.arg(0), Name: t.arg(1)})
	}
	if t.arg(0) != definitions.LimitsComponent || t.arg(1) != definitions.LimitsName {
		return api.Reply{}, api.Refused(api.ExitUnavailable, "Parameter does not exist: '%s' of component %s", t.arg(1), t.arg(0))
	}
	return t.clearVHostLimits(ctx)
}

func (t *task) listParameters(context.Context) (r api.Reply, err error) {
	if text, ok := t.view.Setting(meta.VHostLimitsSetting(t.VHost)); ok {
		r.Rows = append(r.Rows, api.Row{"component": definitions.LimitsComponent, "name": definitions.LimitsName, "value": text})
	}
	for _, p := range definitions.Links(t.view.Unfiltered(), t.VHost) {
		row := api.Row{"component": p.Component, "name": p.Name, "value": p.Value}
		if t.Options["redact"] != "" {
			row["value"] = redactedValue
		}
		r.Rows = append(r.Rows, row)
	}
	return r, nil
}
