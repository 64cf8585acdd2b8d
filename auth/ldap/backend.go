// Package ldap authenticates and authorizes users against an LDAP directory, as RabbitMQ's
// rabbitmq_auth_backend_ldap does. It pools connections, but caches no results.
package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"

	"warren/auth"
	"warren/mq"
)

// Backend is an auth.Backend that queries an LDAP directory.
type Backend struct {
	config Config
	log    *slog.Logger
	*pool
}

// New returns a Backend. It uses tlsConfig if c enables TLS.
func New(c Config, tlsConfig *tls.Config, log *slog.Logger) *Backend {
	b := &Backend{config: c, log: log}
	b.pool = newPool(&b.config, tlsConfig)
	return b
}

// directoryUser is a user that was found in the directory.
type directoryUser struct {
	name, dn      string
	queryIdentity identity // the bind identity for queries about the user
}

// Login verifies a password against the directory. A login by certificate needs no password.
func (b *Backend) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	user, err := b.authenticate(ctx, &c)
	if err == nil {
		return mq.User{Name: user.name, Tags: b.queryTags(ctx, user), Rights: &rights{b, user, c.ClientID}}, nil
	}
	var denial auth.Denial
	var bindErr bindRejectedError
	if errors.As(err, &denial) || errors.As(err, &bindErr) {
		return mq.User{}, mq.LoginRefused(c.Mechanism, err.Error())
	}
	return mq.User{}, err
}

// Authorize returns the user's tags and rights. The password is checked only if the queries bind as the user.
func (b *Backend) Authorize(ctx context.Context, user mq.User, c mq.Credentials) (mq.User, error) {
	c.User = user.Name
	if !b.config.OtherBind.bindsAsUser() {
		c.Mechanism = "EXTERNAL"
	}
	return b.Login(ctx, c)
}

// authenticate finds the user's entry and checks the password.
func (b *Backend) authenticate(ctx context.Context, c *mq.Credentials) (*directoryUser, error) {
	if err := checkName(c.User, c.Mechanism); err != nil {
		return nil, err
	}
	values := userVariables(c.User)
	user := &directoryUser{name: c.User, queryIdentity: b.config.OtherBind.identity()}
	lookupBind := b.config.Lookup.Bind.identity()
	lookupFirst := b.config.Lookup.Attribute != "" && !b.config.Lookup.Bind.bindsAsUser() // the DN is looked up before the password is checked
	if c.Mechanism == "EXTERNAL" {
		if b.config.OtherBind.bindsAsUser() {
			return nil, auth.Denial("no password is available for the LDAP query: set auth_ldap.other_bind to an account")
		}
		if !lookupFirst {
			lookupBind = user.queryIdentity
		}
		return user, b.resolveDN(ctx, user, lookupBind, values)
	}
	err := checkPassword(c.Password)
	if err != nil {
		return nil, err
	}
	userBind := identity{Password: c.Password}
	if lookupFirst {
		err = b.resolveDN(ctx, user, lookupBind, values)
		userBind.DN = user.dn
	} else {
		userBind.DN, err = pattern(cmp.Or(b.config.UserBind, b.config.UserDN)).expandDN(values)
	}
	if err == nil && mayBeAnonymous(userBind.DN) {
		err = auth.Denial("the username is empty")
	}
	if err == nil {
		_, err = b.ask(ctx, request{id: userBind, rebind: true})
	}
	if err == nil && !lookupFirst {
		err = b.resolveDN(ctx, user, userBind, values)
	}
	if b.config.OtherBind.bindsAsUser() {
		user.queryIdentity = userBind
	}
	return user, err
}

// resolveDN sets the user's distinguished name, from a lookup or from the pattern.
func (b *Backend) resolveDN(ctx context.Context, user *directoryUser, bind identity, values map[string]string) (err error) {
	l := &b.config.Lookup
	if l.Attribute == "" {
		user.dn, err = pattern(b.config.UserDN).expandDN(values)
		return err
	}
	value, err := pattern(b.config.UserDN).expandText(values)
	if err != nil {
		return err
	}
	entries, err := b.search(ctx, bind, l.Base, ldap.ScopeWholeSubtree, equalityFilter(l.Attribute, value))
	if err != nil {
		return err
	}
	if len(entries) != 1 {
		return auth.Denial(fmt.Sprintf("%d entries below %q have %s = %q", len(entries), l.Base, l.Attribute, value))
	}
	user.dn = entries[0].DN
	return nil
}

