package resource

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/managementtest"
	"warren/mq"
)

// newTenantNode returns a cluster with the vhosts "/" and "other". The user ann administers "other", and the
// user bob may use only names that start with "bob".
func newTenantNode(t *testing.T) *managementtest.Node {
	t.Helper()
	n := newTestNode()
	for _, op := range []meta.Op{
		meta.VHostPut{Name: "other"},
		meta.UserPut{Name: "ann", Tags: []string{"administrator:other"}}, meta.UserPut{Name: "bob", Tags: []string{"restricted-management"}},
		meta.PermissionSet{User: "ann", VHost: "other"}, meta.PermissionSet{User: "ann", VHost: "/"},
		meta.PermissionSet{User: "bob", VHost: "other", Read: "bob"}, meta.PermissionSet{User: "bob", VHost: "/", Read: "bob"},
		meta.PermissionSet{User: "guest", VHost: "other", Configure: ".*", Write: ".*", Read: ".*"},
	} {
		if _, err := n.Administer(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

func TestVHostAdministratorScope(t *testing.T) {
	n := newTenantNode(t)
	h := handlerFor(n, "ann", "administrator:other")
	fullPermissions := `{"configure":".*","write":".*","read":".*"}`
	for _, tt := range []struct {
		method, path, body string
		want               int
	}{
		{"PUT", "/api/permissions/other/bob", fullPermissions, 204},
		{"PUT", "/api/topic-permissions/other/bob", `{"exchange":"amq.topic","write":"a","read":"b"}`, 201},
		{"PUT", "/api/policies/other/p", `{"pattern":"^q","definition":{"max-length":5}}`, 201},
		{"PUT", "/api/vhost-limits/other/max-queues", `{"value":50}`, 204},
		{"GET", "/api/vhosts/other/permissions", "", 200},
		{"GET", "/api/parameters/vhost-limits/other/limits", "", 200},

		{"PUT", "/api/permissions/%2F/bob", fullPermissions, 401},
		{"PUT", "/api/permissions/%2F/ann", fullPermissions, 401},
		{"PUT", "/api/policies/%2F/p", `{"pattern":"^q","definition":{"max-length":5}}`, 401},
		{"PUT", "/api/vhost-limits/%2F/max-queues", `{"value":50}`, 401},
		{"POST", "/api/warren/policies/preview", `{"vhost":"/","name":"p","pattern":"","definition":{"max-length":5}}`, 401},
		{"POST", "/api/warren/policies/preview", `{"vhost":"other","name":"p","pattern":"","definition":{"max-length":5}}`, 200},

		{"DELETE", "/api/permissions/other/guest", "", 401}, // guest is an administrator
		{"DELETE", "/api/topic-permissions/other/guest/amq.topic", "", 401},
		{"PUT", "/api/operator-policies/other/p", `{"pattern":"^q","definition":{"max-length":5}}`, 401},
		{"PUT", "/api/users/ann", `{"password":"x","tags":"administrator"}`, 401},
		{"GET", "/api/users", "", 401},
		{"GET", "/api/definitions", "", 401},
		{"DELETE", "/api/vhosts/other", "", 401},
		{"PUT", "/api/global-parameters/x", `{"value":1}`, 401},
	} {
		doRequest(t, h, tt.method, tt.path, tt.body, tt.want)
	}
	if got := doRequest(t, h, "GET", "/api/warren/administrators", "", 200).([]any); len(got) != 1 || got[0] != "guest" {
		t.Errorf("administrators = %v, want guest", got)
	}
	for path, want := range map[string]int{"/api/permissions": 3, "/api/topic-permissions": 1, "/api/parameters": 1, "/api/policies": 1, "/api/vhosts": 2} {
		if items := doRequest(t, h, "GET", path, "", 200).([]any); len(items) != want {
			t.Errorf("GET %s has %v, want %d", path, items, want)
		}
	}
	if _, err := n.Administer(t.Context(), meta.PermissionClear{User: "ann", VHost: "other"}); err != nil {
		t.Fatal(err)
	}
	doRequest(t, h, "GET", "/api/vhosts/other/permissions", "", 401) // the same applies to a later vhost of that name
}

// connectionNode has a fixed list of connections, and records those that are closed.
type connectionNode struct {
	*managementtest.Node
	connections []api.Connection
	closedNames []string
}

func (n *connectionNode) Connections(_ context.Context, name string) []api.Connection {
	return slices.DeleteFunc(slices.Clone(n.connections), func(c api.Connection) bool { return name != "" && c.Name != name })
}

func (n *connectionNode) CloseConnection(_ context.Context, c api.Connection, _ string) bool {
	n.closedNames = append(n.closedNames, c.Name)
	return true
}

func TestVHostAdministratorClosesConnections(t *testing.T) {
	n := &connectionNode{Node: newTenantNode(t), connections: []api.Connection{
		{Name: "1", User: "bob", VHost: "other"}, {Name: "2", User: "bob", VHost: "/"}, {Name: "3", User: "guest", VHost: "other"},
	}}
	h := handlerFor(n, "ann", "administrator:other")
	if visible := doRequest(t, h, "GET", "/api/connections", "", 200).([]any); len(visible) != 2 {
		t.Errorf("ann sees %v, want 2 connections", visible)
	}
	doRequest(t, h, "DELETE", "/api/connections/1", "", 204)
	doRequest(t, h, "DELETE", "/api/connections/2", "", 401)
	doRequest(t, h, "DELETE", "/api/connections/3", "", 401) // an administrator's connection
	doRequest(t, h, "DELETE", "/api/connections/username/bob", "", 204)
	if !slices.Equal(n.closedNames, []string{"1", "1"}) {
		t.Errorf("ann closed %v, want only connection 1", n.closedNames)
	}
}

// No GET route may reveal a queue or an exchange outside a restricted user's permissions.
func TestRestrictedUserSeesNoHiddenObjects(t *testing.T) {
	n := newTenantNode(t)
	for _, name := range []string{"bob.q", "hidden.q"} {
		n.DeclareIn(name, 1)
	}
	n.ActiveMoves = []api.Move{{ID: "7-1", VHost: "/", Queue: "hidden.q", State: "running"}}
	restricted, unrestricted := handlerFor(n, "bob", "restricted-management"), handlerFor(n, "bob", "restricted-management", "management")
	values := strings.NewReplacer("{vhost}", "%2F", "{queue}", "hidden.q", "{exchange}", "amq.direct", "{source}", "amq.default",
		"{destination}", "amq.fanout", "{key}", "hidden.q", "{position}", "1", "{id}", "7-1", "{user}", "bob", "{pattern}", ".*")
	revealingRoutes := 0
	for _, rt := range routes() {
		method, path, _ := strings.Cut(rt.pattern, " ")
		if method != http.MethodGet {
			continue
		}
		revealsHiddenObject := func(h http.Handler) bool {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, values.Replace(path)+"?vhost=%2F&exchange=&routing_key=hidden.q", nil))
			return strings.Contains(w.Body.String(), "hidden.q") || strings.Contains(w.Body.String(), `"amq.direct"`)
		}
		if revealsHiddenObject(restricted) {
			t.Errorf("%s reveals an object that bob may not use", rt.pattern)
		}
		if revealsHiddenObject(unrestricted) {
			revealingRoutes++
		}
	}
	if revealingRoutes < 10 {
		t.Errorf("only %d routes show the objects to an unrestricted user, want at least 10", revealingRoutes)
	}
	if queues := doRequest(t, restricted, "GET", "/api/queues", "", 200).([]any); len(queues) != 1 || queues[0].(object)["name"] != "bob.q" {
		t.Errorf("bob sees %v, want only bob.q", queues)
	}
	if queues := doRequest(t, unrestricted, "GET", "/api/queues", "", 200).([]any); len(queues) != 2 {
		t.Errorf("with the management tag too, bob sees %v, want 2 queues", queues)
	}
	if o := doRequest(t, restricted, "GET", "/api/overview", "", 200).(object); o["object_totals"].(object)["queues"] != 1.0 {
		t.Errorf("object_totals = %v, want 1 queue", o["object_totals"])
	}
	doRequest(t, restricted, "DELETE", "/api/queues/%2F/hidden.q", "", 404)
}

// totalsNode has fixed message counts for the cluster, each vhost and each queue.
type totalsNode struct{ *managementtest.Node }

func (n totalsNode) Trends(_ context.Context, refs []api.ObjectRef, _ api.Ranges) []api.Trends {
	trends := make([]api.Trends, len(refs))
	for i, t := range refs {
		count := map[api.ObjectKind]int64{api.ObjectCluster: 1000, api.ObjectVHost: 100, api.ObjectQueue: 10}[t.Kind]
		trends[i] = api.Trends{"messages_ready": {Now: count}, "publish": {Now: count}, "queue_created": {Now: 3}}
	}
	return trends
}

func TestOverviewTotalsFilteredByAccess(t *testing.T) {
	n := totalsNode{newTenantNode(t)}
	for _, name := range []string{"bob.q", "hidden.q"} {
		n.DeclareIn(name, 1)
	}
	for _, tt := range []struct {
		user, tag string
		want      float64
	}{
		{"guest", "administrator", 1000}, {"eve", "monitoring", 1000}, {"ann", "management", 200}, {"eve", "management", 0}, {"bob", "restricted-management", 10},
	} {
		o := doRequest(t, handlerFor(n, tt.user, tt.tag), "GET", "/api/overview", "", 200).(object)
		if got := o["queue_totals"].(object)["messages"]; got != tt.want {
			t.Errorf("%s with %s sees %v messages, want %v", tt.user, tt.tag, got, tt.want)
		}
		if got := o["message_stats"].(object)["publish"]; tt.want > 0 && got != tt.want {
			t.Errorf("%s with %s sees %v publishes, want %v", tt.user, tt.tag, got, tt.want)
		}
		if got := o["churn_rates"].(object)["queue_created"]; (got == 3.0) == (tt.tag == "restricted-management") {
			t.Errorf("%s with %s sees %v queues created, want 3 unless queues are hidden", tt.user, tt.tag, got)
		}
	}
}

func TestExternalVHostAdministratorNeedsBackendAccess(t *testing.T) {
	h := handlerForUser(newTenantNode(t), mq.User{Name: "eve", Tags: []string{"administrator:other"}, Rights: denyAll{}})
	doRequest(t, h, "GET", "/api/vhosts/other/permissions", "", 401)
}

func TestExternalUserCannotQuerySameNameInternalUser(t *testing.T) {
	h := handlerForUser(newTenantNode(t), mq.User{Name: "bob", Tags: []string{"management"}, Rights: anyVHostRights{}})
	doRequest(t, h, "GET", "/api/warren/access?vhost=other&name=q", "", 404)
}

// anyVHostRights is an external backend that admits a user to every vhost.
type anyVHostRights struct{ denyAll }

func (anyVHostRights) Enter(string) error { return nil }
