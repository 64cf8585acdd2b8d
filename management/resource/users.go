package resource

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"

	"warren/fsm/meta"
	"warren/management/column"
	"warren/management/definitions"
)

func userRoutes() []route {
	return []route{
		{"GET /api/users", administrator, func(q *request) (any, error) {
			return q.listUsersWhere(func(*meta.User) bool { return true })
		}},
		{"GET /api/users/without-permissions", administrator, func(q *request) (any, error) {
			hasPermissions := map[string]bool{}
			for p := range q.view.Permissions() {
				hasPermissions[p.User] = true
			}
			return q.listUsersWhere(func(u *meta.User) bool { return !hasPermissions[u.Name] })
		}},
		{"POST /api/users/bulk-delete", administrator, withLoaded((*request).parseBody, deleteUsers)},
		{"GET /api/users/{user}", administrator, withLoaded((*request).userFromPath, showUser)},
		{"PUT /api/users/{user}", administrator, withLoaded((*request).parseBody, putUser)},
		{"DELETE /api/users/{user}", administrator, func(q *request) (any, error) {
			if _, err := q.userFromPath(); err != nil {
				return nil, err
			}
			_, err := q.node.Metadata.Administer(q.ctx, meta.UserDelete{Name: q.PathValue("user")})
			return nil, err
		}},
		{"GET /api/users/{user}/permissions", administrator, func(q *request) (any, error) {
			if _, err := q.userFromPath(); err != nil {
				return nil, err
			}
			return q.listPermissions(func(p *meta.Permission) bool { return p.User == q.PathValue("user") })
		}},
		{"GET /api/users/{user}/topic-permissions", administrator, func(q *request) (any, error) {
			if _, err := q.userFromPath(); err != nil {
				return nil, err
			}
			return q.listTopicPermissions(func(p *meta.TopicPermission) bool { return p.User == q.PathValue("user") })
		}},
		{"GET /api/users/{user}/queues", administrator, func(q *request) (any, error) {
			return []object{}, nil // Warren does not record who declared a queue
		}},
		{"PUT /api/warren/users/{user}/password", administrator, withLoaded((*request).userFromPath, putPassword)},
		{"DELETE /api/warren/users/{user}/old-password", administrator, func(q *request) (any, error) {
			if _, err := q.userFromPath(); err != nil {
				return nil, err
			}
			existed, err := q.node.Metadata.Administer(q.ctx, meta.OldPasswordPut{OldPassword: meta.OldPassword{User: q.PathValue("user")}})
			if err == nil && !existed {
				err = notFound()
			}
			return nil, err
		}},
		{"GET /api/whoami", operators, func(q *request) (any, error) {
			return object{"name": q.operator.Name, "tags": cloneNonNil(q.operator.Tags), "is_internal_user": q.operator.Rights == nil}, nil
		}},
	}
}

// cloneNonNil returns a copy that encodes as [] instead of null when empty.
func cloneNonNil(s []string) []string { return append([]string{}, s...) }

func (q *request) userFromPath() (*meta.User, error) {
	u := q.view.User(q.PathValue("user"))
	if u == nil {
		return nil, notFound()
	}
	return u, nil
}

func (q *request) listUsersWhere(match func(*meta.User) bool) (any, error) {
	var users []*meta.User
	for u := range q.view.Users() {
		if match(u) {
			users = append(users, u)
		}
	}
	return simpleList(q, users, func(u *meta.User) string { return u.Name }, q.userObject)
}

func showUser(q *request, u *meta.User) (any, error) {
	return objectResponse(q, q.userObject(u))
}

func (q *request) userObject(u *meta.User) object {
	return column.Users.Object(column.User{
		User:        u,
		Limits:      q.storedLimits(meta.UserLimitsSetting(u.Name)),
		OldPassword: definitions.OldPasswordOf(q.view.Unfiltered(), u.Name, q.now().UnixMilli()),
	})
}

// putPassword changes a user's password. The old password stays valid for the time in keep_old. Without
// keep_old it becomes invalid immediately.
func putPassword(q *request, u *meta.User) (any, error) {
	b, err := q.parseBody()
	if err != nil {
		return nil, err
	}
	if !b.Has("password") && !b.Has("password_hash") {
		return nil, badRequest("password_not_present")
	}
	p, err := q.passwordFromBody(b, nil)
	keepOld := b.Text("keep_old")
	if err := cmp.Or(b.Err(), err); err != nil {
		return nil, err
	}
	if keepOld == "" {
		return q.commitChange(meta.UserPassword{Name: u.Name, PasswordHash: p.Hash, Algorithm: p.Algorithm}, true)
	}
	untilMs, err := definitions.ParseKeepOld(keepOld, q.node.Metadata)
	if err != nil {
		return nil, badRequest("keep_old: %v", err)
	}
	return q.commitChange(meta.PasswordRotate{Name: u.Name, PasswordHash: p.Hash, Algorithm: p.Algorithm, UntilMs: untilMs}, true)
}

