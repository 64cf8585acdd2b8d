package definitions_test

import (
	"testing"

	"warren/fsm/meta"
	"warren/management/managementtest"
)

const dryRun = "--dry-run=true"

func TestDryRunOfOwnExportIsEmpty(t *testing.T) {
	n := &managementtest.Node{}
	mustImport(t, n, rabbitMQExport)
	n.Apply(meta.UserPut{Name: "guest", PasswordHash: meta.HashPassword([4]byte{1, 2, 3, 4}, "guest")}) // leaves the algorithm unset, which selects the default
	n.Do(t, "set_global_parameter", "g", `{"b": 1.0, "a": ["<", 12345678901234567890]}`)
	n.DeclareIn("q", 1)
	n.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.topic", Destination: "q", Key: "orders.#"}})
	n.Bind("amq.headers", "q", "", "price", int64(5))
	if got := mustImport(t, n, exportJSON(t, n), dryRun); got != "Nothing was changed." {
		t.Errorf("dry run of the node's own export reports changes:\n%s", got)
	}
}

func TestDryRunDistinguishesCreateFromUpdate(t *testing.T) {
	n := &managementtest.Node{}
	n.DeclareIn("q", 1)
	n.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.topic", Destination: "q", Key: "old"}})
	mustImport(t, n, `{"policies":[{"name":"old","pattern":"","definition":{"max-length":1}}],"global_parameters":[{"name":"old","value":1}]}`)
	got := mustImport(t, n, `{"users":[{"name":"guest","password":"other"},{"name":"bob"}],
		"vhosts":[{"name":"/","description":"d"},{"name":"v"}],
		"permissions":[{"user":"guest","vhost":"/","configure":"","write":"","read":""},{"user":"bob","vhost":"/","configure":"","write":"","read":""}],
		"global_parameters":[{"name":"old","value":2},{"name":"new","value":2}],
		"policies":[{"name":"old","pattern":"","definition":{"max-length":2}},{"name":"new","pattern":"","definition":{"max-length":2}}],
		"bindings":[{"source":"amq.topic","destination":"q","routing_key":"old"},{"source":"amq.topic","destination":"q","routing_key":"new"}]}`, dryRun)
	want := `Update: user 'guest'
Create: user 'bob'
Update: vhost '/'
Create: vhost 'v'
Update: permissions of user 'guest' in vhost '/'
Create: permissions of user 'bob' in vhost '/'
Update: global parameter 'old'
Create: global parameter 'new'
Update: policy 'old' in vhost '/'
Create: policy 'new' in vhost '/'
Create: binding from 'amq.topic' to 'q' in vhost '/' with routing key 'new'
Nothing was changed.`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestIgnoredPolicyKeyKeepsPolicy(t *testing.T) {
	got := mustImport(t, &managementtest.Node{}, `{"policies":[{"name":"len","pattern":"","definition":{"ha-mode":"all","max-length":5}}]}`, dryRun)
	want := `Skipped: key 'ha-mode' of policy 'len' in vhost '/': Warren ignores this key; the rest of the policy applies (line 1)
Create: policy 'len' in vhost '/'
Nothing was changed.`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
