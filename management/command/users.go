package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/definitions"
	"warren/management/role"
	"warren/mq"
)

// Logins authenticates users.
type Logins interface {
	// Login checks a name and a password. A refusal is an mq.Error 403. It may query the metadata leader or
	// an authentication backend until ctx ends.
	Login(ctx context.Context, c mq.Credentials) (mq.User, error)
}

// userTask runs the commands for users and their permissions.
type userTask struct {
	*task
	logins Logins
}

func (userTask) Bind(t *task, n *Node) userTask { return userTask{t, n.Logins} }

func userCommands() []Command {
	return []Command{
		{
			Name: "add_user", Group: GroupUsers, Args: "<username> [<password>]",
			Help: "Create a user",
			Details: "Without <password>, the password is read from standard input, which keeps it out of the process list. A new user has no " +
				"access to any vhost until you run set_permissions.",
			Examples: []string{"add_user app < password.txt", "add_user app s3cret"},
			NumArgs:  Count{2, 2}, Password: 2,
			Options: []Option{{Name: "pre-hashed-password", Default: false, Help: "Treat the password as a hash from hash_password"}},
			Do:      newAction(userTask.addUser),
			Banner:  bannerf(`Adding user "%s" ...`, bannerArg(0)),
			Done:    bannerf("Done. Don't forget to grant the user permissions to some virtual hosts! See '%s help set_permissions' to learn more.", programName),
		},
		{
			Name: "delete_user", Group: GroupUsers, Args: "<username>",
			Help:     "Delete a user and close its connections",
			Examples: []string{"delete_user app"},
			NumArgs:  Count{1, 1},
			Do:       newAction(userTask.deleteUser),
			Banner:   bannerf(`Deleting user "%s" ...`, bannerArg(0)),
		},
	}
}

func passwordCommands() []Command {
	return []Command{
		{
			Name: "change_password", Group: GroupUsers, Args: "<username> [<password>]",
			Help: "Change a user's password",
			Details: "Without <password>, the password is read from standard input. To rotate a password without downtime, use --keep-old: both " +
				"passwords are then valid. A user has at most one old password.",
			Examples: []string{"change_password app < password.txt", "change_password --keep-old 7d app < password.txt"},
			NumArgs:  Count{2, 2}, Password: 2,
			Options: []Option{
				{Name: "keep-old", Value: "<until>", Help: "Keep the old password valid for a duration (12h, 1w), until a time (2027-01-31T12:00:00Z), or forever"},
			},
			Do:     newAction(userTask.changePassword, requireUserArg),
			Banner: bannerf(`Changing password for user "%s" ...`, bannerArg(0)),
		},
		{
			Name: "clear_old_password", Group: GroupUsers, Args: "<username>",
			Help:     "Revoke the old password kept by change_password --keep-old",
			Details:  "Connections that logged in with the old password stay open.",
			Examples: []string{"clear_old_password app"},
			NumArgs:  Count{1, 1},
			Do:       newAction(userTask.clearOldPassword, requireUserArg),
			Banner:   bannerf(`Clearing old password for user "%s" ...`, bannerArg(0)),
		},
		{
			Name: "list_old_passwords", Group: GroupUsers,
			Help:    "List users whose old password is still valid",
			Do:      newAction(userTask.listOldPasswords),
			Columns: []Term{{"user", "User name"}, {"until", "Expiry time of the old password, or forever"}},
			Banner:  bannerf("Listing users with old passwords ..."),
		},
		{
			Name: "clear_password", Group: GroupUsers, Args: "<username>",
			Help:     "Remove a user's password, which disables password login",
			Examples: []string{"clear_password app"},
			NumArgs:  Count{1, 1},
			Do:       newAction(userTask.clearPassword, requireUserArg),
			Banner:   bannerf(`Clearing password for user "%s" ...`, bannerArg(0)),
		},
		{
			Name: "authenticate_user", Group: GroupUsers, Args: "<username> [<password>]",
			Help:     "Check a user's password",
			Details:  "Without <password>, the password is read from standard input.",
			Examples: []string{"authenticate_user app < password.txt"},
			NumArgs:  Count{2, 2}, Password: 2,
			Do: newAction(userTask.authenticateUser), WithoutMajority: true,
			Banner: bannerf(`Authenticating user "%s" ...`, bannerArg(0)),
		},
	}
}

func userTagCommands() []Command {
	return []Command{
		{
			Name: "set_user_tags", Group: GroupUsers, Args: "<username> [<tag> ...]",
			Help: "Replace a user's tags",
			Details: "Tags such as administrator, monitoring, policymaker and management grant access to the web UI and the HTTP API. Without " +
				"<tag>, all tags are removed.",
			Examples: []string{"set_user_tags alice administrator"},
			NumArgs:  Count{1, -1},
			Do:       newAction(userTask.setUserTags, requireUserArg),
			Local:    setTagsAndWarn,
			Banner: func(l *Line) string {
				return fmt.Sprintf(`Setting tags for user "%s" to [%s] ...`, l.Args[0], strings.Join(l.Args[1:], ", "))
			},
		},
		{
			Name: "list_users", Group: GroupUsers,
			Help:    "List users and their tags",
			Do:      newAction(userTask.listUsers),
			Columns: termsOf(column.Users),
			Banner:  bannerf("Listing users ..."),
		},
	}
}

