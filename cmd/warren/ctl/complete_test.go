package ctl

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/client/clienttest"
)

// completions requests completions as a shell does. The last word is the partial one. The result ends with
// cobra's directive.
func completions(t *testing.T, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	root := &cobra.Command{Use: "warren"}
	root.AddCommand(Command("ctl"), Restore())
	root.SetOut(&out)
	root.SetErr(&bytes.Buffer{})
	root.SetArgs(append([]string{cobra.ShellCompNoDescRequestCmd}, args...))
	if err := root.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

// startMockNode starts a server with the given handler, and writes its control file to dir.
func startMockNode(t *testing.T, serve http.HandlerFunc) (dir, url string) {
	t.Helper()
	srv := httptest.NewServer(clienttest.WithIdentity(serve))
	t.Cleanup(srv.Close)
	dir = t.TempDir()
	b, err := json.Marshal(api.ControlFile{Node: "node1", URL: srv.URL, Secret: "s", Level: meta.LevelNewest})
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, api.ControlFileName), b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, srv.URL
}

func TestCompletion(t *testing.T) {
	dir, _ := startMockNode(t, func(w http.ResponseWriter, r *http.Request) {
		var req api.Request
		_ = json.NewDecoder(r.Body).Decode(&req)
		name := req.Verb + "@" + req.VHost
		_ = json.NewEncoder(w).Encode(api.Reply{Rows: []api.Row{{"name": name, "user": name}, {"name": "two words"}, {"name": "$HOME"}}})
	})
	t.Setenv("WARREN_DATA_DIR", dir)
	for line, want := range map[string]string{
		"ctl list_q":                            "list_queues :4",
		"ctl stand":                             "standby :4",
		"ctl standby p":                         "promote :4",
		"ctl standby follow --al":               "--allow-http :4",
		"ctl -q help purge":                     "purge_queue :4",
		"ctl delete_queue --if":                 "--if-empty --if-unused :4",
		"ctl list_users --if":                   ":4",
		"ctl --formatter ''":                    "table pretty_table json csv :4",
		"ctl list_messages --order=n":           "newest :4",
		"ctl list_exchanges name durable t":     "type :4",
		"ctl list_exchanges type t":             ":4",
		"ctl purge_queue -p shop ''":            "list_queues@shop :4",
		"ctl purge_queue orders ''":             ":4",
		"ctl list_queues -p ''":                 "list_vhosts@/ :4",
		"ctl set_topic_permissions ''":          "list_users@/ :4",
		"ctl set_topic_permissions app ''":      "list_exchanges@/ :4",
		"ctl move_messages --to-queue ''":       "list_queues@/ :4",
		"ctl change_queue q --set x-mess":       "x-message-ttl= :6",
		"ctl change_queue q --set x-overflow=r": "x-overflow=reject-publish x-overflow=reject-publish-dlx :4",
		"ctl change_queue q --unset=x-exp":      "x-expires :4",
		"ctl change_queue --set x-expires=1 ''": "list_queues@/ :4",
		"ctl backup ''":                         ":0",
		"ctl --data-dir ''":                     ":16",
		"ctl no_such_command --no-such x ''":    ":4",
		"restore --dry":                         "--dry-run :4",
		"restore all.backup orders ''":          "list_queues@/ :4",
	} {
		if got := completions(t, splitWords(line)...); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestCompletionQueriesOnlyLocalNodes(t *testing.T) {
	_, url := startMockNode(t, func(http.ResponseWriter, *http.Request) { t.Error("the node got a request") })
	if got := completions(t, "ctl", "--data-dir", t.TempDir(), "--node", url, "--user", "u", "--password", "p", "purge_queue", ""); got != ":4" {
		t.Errorf("got %q", got)
	}
}

func TestCompletionTimeout(t *testing.T) {
	done := make(chan struct{})
	defer close(done)
	dir, _ := startMockNode(t, func(http.ResponseWriter, *http.Request) { <-done })
	if got := completions(t, "ctl", "--data-dir", dir, "purge_queue", ""); got != ":4" {
		t.Errorf("got %q", got)
	}
}
