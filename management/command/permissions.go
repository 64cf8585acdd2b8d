package command

import (
	"context"
	"fmt"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/role"
)

func permissionCommands() []Command {
	return []Command{
		{
			Name: "set_permissions", Group: GroupUsers, Args: "<username> <conf> <write> <read>",
			Help: "Set a user's permissions in a vhost",
			Details: "The three regular expressions match names of queues and exchanges. <conf> allows declaring and deleting, <write> allows " +
				"publishing, and <read> allows consuming. '.*' matches every name and '^$' matches none.",
			Examples:  []string{"set_permissions app '.*' '.*' '.*'", `set_permissions --vhost shop billing '^$' '^invoices$' '^orders\.'`},
			NumArgs:   Count{4, 4},
			AllowedTo: VHostAdministrators,
			Do:        newAction(userTask.setPermissions, requireVHost, requireUserArg, requireMayChangeUser),
			Banner:    bannerf(`Setting permissions for user "%s" in vhost "%s" ...`, bannerArg(0), vhostName),
		},
		{
			Name: "set_permissions_globally", Group: GroupUsers, Args: "<username> <conf> <write> <read>",
			Help:     "Set a user's permissions in all existing vhosts",
			Details:  "The arguments are the same as for set_permissions. Vhosts that are created later are not affected.",
			Examples: []string{"set_permissions_globally monitor '^$' '^$' '.*'"},
			NumArgs:  Count{4, 4},
			Do:       newAction(userTask.setPermissionsGlobally, requireUserArg),
			Banner:   bannerf(`Setting permissions for user "%s" in all virtual hosts ...`, bannerArg(0)),
		},
		{
			Name: "clear_permissions", Group: GroupUsers, Args: "<username>",
			Help:      "Revoke a user's access to a vhost",
			Examples:  []string{"clear_permissions --vhost shop app"},
			NumArgs:   Count{1, 1},
			AllowedTo: VHostAdministrators,
			Do:        newAction(userTask.clearPermissions, requireVHost, requireMayChangeUser),
			Banner:    bannerf(`Clearing permissions for user "%s" in vhost "%s" ...`, bannerArg(0), vhostName),
		},
		{
			Name: "list_permissions", Group: GroupUsers,
			Help:      "List the permissions in a vhost",
			AllowedTo: VHostAdministrators,
			Do:        newAction(userTask.listPermissions, requireVHost),
			Columns:   termsOf(column.Permissions, "vhost"),
			Banner:    bannerf(`Listing permissions for vhost "%s" ...`, vhostName),
		},
		{
			Name: "list_user_permissions", Group: GroupUsers, Args: "<username>",
			Help:     "List a user's permissions in all vhosts",
			Examples: []string{"list_user_permissions app"},
			NumArgs:  Count{1, 1},
			Do:       newAction(userTask.listUserPermissions, requireUserArg),
			Columns:  termsOf(column.Permissions, "user"),
			Banner:   bannerf(`Listing permissions for user "%s" ...`, bannerArg(0)),
		},
	}
}

