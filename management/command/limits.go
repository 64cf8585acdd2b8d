package command

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/command/output"
	"warren/management/definitions"
)

func vhostLimitCommands() []Command {
	return []Command{
		{
			Name: "set_vhost_limits", Group: GroupPolicies, Args: "<definition>",
			Help: "Replace a vhost's limits for connections, queues and bytes",
			Details: "<definition> is a JSON object with the keys max-connections, max-queues and max-bytes. A negative value means no limit. " +
				"max-bytes is a quota for the stored size of the vhost's messages. At the quota, its publishers wait.",
			Examples:  []string{`set_vhost_limits --vhost shop '{"max-connections": 256, "max-queues": 1024, "max-bytes": "10GB"}'`},
			NumArgs:   Count{1, 1},
			AllowedTo: VHostAdministrators,
			Do:        newAction((*task).setVHostLimits, requireVHost),
			Banner:    bannerf(`Setting vhost limits to "%s" for vhost "%s" ...`, bannerArg(0), vhostName),
			Done:      understoodQuota,
		},
		{
			Name: "clear_vhost_limits", Group: GroupPolicies,
			Help:      "Remove all limits of a vhost",
			AllowedTo: VHostAdministrators,
			Do:        newAction((*task).clearVHostLimits, requireVHost),
			Banner:    bannerf(`Clearing vhost "%s" limits ...`, vhostName),
		},
		{
			Name: "list_vhost_limits", Group: GroupPolicies,
			Help:      "List the limits of a vhost",
			Details:   "Without --global, the output is one JSON object instead of a table.",
			Options:   []Option{{Name: "global", Default: false, Help: "List the limits of all vhosts"}},
			AllowedTo: VHostUsers,
			Do:        newAction((*task).listVHostLimits),
			Columns:   []Term{{"vhost", "Vhost name"}, {"limits", "Limits, as a JSON object"}},
			Banner: func(l *Line) string {
				if l.option("global") == "true" {
					return "Listing limits for all vhosts ..."
				}
				return fmt.Sprintf(`Listing limits for vhost "%s" ...`, l.vhost())
			},
			Local: func(ctx context.Context, l *Line) error { return showLimits(ctx, l, !l.Switch("global"), "") },
		},
	}
}

func userLimitCommands() []Command {
	return []Command{
		{
			Name: "set_user_limits", Group: GroupPolicies, Args: "<username> <definition>",
			Help: "Set a user's connection and channel limits",
			Details: "<definition> is a JSON object with the keys max-connections and max-channels. A negative value means no limit. Omitted limits " +
				"keep their values.",
			Examples: []string{`set_user_limits app '{"max-connections": 20}'`},
			NumArgs:  Count{2, 2},
			Do:       newAction((*task).setUserLimits, requireUserArg),
			Banner:   bannerf(`Setting user limits to "%s" for user "%s" ...`, bannerArg(1), bannerArg(0)),
		},
		{
			Name: "clear_user_limits", Group: GroupPolicies, Args: "<username> <limit>",
			Help:     "Remove one or all limits of a user",
			Details:  "<limit> is max-connections, max-channels or all.",
			Examples: []string{"clear_user_limits app max-connections"},
			NumArgs:  Count{2, 2},
			Do:       newAction((*task).clearUserLimits, requireUserArg),
			Banner: func(l *Line) string {
				if l.Args[1] == "all" {
					return fmt.Sprintf(`Clearing all limits for user "%s" ...`, l.Args[0])
				}
				return fmt.Sprintf(`Clearing "%s" limit for user "%s" ...`, l.Args[1], l.Args[0])
			},
		},
		{
			Name: "list_user_limits", Group: GroupPolicies,
			Help: "List the limits of users",
			Details: "In this command, --user normally selects the user to list. If you also give --password, --user is the login name instead, " +
				"and the limits of all users are listed.",
			Examples: []string{"list_user_limits --user app"},
			Options: []Option{
				{Name: "user", Value: "<username>", Help: "List only this user's limits"},
				{Name: "global", Default: false, Help: "List the limits of all users (default)"},
			},
			Do:      newAction((*task).listUserLimits),
			Columns: []Term{{"user", "User name"}, {"limits", "Limits, as a JSON object"}},
			Banner: func(l *Line) string {
				if user := l.option("user"); user != "" {
					return fmt.Sprintf(`Listing limits for user "%s" ...`, user)
				}
				return "Listing limits for all users ..."
			},
			Local: func(ctx context.Context, l *Line) error { return showLimits(ctx, l, l.Explicit["user"], "{}") },
		},
	}
}

// showLimits prints a table, or the limits of a single vhost or user as one line. If there are no limits, it
// prints emptyText, as rabbitmqctl does, because Ansible parses that line.
func showLimits(ctx context.Context, l *Line, single bool, emptyText string) error {
	reply, err := l.send(ctx)
	switch {
	case err != nil:
		return err
	case reply.Message != "":
		l.Print.Message(reply.Message)
	case single:
		l.Print.Show(output.Result{Text: emptyText + "\n", Columns: Names(l.Command.Columns)})
	default:
		l.ShowRows(reply.Rows)
	}
	return nil
}

