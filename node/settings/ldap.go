package settings

import (
	"fmt"
	"slices"

	"warren/auth/ldap"
	"warren/internal/typed"
)

func (r *Reader) ldapRows(l *LDAPLogins) []Row {
	return printIf(len(l.Servers) > 0, slices.Concat([]Row{
		{Key: "auth_ldap.servers", Value: noneValue(&l.Servers, "; add a server with auth_ldap.servers.1"), Example: "none",
			Text: "The only value is `none`, which clears the list of servers."},
		{Key: "auth_ldap.servers.N", Value: listValue(r, "auth_ldap.servers", &l.Servers, parseText), Example: "ldap.example.com",
			Text: "The host name of an LDAP server. If a server is unreachable, unavailable or slow to answer, the node also asks the next one."},
		{Key: "auth_ldap.port", Value: integer(&l.Port, 16).printIfSet(), Unset: "389, or 636 with `auth_ldap.use_ssl`", Example: "3268",
			Text: "The port of the LDAP servers."},
		{Key: "auth_ldap.use_ssl", Value: boolean(&l.UseSSL), Default: "false", Example: "true",
			Text: "Connects with TLS (LDAPS). Without this key or `auth_ldap.use_starttls`, passwords are sent unencrypted."},
		{Key: "auth_ldap.use_starttls", Value: boolean(&l.StartTLS), Default: "false", Example: "true",
			Text: "Upgrades each connection with StartTLS."},
		{Key: "auth_ldap.timeout", Value: milliseconds(&l.Timeout, parseFiniteTimeout), Default: "10000", Example: "5000",
			Text: "The timeout for one LDAP request, in milliseconds."},
		{Key: "auth_ldap.idle_timeout", Value: milliseconds(&l.IdleTimeout, parseFiniteTimeout), Default: "300000", Example: "60000",
			Text: "How long an idle connection stays open, in milliseconds."},
		{Key: "auth_ldap.connection_pool_size", Value: number(&l.PoolSize, parsePositive), Default: "64", Example: "16",
			Text: "The size of the connection pool."},
		{Key: "auth_ldap.user_dn_pattern", Value: textOr("none", &l.UserDN).printAs(l.UserDN), Default: "${username}", Example: "uid=${username},ou=People,dc=example,dc=com",
			Text: "The pattern that turns a user name into a distinguished name (DN)."},
		{Key: "auth_ldap.user_bind_pattern", Value: textOr("none", &l.UserBind), Example: "${username}@example.com",
			Text: "The pattern of the name to bind with, if it differs from the DN."},
		{Key: "auth_ldap.dn_lookup_attribute", Value: textOr("none", &l.Lookup.Attribute), Example: "sAMAccountName",
			Text: "Finds the user's DN by a search for the entry in which this attribute equals the result of `auth_ldap.user_dn_pattern`."},
		{Key: "auth_ldap.dn_lookup_base", Value: textOr("none", &l.Lookup.Base), Example: "dc=example,dc=com",
			Text: "The base DN of the search for a user."},
		{Key: "auth_ldap.group_lookup_base", Value: textOr("none", &l.GroupBase), Unset: "the value of `auth_ldap.dn_lookup_base`", Example: "ou=Groups,dc=example,dc=com",
			Text: "The base DN of the search for nested groups."},
		{Key: "auth_ldap.queries.vhost_access", Value: queryValue(&l.VHost, ldap.ParseQuery), Unset: "always allowed", Example: `{exists, "${user_dn}"}`,
			Text: "The [query](../security/backends.md) that authorizes access to a vhost."},
		{Key: "auth_ldap.queries.resource_access", Value: queryValue(&l.Resource, ldap.ParseQuery), Unset: "always allowed", Example: `{exists, "${user_dn}"}`,
			Text: "The [query](../security/backends.md) that authorizes access to a queue or exchange."},
		{Key: "auth_ldap.queries.topic_access", Value: queryValue(&l.Topic, ldap.ParseQuery), Unset: "always allowed", Example: `{exists, "${user_dn}"}`,
			Text: "The [query](../security/backends.md) that authorizes a routing key on a topic exchange."},
		{Key: "auth_ldap.queries.tags", Value: queryValue(&l.Tags, ldap.ParseTags), Unset: "no tags", Example: "[{management, {constant, true}}]",
			Text: "A list of user tags, each with the [query](../security/backends.md) that grants it."},
	},
		bindRows("auth_ldap.dn_lookup_bind", &l.Lookup.Bind, "The identity that searches for a user's DN: `as_user` or `anon`."),
		bindRows("auth_ldap.other_bind", &l.OtherBind,
			"The identity that runs the authorization queries: `as_user` or `anon`. Clients that log in with a certificate need a service account instead."),
		printIf(l.UseSSL || l.StartTLS, r.tlsClientRows("auth_ldap.ssl_options.", &l.TLS))))
}

// bindRows returns the rows that select the bind identity for one kind of request.
func bindRows(key string, b *ldap.Bind, purpose string) []Row {
	identity := choice(b, "as_user anon", ldap.Bind{}, ldap.Bind{Anonymous: true})
	withHint := setter(b, func(text string) error {
		if err := identity.set(nil, text); err != nil {
			return fmt.Errorf("%w; for a service account, set %s.user_dn and %[2]s.password", err, key)
		}
		return nil
	})
	withHint.lines = choice(&b.Anonymous, "as_user anon", false, true).lines
	return []Row{
		{Key: key, Value: withHint.printWhen(b.DN == ""), Default: "as_user", Example: "anon", Text: purpose},
		{Key: key + ".user_dn", Value: textOr("none", &b.DN).printIfSet(), Example: "cn=warren,dc=example,dc=com",
			Text: "The DN of a service account that is used instead of `" + key + "`."},
		{Key: key + ".password", Value: textOr("none", &b.Password).secret().printWhen(b.DN != ""), Example: "s3cret",
			Text: "The password of the service account in `" + key + ".user_dn`."},
	}
}

func queryValue[T fmt.Stringer](p *T, parse func(string) (T, error)) value {
	return parsedValue(p, parse).printWhen((*p).String() != "")
}

// parseFiniteTimeout reads a timeout. It ignores infinity, because a node never waits indefinitely.
func parseFiniteTimeout(v string) (int64, error) {
	if v == "infinity" {
		return 0, errIgnored
	}
	return positive(typed.Milliseconds)(v)
}
