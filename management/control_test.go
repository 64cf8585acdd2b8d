package management

import (
	"encoding/json"
	"log/slog"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
	"warren/management/managementtest"
	"warren/mq"
)

// postCommand sends a command with an Authorization header, and returns the status and the body.
func postCommand(t *testing.T, n *managementtest.Node, authorization string, req any) (int, string) {
	t.Helper()
	b, err := json.Marshal(req)
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequestWithContext(t.Context(), "POST", api.ControlPath, strings.NewReader(string(b)))
	r.RemoteAddr = localAddr
	r.Header.Set("Authorization", authorization)
	w := httptest.NewRecorder()
	NewServer(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).handler.ServeHTTP(w, r)
	return w.Code, strings.TrimSpace(w.Body.String())
}

// mustRunCommand executes a command that must succeed. See managementtest.Request for the arguments.
func mustRunCommand(t *testing.T, n *managementtest.Node, verb string, args ...string) api.Reply {
	t.Helper()
	code, body := postCommand(t, n, "Bearer s", managementtest.Request(verb, args...))
	var r api.Reply
	if err := json.Unmarshal([]byte(body), &r); err != nil || code != 200 {
		t.Fatalf("%s %q: response = %d %s, want 200 with a reply", verb, args, code, body)
	}
	return r
}

// The roles must match docs/reference/permissions.md for every command.
func TestCommandAuthorization(t *testing.T) {
	n := &managementtest.Node{Secret: "s", Tags: map[string][]string{
		"watch": {"management", "monitoring", "policymaker"}, "ann": {"administrator:/"}, "bob": {"management"},
	}}
	n.Bootstrap()
	for _, user := range []string{"ann", "bob"} {
		n.Apply(meta.UserPut{Name: user})
		n.Apply(meta.PermissionSet{User: user, VHost: "/"})
	}
	n.Apply(meta.VHostPut{Name: "other"})
	docs, err := os.ReadFile("../docs/reference/permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range command.All() {
		forVHost := c.AllowedTo == command.VHostAdministrators || c.AllowedTo == command.VHostUsers
		for user, allowed := range map[string]bool{"watch": c.AllowedTo == command.Monitors, "ann": forVHost, "bob": c.AllowedTo == command.VHostUsers} {
			r := httptest.NewRequestWithContext(t.Context(), "GET", "/", nil)
			r.SetBasicAuth(user, user)
			isRefused := func(args ...string) bool {
				code, _ := postCommand(t, n, r.Header.Get("Authorization"), managementtest.Request(c.Name, args...))
				return code == 401
			}
			if isRefused() == allowed {
				t.Errorf("%s by %s: allowed = %v", c.Name, user, !allowed)
			}
			if allowed && forVHost && (!isRefused("-p other") || !isRefused("--global=true")) {
				t.Errorf("%s by %s: allowed in other vhosts", c.Name, user)
			}
		}
		if listed := strings.Contains(string(docs), "`"+c.Name+"`"); listed != (c.AllowedTo != command.AdministratorsOnly) {
			t.Errorf("%s listed in docs/reference/permissions.md = %v", c.Name, listed)
		}
	}
}