// queryTags returns the user's tags. As in RabbitMQ, a tag whose query fails is omitted.
func (b *Backend) queryTags(ctx context.Context, user *directoryUser) (tags []string) {
	env := b.newEnv(ctx, user, nil)
	for i, tag := range b.config.Tags.names {
		reason, err := b.config.Tags.roots[i].eval(env)
		if err != nil {
			b.log.Warn("failed to evaluate an LDAP tag query", "user", user.name, "tag", tag, "err", err)
		} else if reason == "" {
			tags = append(tags, tag)
		}
	}
	return tags
}

// search returns the entries that match a filter, or none if base does not exist.
func (b *Backend) search(ctx context.Context, bind identity, base string, scope int, filter string, attributes ...string) (entries []*ldap.Entry, err error) {
	if len(attributes) == 0 {
		attributes = []string{"1.1"} // request no attributes (RFC 4511 §4.5.1.8)
	}
	r := ldap.NewSearchRequest(base, scope, ldap.NeverDerefAliases, 0, 0, false, filter, attributes, nil)
	entries, err = b.ask(ctx, request{id: bind, search: r})
	if ldap.IsErrorWithCode(err, ldap.LDAPResultNoSuchObject) {
		return nil, nil
	}
	var bindErr bindRejectedError
	if errors.As(err, &bindErr) { // a rejected query bind must not be reported as a wrong login
		err = errors.New(err.Error())
	}
	if err != nil {
		return nil, fmt.Errorf("search for %s at %q: %w", filter, base, err)
	}
	return entries, nil
}

// newEnv returns the environment for a query about user, with extra variables.
func (b *Backend) newEnv(ctx context.Context, user *directoryUser, extra map[string]string) *queryEnv {
	values := userVariables(user.name)
	values["user_dn"] = user.dn
	maps.Copy(values, extra)
	return &queryEnv{user.dn, b.config.groupBase(), values, func(base string, scope int, filter string, attributes ...string) ([]*ldap.Entry, error) {
		return b.search(ctx, user.queryIdentity, base, scope, filter, attributes...)
	}}
}

// rights implements mq.Rights by querying the directory for each check.
type rights struct {
	b        *Backend
	user     *directoryUser
	clientID string // empty unless the client uses MQTT
}

// Enter checks access to a vhost.
func (r *rights) Enter(vhost string) error {
	return r.evalQuery("vhost_access", &r.b.config.VHost, map[string]string{"vhost": vhost})
}

// Use checks access to a queue or an exchange.
func (r *rights) Use(vhost, kind, name, permission string) error {
	return r.evalQuery("resource_access", &r.b.config.Resource, map[string]string{"vhost": vhost, "resource": kind, "name": name, "permission": permission})
}

// Route checks access to a routing key.
func (r *rights) Route(vhost, exchange, key, permission string) error {
	return r.evalQuery("topic_access", &r.b.config.Topic, map[string]string{"vhost": vhost, "resource": "topic", "name": exchange, "permission": permission, "routing_key": key})
}

// Until returns the zero time, because an LDAP login does not expire.
func (r *rights) Until() time.Time { return time.Time{} }

func (r *rights) evalQuery(key string, q *Query, variables map[string]string) error {
	if q.root == nil {
		return nil
	}
	if r.clientID != "" && !strings.ContainsAny(r.clientID, "*#") { // a wildcard in a binding key would match the keys of other clients
		variables["client_id"] = r.clientID
	}
	// mq.Rights has no context. Each search has its own timeout.
	reason, err := q.root.eval(r.b.newEnv(context.Background(), r.user, variables))
	if err != nil {
		return fmt.Errorf("auth_ldap.queries.%s: %w", key, err)
	}
	if reason != "" {
		return auth.Denial("auth_ldap.queries." + key + ": " + reason)
	}
	return nil
}
