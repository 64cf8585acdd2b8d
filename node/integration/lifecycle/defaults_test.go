package lifecycle

import (
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/node/nodetest"
	"warren/node/settings"
)

func TestNewClusterAppliesConfiguredDefaults(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.DefaultUser, cfg.DefaultPass, cfg.DefaultVHost = "boss", "s3cret", "main"
		cfg.DefaultUserTags, cfg.DefaultPermissions = []string{"monitoring"}, settings.Permissions{Configure: "^a", Write: "^b", Read: "^(?!secret)"}
		cfg.NewVHosts = settings.NewVHosts{
			QueueType: "quorum", Most: 5,
			Limits:   []settings.DefaultLimits{{Name: "all", VHostPattern: ".*", Limits: map[string]int64{"max-connections": 50}}},
			Policies: []settings.DefaultPolicy{{Name: "short", VHostPattern: "^main$", QueuePattern: ".*", Definition: map[string]int64{"max-length": 3, "expires": 1000}}},
			Users: []settings.DefaultUser{
				{Name: "boss", VHostPattern: ".*", Password: "another", Permissions: settings.Default().DefaultPermissions},
				{Name: "app", VHostPattern: ".*", Password: "pass", Tags: []string{"management"}, Permissions: settings.Permissions{Write: ".*", Read: ".*"}},
				{Name: "other", VHostPattern: "^qa", Password: "pass", Permissions: settings.Default().DefaultPermissions},
			},
		}
		n := nodetest.Start(t, cfg).AwaitReady()
		v := n.Broker.View()
		if h := v.VHost("main"); h == nil || h.DefaultQueueType != "quorum" {
			t.Errorf("vhost = %+v, want the default queue type quorum", h)
		}
		if u := v.User("boss"); !slices.Equal(u.Tags, []string{"monitoring"}) || !u.CheckPassword("s3cret") {
			t.Errorf("default user = %+v, want the configured tags and password", u)
		}
		if p := v.Permission("boss", "main"); *p != (meta.Permission{User: "boss", VHost: "main", Configure: "^a", Write: "^b", Read: "^(?!secret)"}) {
			t.Errorf("default user's permissions = %+v, want the configured patterns", p)
		}
		if u := v.User("app"); u == nil || !u.CheckPassword("pass") || v.Permission("app", "main").Configure != "" || v.User("other") != nil {
			t.Errorf("user app = %+v, user other = %+v; want only app, with its configured settings", u, v.User("other"))
		}
		if limit, _ := v.VHostConnectionLimit("main"); limit != 50 {
			t.Errorf("connection limit = %d, want 50", limit)
		}
		if got := len(slices.Collect(v.OperatorPolicies("main"))); got != 1 {
			t.Errorf("%d policies, want 1", got)
		}
		n.Stop()

		cfg.DefaultUserTags, cfg.DefaultPass, cfg.NewVHosts.Users[1].Password = nil, "new", "new"
		v = nodetest.Start(t, cfg).AwaitReady().Broker.View()
		if u := v.User("boss"); len(u.Tags) != 1 || !u.CheckPassword("s3cret") || !v.User("app").CheckPassword("pass") {
			t.Errorf("a restart with other defaults changed users: %+v", u)
		}
	})
}

func TestInvalidDefaultsReported(t *testing.T) {
	c := settings.Default()
	c.DefaultPermissions.Read = "("
	c.NewVHosts = settings.NewVHosts{
		QueueType: "fast", Limits: []settings.DefaultLimits{{Name: "l", VHostPattern: "["}}, Policies: []settings.DefaultPolicy{{Name: "p", VHostPattern: ".*", QueuePattern: ".*"}},
		Users: []settings.DefaultUser{{Name: "u", VHostPattern: "*"}},
	}
	err := c.Validate()
	for _, want := range []string{"default permissions: ", `default queue type: "fast"`, "default limits l: ", "default policy p: ", "default user u: "} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q in it", err, want)
		}
	}
}