func TestCommandsFilterByPermission(t *testing.T) {
	n := &managementtest.Node{Secret: "s", Tags: map[string][]string{"bob": {"restricted-management"}, "ann": {"administrator:/"}}}
	for _, name := range []string{"bob.q", "hidden.q"} {
		n.DeclareIn(name, 1)
	}
	n.Apply(meta.UserPut{Name: "ann"})
	n.Apply(meta.UserPut{Name: "bob"})
	n.Apply(meta.PermissionSet{User: "bob", VHost: "/", Read: "bob"})
	n.Apply(meta.PermissionSet{User: "ann", VHost: "/"})
	runAs := func(user, verb string, args ...string) (int, string) {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/", nil)
		r.SetBasicAuth(user, user)
		return postCommand(t, n, r.Header.Get("Authorization"), managementtest.Request(verb, args...))
	}
	for _, verb := range []string{"list_queues", "list_exchanges", "list_bindings"} {
		if code, body := runAs("bob", verb); code != 200 || strings.Contains(body, "hidden.q") || strings.Contains(body, "amq.direct") {
			t.Errorf("%s by bob = %d %s, want 200 without the objects he cannot access", verb, code, body)
		}
	}
	if _, body := runAs("bob", "list_queues"); !strings.Contains(body, "bob.q") {
		t.Errorf("list_queues by bob = %s, want bob.q listed", body)
	}
	if code, body := runAs("ann", "set_permissions", "bob", "^bob", "", ""); code != 200 {
		t.Errorf("set_permissions of bob by ann = %d %s, want 200", code, body)
	}
	if code, body := runAs("bob", "list_queues", strings.Repeat("x", smallRequestBytesMax)); code != 400 || !strings.Contains(body, "too large") {
		t.Errorf("oversized command by bob = %d %s, want 400 for a request that is too large", code, body)
	}
	for verb, args := range map[string][]string{
		"set_permissions": {"guest", "", "", ""}, "clear_permissions": {"guest"},
		"set_topic_permissions": {"guest", "amq.topic", "", ""}, "clear_topic_permissions": {"guest"},
	} {
		if code, body := runAs("ann", verb, args...); code != 400 || !strings.Contains(body, "is an administrator") {
			t.Errorf("%s of an administrator by ann = %d %s, want a refusal with status 400", verb, code, body)
		}
	}
}

func TestControlRequiresSecretOrAdministrator(t *testing.T) {
	n := &managementtest.Node{Secret: "s", Tags: map[string][]string{"root": {"administrator"}, "watch": {"monitoring"}, "app": nil}}
	basicAuth := func(user string) string {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/", nil)
		r.SetBasicAuth(user, user)
		return r.Header.Get("Authorization")
	}
	for _, c := range []struct {
		authorization string
		want          int
	}{
		{"", 401}, {"Bearer ", 401}, {"Bearer x", 401}, {"Bearer s", 200}, {"s", 401},
		{basicAuth("root"), 200}, {basicAuth("watch"), 401}, {basicAuth("app"), 401}, {basicAuth("nobody"), 401},
	} {
		if code, body := postCommand(t, n, c.authorization, managementtest.Request("list_users")); code != c.want {
			t.Errorf("%q: %d %s, want %d", c.authorization, code, body, c.want)
		}
	}
	n.Secret = ""
	if code, _ := postCommand(t, n, "Bearer ", managementtest.Request("list_users")); code != 401 {
		t.Errorf("empty secret: status = %d, want 401", code)
	}
}

