package config

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/node/settings"
)

func TestHTTPAuthBackendKeys(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "rabbitmq.conf", `
auth_backends.1 = rabbit_auth_backend_cache
auth_backends.2.authn = http
auth_backends.2.authz = internal
auth_cache.cached_backend = http
auth_cache.cache_ttl = 5000
auth_http.http_method = post
auth_http.user_path = https://h/user
auth_http.vhost_path = https://h/vhost
auth_http.resource_path = https://h/resource
auth_http.topic_path = https://h/topic
auth_http.request_timeout = 2000
auth_http.ssl_options.cacertfile = /ca.pem
auth_http.ssl_options.sni = h.example.com
auth_http.ssl_options.hostname_verification = wildcard
`)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	if want := []settings.AuthStep{{Authn: "cache", Authz: "cache"}, {Authn: "http", Authz: "internal"}}; !slices.Equal(c.AuthBackends, want) {
		t.Errorf("AuthBackends = %v, want %v", c.AuthBackends, want)
	}
	if want := (settings.CachedLogins{Backend: settings.AuthStep{Authn: "http", Authz: "http"}, TTL: 5 * time.Second}); c.CachedLogins != want {
		t.Errorf("CachedLogins = %+v, want %+v", c.CachedLogins, want)
	}
	want := settings.Default().HTTPLogins
	want.User, want.VHost, want.Resource, want.Topic = "https://h/user", "https://h/vhost", "https://h/resource", "https://h/topic"
	want.Post, want.Timeout, want.TLS.CAFile, want.TLS.ServerName = true, 2*time.Second, "/ca.pem", "h.example.com"
	if !reflect.DeepEqual(c.HTTPLogins, want) {
		t.Errorf("got  %+v\nwant %+v", c.HTTPLogins, want)
	}
	if want := []string{"auth_http.ssl_options.hostname_verification"}; !slices.Equal(c.Unused, want) {
		t.Errorf("unused keys = %q, want %q", c.Unused, want)
	}
}

func TestLDAPAuthBackendKeys(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "rabbitmq.conf", `
auth_backends.1 = ldap
auth_ldap.servers.1 = a.example.com
auth_ldap.servers.2 = b.example.com
auth_ldap.use_starttls = true
auth_ldap.timeout = infinity
auth_ldap.dn_lookup_attribute = sAMAccountName
auth_ldap.dn_lookup_base = DC=example,DC=com
auth_ldap.dn_lookup_bind.user_dn = CN=app
auth_ldap.dn_lookup_bind.password = a#b
auth_ldap.other_bind = anon
auth_ldap.ssl_options.cacertfile = /ca.pem
auth_ldap.queries.vhost_access = {constant, true}
auth_ldap.queries.tags = '''
[{administrator, {in_group, "cn=admins"}},
 {management, {constant, true}}]
'''
auth_ldap.queries.resource_access = '''{'not', {equals, "${name}", "x"}}'''
heartbeat = 7
`)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	l := c.LDAPLogins
	if len(l.Servers) != 2 || !l.StartTLS || l.Timeout != 10*time.Second || l.Lookup.Bind.Password != "a#b" || !l.OtherBind.Anonymous || l.TLS.CAFile != "/ca.pem" ||
		l.Resource.String() != `{'not', {equals, "${name}", "x"}}` || l.Tags.String() != `[{administrator, {in_group, "cn=admins"}}, {management, {constant, true}}]` || c.HeartbeatSeconds != 7 {
		t.Errorf("got %+v", l)
	}
	if want := []string{"auth_ldap.timeout"}; !slices.Equal(c.Unused, want) {
		t.Errorf("unused keys = %q, want %q", c.Unused, want)
	}

	var printed strings.Builder
	if err := Print(&printed, &c); err != nil {
		t.Fatal(err)
	}
	reparsed := settings.Default()
	if err := readText(&reparsed, "shown", printed.String()); err != nil {
		t.Fatalf("%v, in\n%s", err, &printed)
	}
	if reparsed.LDAPLogins.Lookup.Bind.Password == "a#b" {
		t.Error("the printed settings contain the password")
	}
	reparsed.LDAPLogins.Lookup.Bind.Password = "a#b"
	if !reflect.DeepEqual(reparsed.LDAPLogins, l) {
		t.Errorf("printed settings parse as\n%+v, want\n%+v", reparsed.LDAPLogins, l)
	}
}

func TestInvalidAuthBackendSettings(t *testing.T) {
	for text, want := range map[string]string{
		"auth_http.user_pth = http://h":                         `the nearest known one is "auth_http.user_path"`,
		"auth_http.http_method = put":                           `"put" must be get or post`,
		"auth_http.request_timeout = soon":                      `"soon" must be an integer of milliseconds`,
		"auth_http.ssl_options.cacertfil = x":                   `the nearest known one is "auth_http.ssl_options.cacertfile"`,
		"auth_ldap.servers = h":                                 "add a server with auth_ldap.servers.1",
		"auth_backends.1 = ldap":                                "auth_ldap.servers.1: must name a host",
		"auth_ldap.queries.vhost_access = {constnt, true}":      `unknown query "constnt"`,
		"auth_ldap.queries.tags = '''\n[{a, {constant, true}}]": "f:1: the value of auth_ldap.queries.tags has no closing",
		"auth_ldap.other_bind = me":                             `"me" must be as_user or anon`,
		"auth_ldap.server.1 = h":                                `the nearest known one is "auth_ldap.servers.1"`,
		"auth_backends.1 = http":                                `auth_http.user_path: "" is not a URL`,
		"auth_backends.1.authn = http\nauth_backends.1.authz = internal\nauth_http.user_path = h": `auth_http.user_path: "h" is not a URL`,
		"auth_backends.1 = cache":           "auth_cache.cached_backend: must name the backend",
		"auth_cache.cached_backend = cache": `"cache" is not a backend that can be cached`,
		"auth_backends.1 = cache\nauth_cache.cached_backend = http\nauth_http.user_path = http://h": "auth_http.vhost_path",
	} {
		c := settings.Default()
		err := readText(&c, "f", text)
		if err == nil {
			err = c.Validate()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q in it", text, err, want)
		}
	}
}

func TestUnknownAuthBackendRejected(t *testing.T) {
	const ldapServer = "\nauth_ldap.servers.1 = h"
	for text, want := range map[string]string{
		"auth_backends.1.authn = ldap\nauth_backends.1.authz = rabbit_auth_backend_ip_range": `unknown backend "ip_range": use one of internal, oauth2, http, ldap, cache`,
		"auth_backends.1.authn = amqp\nauth_backends.1.authz = ldap":                         `unknown backend "amqp"`,
		"auth_backends.1 = ldap\nauth_backends.1.authz = ip_range":                           `unknown backend "ip_range"`,
		"auth_backends.1 = ip_range":                                                         `unknown backend "ip_range"`,
		"auth_backends.1.authn = amqp\nauth_backends.1.authz = ip_range":                     `unknown backend "amqp"`,
		"auth_backends.1 = ip_range\nauth_backends.2 = ldap":                                 `unknown backend "ip_range"`,
		"auth_backends.1 = ip_range\nauth_backends.1 = ldap":                                 "",
	} {
		c := settings.Default()
		if err := readText(&c, "f", text+ldapServer); err != nil {
			t.Errorf("%s: %v", text, err)
		}
		err := errors.Join(settings.NewReader(&c).Check(), c.Validate())
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
