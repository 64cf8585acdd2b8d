package topology

import (
	"fmt"
	"testing"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

func TestLoginRefusalsAreIdentical(t *testing.T) {
	f := newFixture(t)
	loopbackUsers, passwords := []string{"guest"}, NewPasswordChecker(func() int64 { return 0 })
	for _, c := range []struct {
		mq.Credentials
		ok bool
	}{
		{mq.Credentials{Mechanism: "PLAIN", User: "guest", Password: "guest", Loopback: true}, true},
		{mq.Credentials{Mechanism: "AMQPLAIN", User: "guest", Password: "guest", Loopback: true}, true},
		{mq.Credentials{Mechanism: "PLAIN", User: "guest", Password: "guest"}, false},
		{mq.Credentials{Mechanism: "PLAIN", User: "bob", Password: "secret"}, true},
		{mq.Credentials{Mechanism: "PLAIN", User: "bob", Password: "Secret", Loopback: true}, false},
		{mq.Credentials{Mechanism: "PLAIN", User: "bob"}, false},
		{mq.Credentials{Mechanism: "PLAIN", User: "nobody", Password: "x"}, false},
		{mq.Credentials{Mechanism: "EXTERNAL", User: "bob"}, true},
		{mq.Credentials{Mechanism: "EXTERNAL", User: "nobody"}, false},
		{mq.Credentials{Mechanism: "EXTERNAL", User: "guest"}, false},
		{mq.Credentials{Mechanism: "ANONYMOUS", User: "bob"}, false},
	} {
		user, err := Login(t.Context(), f.catalog, passwords, c.Credentials, loopbackUsers)
		if c.ok {
			if err != nil || user.Name != c.User {
				t.Errorf("%+v: %+v, %v", c.Credentials, user, err)
			}
			continue
		}
		checkErrorText(t, err, fmt.Sprintf("ACCESS_REFUSED - Login was refused using authentication mechanism %s. "+
			"For details see the broker logfile.", c.Mechanism))
	}
}

func TestCheckVHost(t *testing.T) {
	f := newFixture(t)
	if err := CheckVHost(t.Context(), f.catalog, mq.User{Name: "bob"}, "/"); err != nil {
		t.Error(err)
	}
	checkErrorText(t, CheckVHost(t.Context(), f.catalog, mq.User{Name: "bob"}, "nope"), "NOT_ALLOWED - vhost nope not found")
	checkErrorText(t, CheckVHost(t.Context(), f.catalog, mq.User{Name: "bob"}, "other"), "NOT_ALLOWED - access to vhost 'other' refused for user 'bob'")
}

func TestPatternsMatchAsInRabbitMQ(t *testing.T) {
	for _, c := range []struct {
		pattern, name string
		want          bool
	}{
		{".*", "", true}, {".*", "x", true},
		{"", "", true}, {"", "x", false}, {"^$", "x", false},
		{"b", "abc", true}, // a pattern matches anywhere in the name
		{"^b", "abc", false}, {"^(a|b)-.*", "b-1", true},
		{"(?=a)", "a", false}, // an invalid pattern grants nothing
	} {
		p := newPattern(c.pattern)
		for range 2 { // uncached, then cached
			if got := p.matches(c.name); got != c.want {
				t.Errorf("pattern %q matches %q = %v, want %v", c.pattern, c.name, got, c.want)
			}
		}
	}
	if arguments.CheckPattern("(?=a)") == nil || arguments.CheckPattern("^a") != nil {
		t.Error("CheckPattern and newPattern disagree")
	}
}

func TestPatternCacheIsBounded(t *testing.T) {
	p := newPattern("^a")
	for i := range 10 * maxCachedMatches {
		p.matches(fmt.Sprint("a", i))
	}
	if n := len(p.cache); n > maxCachedMatches {
		t.Errorf("%d names cached, want at most maxCachedMatches", n)
	}
}

// The stream protocol allows names of up to 32 KiB.
func TestOverlongNamesNotCached(t *testing.T) {
	name := fmt.Sprintf("%0256d", 0)
	p, a := newPattern("^0"), &backendCache{rights: &fakeRights{allowed: map[string]bool{"read queue " + name + " in /": true}}}
	if !p.matches(name) || a.check(accessQuery{"read", QueueResource, name, ""}, "/") != "" {
		t.Error("the name is refused")
	}
	if len(p.cache) > 0 || len(a.allowed) > 0 {
		t.Errorf("the pattern caches %d names, and the backend cache has %d; want none", len(p.cache), len(a.allowed))
	}
}

func TestPermissionChangeAppliesWithNextView(t *testing.T) {
	f := newFixture(t)
	a := newAccess(mq.User{Name: "bob"}, "/")
	allowed := func(x string) bool { return a.AllowPublish(f.catalog.View(), x) == nil }
	if !allowed("write-x") || allowed("x") || allowed("") {
		t.Error("initial write permission is not enforced")
	}
	change := func(op meta.Op) {
		if _, err := f.catalog.ProposeOnce(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	change(meta.PermissionSet{User: "bob", VHost: "/", Write: "^amq\\.default$"})
	if allowed("write-x") || !allowed("") {
		t.Error("the old permission still applies")
	}
	change(meta.SettingPut{Name: "x", Value: "y"})
	if !allowed("") {
		t.Error("an unrelated change revoked the permission")
	}
	change(meta.PermissionClear{User: "bob", VHost: "/"})
	if allowed("") || a.Any(meta.Certify(f.catalog.View()), QueueResource, "") == nil {
		t.Error("access allowed after the permission was cleared")
	}
	checkErrorText(t, a.Read(meta.Certify(f.catalog.View()), QueueResource, "q"), refusalTextForBob("read", "queue", "q"))
}

func TestClientIDNeverWidensTopicPermission(t *testing.T) {
	f := newFixture(t)
	const pattern = `^devices\.{client_id}\.|^public$`
	if _, err := f.catalog.ProposeOnce(t.Context(), meta.TopicPermissionSet{User: "bob", VHost: "/", Exchange: "amq.topic", Read: pattern}); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		clientID, key string
		want          bool
	}{
		{"a", "devices.a.#", true},
		{"a", "devices.b.#", false},
		{"host.local", "devices.host.local.x", true},
		{"a|", "devices.b.x", false},
		{".", "devices.b.x", false},
		{"{username}", "devices.bob.x", false},
		{"*", "devices.*.x", false},
		{"#", "devices.#.x", false},
		{"#", "public", true},
		{"", "devices..x", false},
	} {
		err := newAccess(mq.User{Name: "bob", ClientID: tt.clientID}, "/").AllowTopic(f.catalog.View(), "read", "amq.topic", tt.key)
		if (err == nil) != tt.want {
			t.Errorf("client %q reads %q: err = %v, want allowed = %v", tt.clientID, tt.key, err, tt.want)
		}
	}
}

func TestPublishCheckAllocatesNothing(t *testing.T) {
	f := newFixture(t)
	a := newAccess(mq.User{Name: "bob"}, "/")
	v := f.catalog.View()
	if n := testing.AllocsPerRun(100, func() {
		if a.AllowPublish(v, "write-x") != nil {
			t.Error("AllowPublish refused a permitted exchange")
		}
	}); n != 0 {
		t.Errorf("AllowPublish allocates %.0f times, want 0", n)
	}
}

func TestRights(t *testing.T) {
	s := meta.New()
	_, _, err := s.Apply(1, 1, meta.AppendEntry(nil, 1, 0,
		meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"n"}}, DefaultUser: "guest", DefaultVHost: "/"},
		meta.UserPut{Name: "joe"},
		meta.PermissionSet{User: "joe", VHost: "/", Configure: "", Write: "^amq\\.", Read: ".*"},
		meta.TopicPermissionSet{User: "joe", VHost: "/", Exchange: "amq.topic", Write: "^{username}\\.", Read: "x"},
	))
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ user, name, key, want string }{
		{"joe", "q", "", "configure=false write=false read=true "},
		{"joe", "", "", "configure=false write=true read=true "}, // amq.default
		{"joe", "amq.topic", "joe.a", "configure=false write=true read=true write-key=true read-key=false "},
		{"jim", "q", "", ""},
	} {
		got := ""
		new(Operator).Rights(s.View(), tt.user, "/", tt.name, tt.key, func(permission, _ string, granted bool) { got += fmt.Sprintf("%s=%t ", permission, granted) })
		if got != tt.want {
			t.Errorf("%s at %q: %s, want %s", tt.user, tt.name, got, tt.want)
		}
	}
}