func TestCommandErrorsMatchRabbitMQ(t *testing.T) {
	n := &managementtest.Node{Secret: "s"}
	n.Bootstrap()
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	for _, c := range []struct {
		verb string
		args []string
		exit int
		want string
	}{
		{"add_user", []string{"guest", "x"}, api.ExitSoftware, `User "guest" already exists`},
		{"change_password", []string{"eve", "x"}, api.ExitNoUser, `User "eve" does not exist`},
		{"set_user_tags", []string{"eve", "x"}, api.ExitNoUser, `User "eve" does not exist`},
		{"authenticate_user", []string{"guest", "x"}, api.ExitData, "Error: failed to authenticate user \"guest\"\nuser 'guest' - invalid credentials"},
		{"delete_vhost", []string{"v"}, api.ExitData, "Virtual host 'v' does not exist"},
		{"add_vhost", []string{"v", "--default-queue-type=lazy"}, api.ExitUsage, "Unsupported queue type: lazy"},
		{"trace_on", []string{"-p v"}, api.ExitData, "Virtual host 'v' does not exist"},
		{"set_permissions", []string{"-p v", "guest", "", "", ""}, api.ExitData, "Virtual host 'v' does not exist"},
		{"set_permissions", []string{"eve", "", "", ""}, api.ExitNoUser, `User "eve" does not exist`},
		{"list_permissions", []string{"-p v"}, api.ExitData, "Virtual host 'v' does not exist"},
		{"set_policy", []string{"-p v", "p", "q", "{}"}, api.ExitData, "Virtual host 'v' does not exist"},
		{"set_policy", []string{"p", "q", "nojson"}, api.ExitUnavailable, "Could not parse JSON document: not a JSON object: nojson"},
		{"set_policy", []string{"p", "q", "{}{}"}, api.ExitUnavailable, "Could not parse JSON document: more than one JSON object: {}{}"},
		{"set_policy", []string{"p", "q", `{"a":`}, api.ExitUnavailable, "Could not parse JSON document: unexpected EOF"},
		{"set_policy", []string{"p", "q", "{}", "--priority=x"}, api.ExitUsage, "--priority must be an integer, not 'x'"},
		{"clear_policy", []string{"p"}, api.ExitUnavailable, "Parameter does not exist: policy 'p' in vhost '/'"},
		{"delete_queue", []string{"z"}, api.ExitUsage, "No such queue was found: 'z' in vhost '/'"},
		{"delete_queue", []string{"q", "--if-unused=true"}, api.ExitUnavailable, "queue 'q' in vhost '/' in use"},
		{"purge_queue", []string{"z"}, api.ExitData, "Object (queue, stream, exchange, etc) was not found: queue 'z' in vhost '/'"},
		{"close_connection", []string{"z", "x"}, api.ExitUnavailable, `there is no connection "z". Use 'list_connections name' to see the names`},
		{"close_all_connections", []string{"x", "--limit=-1"}, api.ExitUsage, "--limit must be a non-negative integer"},
		{"no_such_command", nil, api.ExitUsage, "Command 'no_such_command' not found."},
		{"add_user", []string{"bob"}, api.ExitUsage, "add_user does not take 1 arguments"},
	} {
		code, body := postCommand(t, n, "Bearer s", managementtest.Request(c.verb, c.args...))
		var e api.Error
		if err := json.Unmarshal([]byte(body), &e); err != nil || code < 400 || code > 404 || e.Exit != c.exit || e.Reason != c.want {
			t.Errorf("%s %q: %d %s, want %d %s", c.verb, c.args, code, body, c.exit, c.want)
		}
	}
	if code, _ := postCommand(t, n, "Bearer s", "text"); code != 400 {
		t.Errorf("malformed command: status = %d, want 400", code)
	}
	n.Err = mq.Errorf(mq.InternalError, "no answer from the leader")
	if code, body := postCommand(t, n, "Bearer s", managementtest.Request("purge_queue", "q")); code != 503 || !strings.Contains(body, `"exit":69`) {
		t.Errorf("purge_queue without a leader = %d %s, want 503 with exit code 69", code, body)
	}
}

func TestStopBeforeClusterInitialized(t *testing.T) {
	n := &managementtest.Node{Secret: "s", State: meta.New(), Counts: api.Stats{Node: "node1"}}
	if code, body := postCommand(t, n, "Bearer s", managementtest.Request("environment")); code != 503 {
		t.Fatalf("command before initialization: %d %s, want 503", code, body)
	}
	for _, verb := range []string{"stop", "shutdown"} {
		n.Calls = nil
		r := mustRunCommand(t, n, verb)
		if !slices.Equal(n.Calls, []string{"stop"}) || r.Rows[0]["node"] != "node1" || r.Rows[0]["pid"] != float64(os.Getpid()) {
			t.Errorf("%s: calls = %q, reply = %v", verb, n.Calls, r)
		}
	}
	if r := mustRunCommand(t, n, "check_if_node_is_quorum_critical"); r.Rows[0]["groups"] != nil {
		t.Errorf("critical groups = %v, want none", r.Rows[0]["groups"])
	}
	n.Calls = nil
	if code, _ := postCommand(t, n, "Bearer x", managementtest.Request("stop")); code != 401 || len(n.Calls) > 0 {
		t.Errorf("wrong secret: status = %d, calls = %q", code, n.Calls)
	}
}