// parseLimits parses and validates a JSON object of integer limits. A negative value means no limit.
func parseLimits(text string, validNames []string) (map[string]int64, error) {
	var rawLimits map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &rawLimits); err != nil {
		return nil, api.Refused(api.ExitUnavailable, "Could not parse JSON document: %v", err)
	}
	out := map[string]int64{}
	for name, v := range rawLimits {
		if !slices.Contains(validNames, name) {
			return nil, api.Refused(api.ExitUnavailable, "Validation failed\n\nUnrecognised limit %q. Use %s\n", name, strings.Join(validNames, " or "))
		}

		largest, kind := int64(math.MaxInt32), "a 32-bit integer"
		if name == meta.MaxBytesLimit {
			largest, kind = meta.QuotaBytesMax, "a size such as \"10GB\", or a whole number of bytes up to 2^53"
		}

		n, err := definitions.ParseLimit(name, strings.Trim(string(v), `"`))
		switch {
		case typed.IsAmbiguous(err):
			return nil, api.Refused(api.ExitUnavailable, "Validation failed\n\n%s: %v\n", name, err)
		case err != nil || n < -largest || n > largest:
			return nil, api.Refused(api.ExitUnavailable, "Validation failed\n\n%q must be %s, not %s\n", name, kind, v)
		}
		out[name] = n
	}
	return out, nil
}

// setVHostLimits replaces the limits of a vhost, as RabbitMQ does.
func (t *task) setVHostLimits(ctx context.Context) (api.Reply, error) {
	limits, err := parseLimits(t.arg(0), definitions.VHostLimitNames())
	if err != nil {
		return api.Reply{}, err
	}
	return t.putLimits(ctx, meta.VHostLimitsSetting(t.VHost), limits)
}

// setUserLimits sets a user's limits. Omitted limits keep their values, as in RabbitMQ.
func (t *task) setUserLimits(ctx context.Context) (api.Reply, error) {
	newLimits, err := parseLimits(t.arg(1), definitions.UserLimitNames())
	if err != nil {
		return api.Reply{}, err
	}
	setting, limits := meta.UserLimitsSetting(t.arg(0)), map[string]int64{}
	maps.Copy(limits, t.storedLimits(setting))
	maps.Copy(limits, newLimits)
	return t.putLimits(ctx, setting, limits)
}

func (t *task) putLimits(ctx context.Context, setting string, limits map[string]int64) (api.Reply, error) {
	op, err := definitions.PutLimits(setting, limits)
	if err != nil {
		return api.Reply{}, err
	}
	return t.commitChange(ctx, op)
}

func (t *task) storedLimits(setting string) (out map[string]int64) {
	text, _ := t.view.Setting(setting)
	if json.Unmarshal([]byte(text), &out) != nil {
		return nil
	}
	return out
}

func (t *task) clearVHostLimits(ctx context.Context) (api.Reply, error) {
	return t.commitRemoval(ctx, meta.SettingDelete{Name: meta.VHostLimitsSetting(t.VHost)}, "limits of vhost '"+t.VHost+"'")
}

// clearUserLimits removes one limit of a user, or "all".
func (t *task) clearUserLimits(ctx context.Context) (api.Reply, error) {
	setting := meta.UserLimitsSetting(t.arg(0))
	remaining := t.storedLimits(setting)
	delete(remaining, t.arg(1))
	if t.arg(1) == "all" || len(remaining) == 0 {
		return t.commitChange(ctx, meta.SettingDelete{Name: setting})
	}
	return t.putLimits(ctx, setting, remaining)
}

// listVHostLimits lists a vhost's limits, or with the option global those of all
// vhosts.
func (t *task) listVHostLimits(context.Context) (r api.Reply, err error) {
	global := t.Options["global"] != ""
	if !global {
		if err := requireVHost(t); err != nil {
			return r, err
		}
	}
	for v := range t.view.VHosts() {
		text, ok := t.view.Setting(meta.VHostLimitsSetting(v.Name))
		if ok && (global || v.Name == t.VHost) {
			r.Rows = append(r.Rows, api.Row{"vhost": v.Name, "limits": text})
		}
	}
	if !global && len(r.Rows) > 0 { // only the limits, as rabbitmqctl shows them
		return api.Reply{Message: fmt.Sprint(r.Rows[0]["limits"])}, nil
	}
	return r, nil
}

// listUserLimits lists a user's limits, or with the option global those of all.
func (t *task) listUserLimits(context.Context) (r api.Reply, err error) {
	user := t.Options["user"]
	if user != "" {
		if err := t.requireUser(user); err != nil {
			return r, err
		}
	}
	for u := range t.view.Users() {
		text, ok := t.view.Setting(meta.UserLimitsSetting(u.Name))
		if ok && (user == "" || u.Name == user) {
			r.Rows = append(r.Rows, api.Row{"user": u.Name, "limits": text})
		}
	}
	if user != "" && len(r.Rows) > 0 {
		return api.Reply{Message: fmt.Sprint(r.Rows[0]["limits"])}, nil
	}
	return r, nil
}