func putUser(q *request, b *definitions.Object) (any, error) {
	if !b.Has("tags") {
		return nil, badRequest("tags_not_present")
	}
	name := q.PathValue("user")
	existing := q.view.User(name)
	p, err := q.passwordFromBody(b, existing)
	u := meta.UserPut{Name: name, PasswordHash: p.Hash, Algorithm: p.Algorithm, Tags: b.List("tags")}
	if err := cmp.Or(b.Err(), err); err != nil {
		return nil, err
	}
	if existing != nil || !b.Has("permissions") {
		return q.commitChange(u, existing != nil)
	}

	permissions, err := q.firstPermissions(name, b.JSON("permissions"))
	if err != nil {
		return nil, err
	}
	_, err = q.node.Metadata.AdministerAll(q.ctx, append([]meta.Op{u}, permissions...)) // validates all before it commits any
	return createdResponse{}, err
}

// firstPermissions reads the permissions that a new user is created with.
func (q *request) firstPermissions(user, text string) (ops []meta.Op, err error) {
	var byVHost map[string]struct{ Configure, Write, Read string }
	if err := json.Unmarshal([]byte(text), &byVHost); err != nil {
		return nil, badRequest(`'permissions' must have the form {"VHOST": {"configure": "…", "write": "…", "read": "…"}}`)
	}

	for _, vhost := range slices.Sorted(maps.Keys(byVHost)) {
		if q.view.VHost(vhost) == nil {
			return nil, badRequest("there is no vhost '%s'", vhost)
		}
		p := byVHost[vhost]
		ops = append(ops, meta.PermissionSet{User: user, VHost: vhost, Configure: p.Configure, Write: p.Write, Read: p.Read})
	}
	return ops, nil
}

// passwordFromBody returns the password to store for a user. If a new user has no password, the validator must accept
// the empty password. If the request repeats an existing user's password, as tools do, the stored hash is
// kept, so that the user's old password stays valid.
func (q *request) passwordFromBody(b *definitions.Object, existing *meta.User) (p meta.Password, err error) {
	switch {
	case b.Has("password") && b.Has("password_hash"):
		return p, badRequest("both_password_and_password_hash_are_provided")
	case b.Has("password") && existing != nil:
		return q.node.Metadata.Passwords().NewIfChanged(existing.Password(), b.Text("password"))
	case b.Has("password"):
		return q.node.Metadata.Passwords().New(b.Text("password"))
	case !b.Has("password_hash") && existing == nil:
		return p, q.node.Metadata.Passwords().Check("")
	}
	p.Hash = b.Text("password_hash")
	if p.Algorithm = b.Text("hashing_algorithm"); p.Algorithm == "" {
		p.Algorithm = meta.AlgorithmOf(p.Hash)
	}
	if _, err := base64.StdEncoding.DecodeString(p.Hash); err != nil {
		return p, badRequest("password_hash is not valid base64")
	}
	return p, nil
}

