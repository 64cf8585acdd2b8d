package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

// users are the commands about users and their passwords.
func users() []Command {
	return []Command{
		{
			Name: "add_user", Args: "<username> [<password>]", Help: "Add a user; the password may come from stdin",
			Takes: Count{2, 2}, Options: []Option{{Name: "pre-hashed-password", Default: false}}, Password: 2,
			Do:     (*task).addUser,
			Banner: says(`Adding user "%s" ...`, arg(0)),
			Done:   "Done. Don't forget to grant the user permissions to some virtual hosts! See 'rabbitmqctl help set_permissions' to learn more.",
		},
		{
			Name: "delete_user", Args: "<username>", Help: "Delete a user and close its connections",
			Takes:  Count{1, 1},
			Do:     (*task).deleteUser,
			Banner: says(`Deleting user "%s" ...`, arg(0)),
		},
		{
			Name: "change_password", Args: "<username> [<password>] [--keep-old <7d|time|forever>]", Help: "Give a user another password; the old one may count for a while",
			Takes: Count{2, 2}, Options: []Option{{Name: "keep-old"}}, Password: 2,
			Do:     (*task).changePassword,
			Banner: says(`Changing password for user "%s" ...`, arg(0)),
		},
		{
			Name: "clear_old_password", Args: "<username>", Help: "End the old password that change_password has kept",
			Takes:  Count{1, 1},
			Do:     (*task).clearOldPassword,
			Banner: says(`Clearing old password for user "%s" ...`, arg(0)),
		},
		{
			Name: "list_old_passwords", Help: "Users whose old password counts beside the present one, and until when",
			Do:      (*task).listOldPasswords,
			Columns: []string{"user", "until"},
			Banner:  says("Listing users with old passwords ..."),
		},
		{
			Name: "clear_password", Args: "<username>", Help: "Let nobody in as this user by any password",
			Takes:  Count{1, 1},
			Do:     (*task).clearPassword,
			Banner: says(`Clearing password for user "%s" ...`, arg(0)),
		},
		{
			Name: "authenticate_user", Args: "<username> [<password>]", Help: "Try a user's password",
			Takes: Count{2, 2}, Password: 2,
			Do: (*task).authenticateUser, WithoutMajority: true,
			Banner: says(`Authenticating user "%s" ...`, arg(0)),
		},
		{
			Name: "set_user_tags", Args: "<username> <tag> [...]", Help: "Give a user other tags",
			Takes: Count{1, -1},
			Do:    (*task).setUserTags,
			Banner: func(l *Line) string {
				return fmt.Sprintf(`Setting tags for user "%s" to [%s] ...`, l.Args[0], strings.Join(l.Args[1:], ", "))
			},
		},
		{
			Name: "list_users", Help: "Users and their tags",
			Do:      (*task).listUsers,
			Columns: []string{"user", "tags"},
			Banner:  says("Listing users ..."),
		},
	}
}

// mustHaveUser refuses a command about a user that is not there.
func (t *task) mustHaveUser(name string) error {
	if t.view.User(name) == nil {
		return api.Refused(api.ExitNoUser, "User \"%s\" does not exist", name)
	}
	return nil
}

func (t *task) addUser(ctx context.Context) (api.Reply, error) {
	if t.view.User(t.arg(0)) != nil {
		return api.Reply{}, api.Refused(api.ExitSoftware, "User \"%s\" already exists", t.arg(0))
	}
	p := meta.Password{Hash: t.arg(1), Algorithm: meta.AlgorithmOf(t.arg(1))}
	if t.Options["pre-hashed-password"] == "" {
		var err error
		if p, err = t.node.Passwords().New(t.arg(1)); err != nil {
			return api.Reply{}, err
		}
	}
	return t.change(ctx, meta.UserAdd{Name: t.arg(0), PasswordHash: p.Hash, Algorithm: p.Algorithm})
}

func (t *task) deleteUser(ctx context.Context) (api.Reply, error) {
	return t.change(ctx, meta.UserDelete{Name: t.arg(0)})
}

func (t *task) changePassword(ctx context.Context) (api.Reply, error) {
	if err := t.mustHaveUser(t.arg(0)); err != nil {
		return api.Reply{}, err
	}
	p, err := t.node.Passwords().New(t.arg(1))
	if err != nil {
		return api.Reply{}, err
	}
	keep := t.Options["keep-old"]
	if keep == "" {
		return t.change(ctx, meta.UserPassword{Name: t.arg(0), PasswordHash: p.Hash, Algorithm: p.Algorithm})
	}
	untilMs, err := definitions.ParseUntil(keep, time.Now())
	if err != nil {
		return api.Reply{}, api.Refused(api.ExitUsage, "--keep-old: %v", err)
	}
	return t.change(ctx, meta.PasswordRotate{Name: t.arg(0), PasswordHash: p.Hash, Algorithm: p.Algorithm, UntilMs: untilMs})
}

func (t *task) clearOldPassword(ctx context.Context) (api.Reply, error) {
	if err := t.mustHaveUser(t.arg(0)); err != nil {
		return api.Reply{}, err
	}
	was, err := t.node.Administer(ctx, meta.OldPasswordPut{OldPassword: meta.OldPassword{User: t.arg(0)}})
	if err == nil && !was {
		err = api.Refused(api.ExitUnavailable, "User \"%s\" has no old password", t.arg(0))
	}
	return api.Reply{}, err
}

func (t *task) listOldPasswords(context.Context) (r api.Reply, err error) {
	for p := range t.view.OldPasswords(time.Now().UnixMilli()) {
		r.Rows = append(r.Rows, api.Row{"user": p.User, "until": cmp.Or(definitions.FormatUntil(p.UntilMs), "forever")})
	}
	return r, nil
}

func (t *task) clearPassword(ctx context.Context) (api.Reply, error) {
	if err := t.mustHaveUser(t.arg(0)); err != nil {
		return api.Reply{}, err
	}
	return t.change(ctx, meta.UserPassword{Name: t.arg(0)})
}

func (t *task) authenticateUser(ctx context.Context) (api.Reply, error) {
	// The operator is here, wherever the user will come from.
	_, err := t.node.Login(ctx, mq.Credentials{Mechanism: "PLAIN", User: t.arg(0), Password: t.arg(1), Loopback: true})
	var e *mq.Error
	if errors.As(err, &e) && e.Code == mq.AccessRefused {
		why := strings.TrimSuffix("\n"+e.Why, "\n")
		return api.Reply{}, api.Refused(api.ExitData, "Error: failed to authenticate user \"%s\"\nuser '%s' - invalid credentials%s", t.arg(0), t.arg(0), why)
	}
	return api.Reply{Message: "Success"}, err
}

func (t *task) setUserTags(ctx context.Context) (api.Reply, error) {
	if err := t.mustHaveUser(t.arg(0)); err != nil {
		return api.Reply{}, err
	}
	return t.change(ctx, meta.UserTags{Name: t.arg(0), Tags: t.Args[1:]})
}

func (t *task) listUsers(context.Context) (r api.Reply, err error) {
	for u := range t.view.Users() {
		r.Rows = append(r.Rows, api.Row{"user": u.Name, "tags": listed(u.Tags)})
	}
	return r, nil
}

// listed is a list that is not null when it is empty.
func listed(s []string) []string { return append([]string{}, s...) }
