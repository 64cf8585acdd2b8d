package management

import (
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/managementtest"
	"warren/management/resource"
	"warren/mq"
)

var errNoMajority = mq.Errorf(mq.InternalError, "is a majority up?")

func TestLocalCommandsWithoutMajority(t *testing.T) {
	n := &managementtest.Node{Secret: "s"}
	if mustRunCommand(t, n, "list_users").Stale {
		t.Error("Stale = true with current metadata")
	}
	n.NoMajority = errNoMajority
	for _, verb := range []string{"list_users", "cluster_status", "export_definitions"} {
		if !mustRunCommand(t, n, verb).Stale {
			t.Errorf("%s: Stale = false, want true", verb)
		}
	}
	mustRunCommand(t, n, "set_disk_free_limit", "1GB")
	mustRunCommand(t, n, "set_log_level", "debug")
	for _, words := range [][]string{{"delete_user", "guest"}, {"purge_queue", "q"}, {"forget_cluster_node", "node2"}} {
		if code, body := postCommand(t, n, "Bearer s", managementtest.Request(words[0], words[1:]...)); code != 503 || !strings.Contains(body, "majority") {
			t.Errorf("%s: %d %s, want 503 and the reason", words[0], code, body)
		}
	}
	if n.View().User("guest") == nil {
		t.Error("the user was deleted")
	}
}

// externalRights marks a user of an external backend.
type externalRights struct{ mq.Rights }

func TestExternalUserReadOnlyWithoutMajority(t *testing.T) {
	n := &managementtest.Node{
		NoMajority: errNoMajority,
		Tokens:     map[string]mq.User{"token": {Name: "ann", Tags: []string{"administrator"}, Rights: externalRights{}}},
	}
	request := func(method string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), method, "/api/users/guest", nil)
		r.Header.Set("Authorization", "Bearer token")
		w := httptest.NewRecorder()
		NewServer(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).handler.ServeHTTP(w, r)
		return w
	}
	if w := request("GET"); w.Code != 200 || w.Header().Get(staleHeader) != "true" {
		t.Errorf("GET: %d %v, want 200 that is marked as stale", w.Code, w.Header())
	}
	if w := request("DELETE"); w.Code != 503 || n.View().User("guest") == nil {
		t.Errorf("DELETE: %d %s, want 503", w.Code, w.Body)
	}
}

func TestAnonymousFindingsWithoutMajority(t *testing.T) {
	n := &managementtest.Node{NoMajority: errNoMajority, Cluster: api.Status{
		Members: []api.Member{{ID: "a1", Name: "node1", Silent: 36_000}, {ID: "b1", Name: "node2", Alive: true}},
		Groups:  []api.Group{{Replicas: []string{"a1", "b1"}}},
	}}
	request := func() (int, string) {
		w := httptest.NewRecorder()
		NewServer(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", resource.FindingsPath, nil))
		return w.Code, w.Body.String()
	}
	code, body := request()
	if code != 503 || !strings.Contains(body, `"level":"critical"`) || !strings.Contains(body, "Member #1 has been unreachable for 36 s") {
		t.Errorf("without a majority: %d %s, want 503 with the diagnosis", code, body)
	}
	for _, name := range []string{"node1", "node2", "a1", "b1"} {
		if strings.Contains(body, name) {
			t.Errorf("the response has %s: %s", name, body)
		}
	}
	n.NoMajority = nil
	if code, body := request(); code != 401 {
		t.Errorf("with current metadata: %d %s, want 401", code, body)
	}
}