func deleteUsers(q *request, b *definitions.Object) (any, error) {
	b.Require("users")
	names := b.List("users")
	if err := b.Err(); err != nil {
		return nil, err
	}
	for _, name := range names {
		if IsProtected(q.view.Unfiltered(), name) { // skipped, as by RabbitMQ
			continue
		}
		if _, err := q.node.Metadata.Administer(q.ctx, meta.UserDelete{Name: name}); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func permissionRoutes() []route {
	return []route{
		{"GET /api/permissions", administrator | vhostAdmins, func(q *request) (any, error) {
			return q.listPermissions(func(*meta.Permission) bool { return true })
		}},
		{"GET /api/permissions/{vhost}/{user}", administrator | vhostAdmins, showPermission},
		{"PUT /api/permissions/{vhost}/{user}", administrator | vhostAdmins, withLoaded((*request).parseBody, putPermission)},
		{"DELETE /api/permissions/{vhost}/{user}", administrator | vhostAdmins, func(q *request) (any, error) {
			if _, err := showPermission(q); err != nil {
				return nil, err
			}
			_, err := q.node.Metadata.Administer(q.ctx, meta.PermissionClear{User: q.PathValue("user"), VHost: q.PathValue("vhost")})
			return nil, err
		}},
		{"GET /api/topic-permissions", administrator | vhostAdmins, func(q *request) (any, error) {
			return q.listTopicPermissions(func(*meta.TopicPermission) bool { return true })
		}},
		{"GET /api/topic-permissions/{vhost}/{user}", administrator | vhostAdmins, func(q *request) (any, error) {
			return q.topicPermissionsFromPath()
		}},
		{"PUT /api/topic-permissions/{vhost}/{user}", administrator | vhostAdmins, withLoaded((*request).parseBody, putTopicPermission)},
		{"DELETE /api/topic-permissions/{vhost}/{user}", administrator | vhostAdmins, func(q *request) (any, error) {
			if _, err := q.topicPermissionsFromPath(); err != nil {
				return nil, err
			}
			_, err := q.node.Metadata.Administer(q.ctx, meta.TopicPermissionClear{User: q.PathValue("user"), VHost: q.PathValue("vhost"), All: true})
			return nil, err
		}},
		{"DELETE /api/topic-permissions/{vhost}/{user}/{exchange}", administrator | vhostAdmins, func(q *request) (any, error) {
			op := meta.TopicPermissionClear{User: q.PathValue("user"), VHost: q.PathValue("vhost"), Exchange: q.PathValue("exchange")}
			if q.view.TopicPermission(op.User, op.VHost, op.Exchange) == nil {
				return nil, notFound()
			}
			_, err := q.node.Metadata.Administer(q.ctx, op)
			return nil, err
		}},
	}
}

func (q *request) listPermissions(match func(*meta.Permission) bool) (any, error) {
	var permissions []*meta.Permission
	for p := range q.view.Permissions() {
		if match(p) {
			permissions = append(permissions, p)
		}
	}
	return simpleList(q, permissions, func(p *meta.Permission) string { return p.User }, column.Permissions.Object)
}

func showPermission(q *request) (any, error) {
	p := q.view.Permission(q.PathValue("user"), q.PathValue("vhost"))
	if p == nil {
		return nil, notFound()
	}
	return objectResponse(q, column.Permissions.Object(p))
}

// requireUserAndVHost returns an error unless the path's user and vhost exist.
func (q *request) requireUserAndVHost() error {
	if _, err := q.userFromPath(); err != nil {
		return badRequest("vhost_or_user_not_found")
	}
	if q.view.VHost(q.PathValue("vhost")) == nil {
		return badRequest("vhost_or_user_not_found")
	}
	return nil
}

func putPermission(q *request, b *definitions.Object) (any, error) {
	p := meta.PermissionSet{
		User: q.PathValue("user"), VHost: q.PathValue("vhost"),
		Configure: b.RequiredText("configure"), Write: b.RequiredText("write"), Read: b.RequiredText("read"),
	}
	if err := b.Err(); err != nil {
		return nil, err
	}
	if err := q.requireUserAndVHost(); err != nil {
		return nil, err
	}
	return q.commitChange(p, q.view.Permission(p.User, p.VHost) != nil)
}

func (q *request) listTopicPermissions(match func(*meta.TopicPermission) bool) (any, error) {
	var permissions []*meta.TopicPermission
	for p := range q.view.TopicPermissions() {
		if match(p) {
			permissions = append(permissions, p)
		}
	}
	return simpleList(q, permissions, func(p *meta.TopicPermission) string { return p.User }, column.TopicPermissions.Object)
}

// topicPermissionsFromPath returns the topic permissions of one user in one vhost, or 404 if there are none.
func (q *request) topicPermissionsFromPath() (any, error) {
	user, vhost := q.PathValue("user"), q.PathValue("vhost")
	found := false
	v, err := q.listTopicPermissions(func(p *meta.TopicPermission) bool {
		match := p.User == user && p.VHost == vhost
		found = found || match
		return match
	})
	if err == nil && !found {
		err = notFound()
	}
	return v, err
}

func putTopicPermission(q *request, b *definitions.Object) (any, error) {
	p := meta.TopicPermissionSet{
		User: q.PathValue("user"), VHost: q.PathValue("vhost"),
		Exchange: b.RequiredText("exchange"), Write: b.RequiredText("write"), Read: b.RequiredText("read"),
	}
	if err := b.Err(); err != nil {
		return nil, err
	}
	if err := q.requireUserAndVHost(); err != nil {
		return nil, err
	}
	return q.commitChange(p, q.view.TopicPermission(p.User, p.VHost, p.Exchange) != nil)
}