func (t *task) requireUser(name string) error {
	if t.view.User(name) == nil {
		return api.Refused(api.ExitNoUser, "User \"%s\" does not exist", name)
	}
	return nil
}

func (t userTask) addUser(ctx context.Context) (api.Reply, error) {
	if t.view.User(t.arg(0)) != nil {
		return api.Reply{}, api.Refused(api.ExitSoftware, "User \"%s\" already exists", t.arg(0))
	}
	p := meta.Password{Hash: t.arg(1), Algorithm: meta.AlgorithmOf(t.arg(1))}
	if t.Options["pre-hashed-password"] == "" {
		var err error
		if p, err = t.metadata.Passwords().New(t.arg(1)); err != nil {
			return api.Reply{}, err
		}
	}
	return t.commitChange(ctx, meta.UserAdd{Name: t.arg(0), PasswordHash: p.Hash, Algorithm: p.Algorithm})
}

func (t userTask) deleteUser(ctx context.Context) (api.Reply, error) {
	return t.commitChange(ctx, meta.UserDelete{Name: t.arg(0)})
}

func (t userTask) changePassword(ctx context.Context) (api.Reply, error) {
	p, err := t.metadata.Passwords().New(t.arg(1))
	if err != nil {
		return api.Reply{}, err
	}
	keepOld := t.Options["keep-old"]
	if keepOld == "" {
		return t.commitChange(ctx, meta.UserPassword{Name: t.arg(0), PasswordHash: p.Hash, Algorithm: p.Algorithm})
	}
	untilMs, err := definitions.ParseKeepOld(keepOld, t.metadata)
	if err != nil {
		return api.Reply{}, api.Refused(api.ExitUsage, "--keep-old: %v", err)
	}
	return t.commitChange(ctx, meta.PasswordRotate{Name: t.arg(0), PasswordHash: p.Hash, Algorithm: p.Algorithm, UntilMs: untilMs})
}

func (t userTask) clearOldPassword(ctx context.Context) (api.Reply, error) {
	existed, err := t.metadata.Administer(ctx, meta.OldPasswordPut{OldPassword: meta.OldPassword{User: t.arg(0)}})
	if err == nil && !existed {
		err = api.Refused(api.ExitUnavailable, "User \"%s\" has no old password", t.arg(0))
	}
	return api.Reply{}, err
}

func (t userTask) listOldPasswords(context.Context) (r api.Reply, err error) {
	for p := range t.view.OldPasswords(t.now().UnixMilli()) {
		r.Rows = append(r.Rows, api.Row{"user": p.User, "until": cmp.Or(definitions.FormatUntil(p.UntilMs), "forever")})
	}
	return r, nil
}

func (t userTask) clearPassword(ctx context.Context) (api.Reply, error) {
	return t.commitChange(ctx, meta.UserPassword{Name: t.arg(0)})
}

func (t userTask) authenticateUser(ctx context.Context) (api.Reply, error) {
	// Loopback is set because the address from which the user will connect is unknown.
	user, err := t.logins.Login(ctx, mq.Credentials{Mechanism: "PLAIN", User: t.arg(0), Password: t.arg(1), Loopback: true})
	var e *mq.Error
	if errors.As(err, &e) && e.Code == mq.AccessRefused {
		reason := strings.TrimSuffix("\n"+e.Why, "\n")
		return api.Reply{}, api.Refused(api.ExitData, "Error: failed to authenticate user \"%s\"\nuser '%s' - invalid credentials%s", t.arg(0), t.arg(0), reason)
	}
	return api.Reply{Message: "Success", Rows: []api.Row{{"tags": user.Tags}}}, err
}

// setTagsAndWarn sets any tags, as rabbitmqctl does, and warns of those that look mistyped.
func setTagsAndWarn(ctx context.Context, l *Line) error {
	if _, err := l.send(ctx); err != nil {
		return err
	}
	for _, tag := range l.Args[1:] {
		if suggestion := role.SuggestTag(tag); suggestion != "" {
			l.warn("the tag '%s' grants no access. Did you mean '%s'?", tag, suggestion)
		}
	}
	return nil
}

func (t userTask) setUserTags(ctx context.Context) (api.Reply, error) {
	return t.commitChange(ctx, meta.UserTags{Name: t.arg(0), Tags: t.Args[1:]})
}

func (t userTask) listUsers(context.Context) (r api.Reply, err error) {
	for u := range t.view.Users() {
		r.Rows = append(r.Rows, column.Users.Row(column.User{User: u}))
	}
	return r, nil
}

func requireUserArg(t *task) error { return t.requireUser(t.arg(0)) }
