package ldap

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/mq"
)

const baseDN = "dc=example,dc=com"

// newBackend returns a Backend for d, with a configuration adjusted by configure.
func (d *fakeDirectory) newBackend(configure func(*Config)) *Backend {
	d.t.Helper()
	c := Config{Timeout: 10 * time.Second, IdleTimeout: 5 * time.Minute, PoolSize: 64, UserDN: "${username}"}
	c.Servers, c.Port, c.Timeout = []string{d.host}, d.port, time.Minute
	c.UserDN = "uid=${username},ou=People," + baseDN
	configure(&c)
	if err := c.Validate(); err != nil {
		d.t.Fatal(err)
	}
	b := New(c, &tls.Config{}, slog.New(slog.NewTextHandler(io.Discard, nil)))
	d.t.Cleanup(b.Close)
	return b
}

func mustParseQuery(t *testing.T, text string) Query {
	t.Helper()
	q, err := ParseQuery(text)
	if err != nil {
		t.Fatal(err)
	}
	return q
}

var serviceAccountBind = Bind{DN: "uid=app,ou=People," + baseDN, Password: "app-secret"}

// describeError classifies a login error and includes its reason.
func describeError(err error) string {
	var e *mq.Error
	if errors.As(err, &e) {
		return "refused: " + e.Why
	}
	if err != nil {
		return "undecided: " + err.Error()
	}
	return ""
}

func TestLogin(t *testing.T) {
	d := realOrFakeDirectory(t)
	defaults := func(*Config) {}
	byMail := func(c *Config) {
		c.UserDN, c.Lookup = "${username}@example.com", Lookup{Attribute: "mail", Base: baseDN, Bind: serviceAccountBind}
	}
	byUID := func(c *Config) {
		c.UserDN, c.Lookup = "${username}", Lookup{Attribute: "uid", Base: baseDN, Bind: serviceAccountBind}
	}
	lookupAfterBind := func(c *Config) {
		c.UserBind, c.UserDN, c.Lookup = c.UserDN, "${username}", Lookup{Attribute: "uid", Base: baseDN}
	}
	withServiceAccount := func(c *Config) { c.OtherBind = serviceAccountBind }
	withDomainPattern := func(c *Config) { c.UserDN = "uid=${ad_user},ou=People," + baseDN }
	const specialChars = "cat, ou=Groups (x)*"
	for _, tt := range []struct {
		name           string
		configure      func(*Config)
		user, password string
		want           string
	}{
		{"DN from a pattern", defaults, "ann", "ann-secret", ""},
		{"a wrong password", defaults, "ann", "bob-secret", `refused: the LDAP server rejected the bind as "uid=ann,ou=People,dc=example,dc=com"`},
		{"an empty password", defaults, "ann", "", "refused: the password is empty"},
		{"a name with DN special characters", defaults, specialChars, "cat-secret", ""},
		{"DN injection", defaults, "ann,ou=People,dc=example,dc=com", "ann-secret", "refused: the LDAP server rejected the bind"},
		{"lookup by attribute", byMail, "ann", "ann-secret", ""},
		{"lookup by attribute without a match", byMail, "dan", "x", `refused: 0 entries below "dc=example,dc=com" have mail = "dan@example.com"`},
		{"filter injection", byUID, "a*", "ann-secret", `refused: 0 entries below`},
		{"a name with filter special characters", byUID, specialChars, "cat-secret", ""},
		{"lookup bound as the user", lookupAfterBind, "ann", "ann-secret", ""},
		{"name with a domain", withDomainPattern, `CORP\ann`, "ann-secret", ""},
		{"name without a domain", withDomainPattern, "ann", "ann-secret", `refused: the username is not of the form DOMAIN\name`},
		{"a certificate", withServiceAccount, "ann", "EXTERNAL", ""},
		{"a certificate without a query account", defaults, "ann", "EXTERNAL", "refused: no password is available for the LDAP query"},
		{"a wrong lookup password", func(c *Config) { byUID(c); c.Lookup.Bind.Password = "x" }, "ann", "ann-secret", "undecided: search for (uid=ann)"},
	} {
		c := mq.Credentials{Mechanism: "PLAIN", User: tt.user, Password: tt.password}
		if tt.password == "EXTERNAL" {
			c.Mechanism, c.Password = "EXTERNAL", ""
		}
		u, err := d.newBackend(tt.configure).Login(t.Context(), c)
		if got := describeError(err); !strings.HasPrefix(got, tt.want) || (tt.want == "") != (got == "") || err == nil && u.Name != tt.user {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestQueryEvaluation(t *testing.T) {
	d := realOrFakeDirectory(t)
	for _, tt := range []struct{ query, user, want string }{
		{`{constant, false}`, "ann", "the query is {constant, false}"},
		{`{exists, "ou=${vhost},ou=VHosts,dc=example,dc=com"}`, "ann", ""},
		{`{exists, "ou=x${vhost},ou=VHosts,dc=example,dc=com"}`, "ann", `"ou=xprod,ou=VHosts,dc=example,dc=com" does not exist`},
		{`{in_group, "cn=admins,ou=Groups,dc=example,dc=com"}`, "ann", ""},
		{`{in_group, "cn=admins,ou=Groups,dc=example,dc=com"}`, "bob", `"uid=bob,ou=People,dc=example,dc=com" is not a member of "cn=admins,ou=Groups,dc=example,dc=com"`},
		{`{in_group, "cn=staff,ou=Groups,dc=example,dc=com"}`, "ann", "is not a member of"},
		{`{in_group_nested, "cn=staff,ou=Groups,dc=example,dc=com"}`, "ann", ""},
		{`{in_group_nested, "cn=staff,ou=Groups,dc=example,dc=com"}`, "bob", "or of a nested group"},
		{`{in_group_nested, "cn=nobody,ou=Groups,dc=example,dc=com"}`, "ann", "or of a nested group"},
		{`{equals, "8", {attribute, "${user_dn}", "departmentNumber"}}`, "ann", ""},
		{`{equals, "8", {attribute, "${user_dn}", "departmentNumber"}}`, "bob", `["8"] is not []`},
		{`{match, {attribute, "${user_dn}", "mail"}, "^${username}@"}`, "bob", ""},
		{`{match, "${vhost}", "^test-"}`, "bob", `["prod"] does not match ["^test-"]`},
		{`{'not', {match, "${vhost}", "^prod"}}`, "bob", `{match, "${vhost}", "^prod"} is true`},
		{`{'or', [{constant, false}, {equals, "${username}", "bob"}]}`, "ann", `no alternative matched: the query is {constant, false}; ["ann"] is not ["bob"]`},
	} {
		b := d.newBackend(func(c *Config) { c.VHost, c.GroupBase = mustParseQuery(t, tt.query), baseDN })
		u, err := b.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: tt.user, Password: tt.user + "-secret"})
		if err != nil {
			t.Fatal(describeError(err))
		}
		got := ""
		if err := u.Rights.Enter("prod"); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tt.want) || (tt.want == "") != (got == "") {
			t.Errorf("%s for %s: got %q, want %q", tt.query, tt.user, got, tt.want)
		}
	}
}

