package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/node/settings"
)

func TestClusterAndVHostDefaultKeys(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "f", `
default_user_tags.monitoring = true
default_user_tags.administrator = false
default_user_tags.management = true
default_permissions.configure = ^a
default_permissions.read = ^b
default_queue_type = quorum
vhost_max = 10
default_limits.vhosts.1.pattern = ^qa
default_limits.vhosts.1.max_queues = 100
default_limits.vhosts.2.max_connections = 5
default_policies.operator.qa-short.vhost_pattern = ^qa
default_policies.operator.qa-short.expires = 1h30m
default_policies.operator.qa-short.max_length_bytes = 1MB
default_policies.operator.qa-short.classic_queues.queue_version = 2
default_users.qa_user.vhost_pattern = qa.*
default_users.qa_user.tags = policymaker, management
default_users.qa_user.password = fd237824441a
default_users.qa_user.read = .*
default_users.qa_user.configure = ^$
`)
	if err != nil {
		t.Fatal(err)
	}
	want := settings.NewVHosts{
		QueueType: "quorum", Most: 10,
		Limits:   []settings.DefaultLimits{{Name: "1", VHostPattern: "^qa", Limits: map[string]int64{"max-queues": 100}}, {Name: "2", VHostPattern: ".*", Limits: map[string]int64{"max-connections": 5}}},
		Policies: []settings.DefaultPolicy{{Name: "qa-short", VHostPattern: "^qa", QueuePattern: ".*", Definition: map[string]int64{"expires": 5400000, "max-length-bytes": 1 << 20}}},
		Users: []settings.DefaultUser{{Name: "qa_user", VHostPattern: "qa.*", Password: "fd237824441a", Tags: []string{"policymaker", "management"},
			Permissions: settings.Permissions{Configure: "^$", Write: ".*", Read: ".*"}}},
	}
	if !reflect.DeepEqual(c.NewVHosts, want) {
		t.Errorf("got  %+v\nwant %+v", c.NewVHosts, want)
	}
	if !slices.Equal(c.DefaultUserTags, []string{"monitoring", "management"}) || c.DefaultPermissions != (settings.Permissions{Configure: "^a", Write: ".*", Read: "^b"}) {
		t.Errorf("the default user has tags %q and %+v", c.DefaultUserTags, c.DefaultPermissions)
	}
	if !slices.Equal(c.Unused, []string{"default_policies.operator.qa-short.classic_queues.queue_version"}) {
		t.Errorf("unused keys = %q", c.Unused)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}

func TestInvalidDefaultValues(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"default_user_tags.administrator = maybe", `"maybe" must be true or false`},
		{"default_limits.vhosts.1.max_queues = -1", "must be a positive integer"},
		{"default_policies.operator.p.expires = soon", `"soon" must be an integer of milliseconds, or a duration`},
		{"default_policies.operator.p.max_length_bytes = 1XB", "must be a size"},
		{"default_users.bob.pasword = x", `unknown key "default_users.bob.pasword"`},
		{"default_users.bob = x", "unknown key"},
		{"vhost_max = lots", `"lots" must be a positive integer`},
	} {
		c := settings.Default()
		if err := readText(&c, "f", tt.text); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got error %v, want %q in it", tt.text, err, tt.want)
		}
	}
}