func topicPermissionCommands() []Command {
	return []Command{
		{
			Name: "set_topic_permissions", Group: GroupUsers, Args: "<username> <exchange> <write> <read>",
			Help: "Restrict the routing keys that a user may use on a topic exchange",
			Details: "<write> and <read> are regular expressions. <write> matches the routing keys that the user may publish with, and <read> those " +
				"that the user may bind with.",
			Examples:  []string{`set_topic_permissions app amq.topic '^orders\.' '.*'`},
			NumArgs:   Count{4, 4},
			AllowedTo: VHostAdministrators,
			Do:        newAction(userTask.setTopicPermissions, requireVHost, requireUserArg, requireMayChangeUser),
			Banner:    bannerf(`Setting topic permissions on "%s" for user "%s" in vhost "%s" ...`, bannerArg(1), bannerArg(0), vhostName),
		},
		{
			Name: "clear_topic_permissions", Group: GroupUsers, Args: "<username> [<exchange>]",
			Help:      "Remove a user's topic permissions",
			Details:   "The user may then use any routing key. Without <exchange>, the command applies to all exchanges of the vhost.",
			Examples:  []string{"clear_topic_permissions app amq.topic"},
			NumArgs:   Count{1, 2},
			AllowedTo: VHostAdministrators,
			Do:        newAction(userTask.clearTopicPermissions, requireVHost, requireUserArg, requireMayChangeUser),
			Banner: func(l *Line) string {
				if len(l.Args) == 1 {
					return fmt.Sprintf(`Clearing topic permissions for user "%s" in vhost "%s" ...`, l.Args[0], l.vhost())
				}
				return fmt.Sprintf(`Clearing topic permissions on "%s" for user "%s" in vhost "%s" ...`, l.Args[1], l.Args[0], l.vhost())
			},
		},
		{
			Name: "list_topic_permissions", Group: GroupUsers,
			Help:      "List the topic permissions in a vhost",
			AllowedTo: VHostAdministrators,
			Do:        newAction(userTask.listTopicPermissions, requireVHost),
			Columns:   termsOf(column.TopicPermissions, "vhost"),
			Banner:    bannerf(`Listing topic permissions for vhost "%s" ...`, vhostName),
		},
		{
			Name: "list_user_topic_permissions", Group: GroupUsers, Args: "<username>",
			Help:     "List a user's topic permissions in all vhosts",
			Examples: []string{"list_user_topic_permissions app"},
			NumArgs:  Count{1, 1},
			Do:       newAction(userTask.listUserTopicPermissions, requireUserArg),
			Columns:  termsOf(column.TopicPermissions, "user"),
			Banner:   bannerf(`Listing topic permissions for user "%s" ...`, bannerArg(0)),
		},
	}
}

func (t userTask) setPermissions(ctx context.Context) (api.Reply, error) {
	return t.commitChange(ctx, meta.PermissionSet{User: t.arg(0), VHost: t.VHost, Configure: t.arg(1), Write: t.arg(2), Read: t.arg(3)})
}

func (t userTask) setPermissionsGlobally(ctx context.Context) (api.Reply, error) {
	for v := range t.view.VHosts() {
		op := meta.PermissionSet{User: t.arg(0), VHost: v.Name, Configure: t.arg(1), Write: t.arg(2), Read: t.arg(3)}
		if _, err := t.commitChange(ctx, op); err != nil {
			return api.Reply{}, err
		}
	}
	return api.Reply{}, nil
}

func (t userTask) clearPermissions(ctx context.Context) (api.Reply, error) {
	return t.commitChange(ctx, meta.PermissionClear{User: t.arg(0), VHost: t.VHost})
}

func (t userTask) listPermissions(context.Context) (r api.Reply, err error) {
	for p := range t.view.Permissions() {
		if p.VHost == t.VHost {
			r.Rows = append(r.Rows, column.Permissions.Row(p))
		}
	}
	return r, nil
}

func (t userTask) listUserPermissions(context.Context) (r api.Reply, err error) {
	for p := range t.view.Permissions() {
		if p.User == t.arg(0) {
			r.Rows = append(r.Rows, column.Permissions.Row(p))
		}
	}
	return r, nil
}

func (t userTask) setTopicPermissions(ctx context.Context) (api.Reply, error) {
	return t.commitChange(ctx, meta.TopicPermissionSet{User: t.arg(0), VHost: t.VHost, Exchange: t.arg(1), Write: t.arg(2), Read: t.arg(3)})
}

func (t userTask) clearTopicPermissions(ctx context.Context) (api.Reply, error) {
	return t.commitChange(ctx, meta.TopicPermissionClear{User: t.arg(0), VHost: t.VHost, Exchange: t.arg(1), All: len(t.Args) == 1})
}

func (t userTask) listTopicPermissions(context.Context) (r api.Reply, err error) {
	for p := range t.view.TopicPermissions() {
		if p.VHost == t.VHost {
			r.Rows = append(r.Rows, column.TopicPermissions.Row(p))
		}
	}
	return r, nil
}

func (t userTask) listUserTopicPermissions(context.Context) (r api.Reply, err error) {
	for p := range t.view.TopicPermissions() {
		if p.User == t.arg(0) {
			r.Rows = append(r.Rows, column.TopicPermissions.Row(p))
		}
	}
	return r, nil
}

// requireMayChangeUser refuses an operator who may not change the permissions of the user in the first argument.
func requireMayChangeUser(t *task) error {
	if user := t.arg(0); !role.MayChange(t.view.Unfiltered(), t.operator, user) {
		return api.Refused(api.ExitUnavailable, "User '%s' is an administrator: only an administrator can change this user's permissions", user)
	}
	return nil
}