func TestResourceTopicAndTagQueries(t *testing.T) {
	b := realOrFakeDirectory(t).newBackend(func(c *Config) {
		c.OtherBind = serviceAccountBind
		c.Resource = mustParseQuery(t, `{for, [{permission, configure, {in_group, "cn=admins,ou=Groups,dc=example,dc=com"}}, {permission, write, {equals, "${resource} ${name}", "queue q"}}, {permission, read, {constant, true}}]}`)
		c.Topic = mustParseQuery(t, `{match, "${routing_key}", "^${username}\\."}`)
		var err error
		if c.Tags, err = ParseTags(`[{administrator, {in_group, "cn=admins,ou=Groups,dc=example,dc=com"}}, {management, {constant, true}}, {monitoring, {exists, "ou=${vhost}"}}]`); err != nil {
			t.Fatal(err)
		}
	})
	for user, tags := range map[string][]string{"ann": {"administrator", "management"}, "bob": {"management"}} {
		u, err := b.Authorize(t.Context(), mq.User{Name: user}, mq.Credentials{Mechanism: "PLAIN", User: "other", Password: "of another backend"})
		if err != nil || u.Name != user || !slices.Equal(u.Tags, tags) {
			t.Errorf("%s: got %+v, %v", user, u, describeError(err))
			continue
		}
		for name, err := range map[string]error{
			"configure":                  u.Rights.Use("prod", "queue", "q", "configure"),
			"write":                      u.Rights.Use("prod", "queue", "q", "write"),
			"write to another resource":  u.Rights.Use("prod", "exchange", "q", "write"),
			"read":                       u.Rights.Use("prod", "queue", "x", "read"),
			"access the vhost":           u.Rights.Enter("prod"),
			"own routing key":            u.Rights.Route("prod", "x", user+".b", "write"),
			"another user's routing key": u.Rights.Route("prod", "x", "x"+user+".b", "write"),
		} {
			wantRefused := strings.Contains(name, "another") || name == "configure" && user == "bob"
			if (err != nil) != wantRefused {
				t.Errorf("%s, %s: err = %v, want refused = %v", user, name, err, wantRefused)
			}
		}
	}
}

func TestClientIDInTopicQuery(t *testing.T) {
	b := realOrFakeDirectory(t).newBackend(func(c *Config) {
		c.OtherBind, c.Topic = serviceAccountBind, mustParseQuery(t, `{match, "${routing_key}", "^${client_id}\\."}`)
	})
	for clientID, want := range map[string]bool{"c1": true, "#": false, "": false} {
		u, err := b.Authorize(t.Context(), mq.User{Name: "ann"}, mq.Credentials{ClientID: clientID})
		if err != nil {
			t.Fatal(err)
		}
		if own, other := u.Rights.Route("v", "x", clientID+".a", "read"), u.Rights.Route("v", "x", "c2.a", "read"); (own == nil) != want || other == nil {
			t.Errorf("client %q: own key: %v, want allowed = %v; another client's key: %v", clientID, own, want, other)
		}
	}
}

func TestPoolReusesAndReplacesConnections(t *testing.T) {
	d := startDirectory(t, nil, false)
	b := d.newBackend(func(c *Config) { c.VHost = mustParseQuery(t, `{exists, "ou=${vhost},ou=VHosts,dc=example,dc=com"}`) })
	login := func() {
		t.Helper()
		u, err := b.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "ann-secret"})
		if err == nil {
			err = u.Rights.Enter("prod")
		}
		if err != nil {
			t.Fatal(describeError(err))
		}
	}
	login()
	login()
	if d.dials.Load() != 1 || d.binds.Load() != 2 {
		t.Errorf("two logins took %d connections and %d binds, want 1 and 2", d.dials.Load(), d.binds.Load())
	}
	d.closeConnections()
	login()
}

func TestStaleConnectionsFailOnlyOneLogin(t *testing.T) {
	d := startDirectory(t, nil, false)
	b := d.newBackend(func(*Config) {})
	for range 3 {
		c, err := b.dial(t.Context(), b.config.Servers[0])
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.do(t.Context(), request{rebind: true}); err != nil {
			t.Fatal(err)
		}
		b.put(c)
	}
	d.stallConnections()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := b.ask(ctx, request{rebind: true})
	if got := describeError(err); !strings.HasPrefix(got, "undecided: the LDAP server does not respond") {
		t.Errorf("request on a stale connection: got %q, want no response", got)
	}
	if _, err := b.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "ann-secret"}); err != nil {
		t.Errorf("next login: %v", describeError(err))
	}
}

func TestUnreachableDirectoryIsUndecided(t *testing.T) {
	d := startDirectory(t, nil, false)
	d.unresponsive.Store(true)
	login := func(configure func(*Config)) string {
		_, err := d.newBackend(configure).Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "ann-secret"})
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("the error contains the password: %v", err)
		}
		return describeError(err)
	}
	// The reason depends on whether the time runs out before, during or after the dial.
	if got := login(func(c *Config) { c.Timeout = 100 * time.Millisecond }); !strings.HasPrefix(got, "undecided: ") {
		t.Errorf("unresponsive server: got %q, want an undecided login", got)
	}
	stoppedDirectory := startDirectory(t, nil, false)
	stoppedDirectory.stop()
	if got := login(func(c *Config) { c.Port = stoppedDirectory.port }); !strings.HasPrefix(got, "undecided: LDAP server 127.0.0.1: ") {
		t.Errorf("stopped server: got %q, want an undecided login", got)
	}
}

func TestTLSAndStartTLS(t *testing.T) {
	s := httptest.NewTLSServer(nil) // for its certificate
	defer s.Close()
	trustedRoots := x509.NewCertPool()
	trustedRoots.AddCert(s.Certificate())
	for _, startTLS := range []bool{false, true} {
		d := startDirectory(t, &tls.Config{Certificates: s.TLS.Certificates}, startTLS)
		for _, tt := range []struct {
			roots *x509.CertPool
			want  string
		}{{trustedRoots, ""}, {x509.NewCertPool(), "certificate signed by unknown authority"}} {
			b := d.newBackend(func(c *Config) { c.UseSSL, c.StartTLS = !startTLS, startTLS })
			b.tlsConfig = &tls.Config{RootCAs: tt.roots}
			_, err := b.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "ann-secret"})
			if got := describeError(err); !strings.Contains(got, tt.want) || (tt.want == "") != (got == "") {
				t.Errorf("StartTLS %v: got %q, want %q", startTLS, got, tt.want)
			}
		}
	}
}
