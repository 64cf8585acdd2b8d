package migrate

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"warren/management/api"
)

// runMigrate runs the command against a fake node with a fixed response. It returns the request body and the
// command's output.
func runMigrate(t *testing.T, response any, args ...string) (body map[string]any, out string, err error) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewDecoder(r.Body).Decode(&body)
		_ = json.NewEncoder(w).Encode(response)
	}))
	defer node.Close()
	var text strings.Builder
	c := Command(func(c *cobra.Command) *cobra.Command { return c })
	c.SetArgs(append([]string{"--node", node.URL, "--user", "guest", "--data-dir", t.TempDir()}, args...))
	c.SetIn(strings.NewReader("typed\n"))
	c.SetOut(&text)
	c.SetErr(&text)
	err = c.ExecuteContext(t.Context())
	return body, text.String(), err
}

func TestPasswordFromEnvOrStdin(t *testing.T) {
	for variable, want := range map[string]string{"": "typed", "set": "set"} {
		t.Setenv(passwordVariable, variable)
		body, _, err := runMigrate(t, api.MigrationResult{}, "start", "http://admin@rabbit1:15672")
		if err != nil || body["user"] != "admin" || body["password"] != want || body["urls"].([]any)[0] != "http://rabbit1:15672" {
			t.Errorf("sent %v, %v; want the password %q", body, err, want)
		}
	}
}

func TestMalformedURLErrorOmitsPassword(t *testing.T) {
	if _, out, err := runMigrate(t, nil, "plan", "http://admin:se/cret@rabbit1"); err == nil || strings.Contains(out, "cret") {
		t.Errorf("got %v:\n%s", err, out)
	}
}

func TestPlanFailsOnBlockingObstacle(t *testing.T) {
	plan := api.MigrationPlan{Obstacles: []api.MigrationObstacle{{Blocking: true, Text: "too little disk"}}}
	if _, out, err := runMigrate(t, plan, "plan", "http://admin@rabbit1"); err == nil || !strings.Contains(out, "Blocking obstacles:\n  too little disk") {
		t.Errorf("got %v:\n%s", err, out)
	}
}

func TestStatusShowsProgressAndEscapesNames(t *testing.T) {
	status := api.MigrationStatus{Backlog: 300, Moved: 100, SecondsLeft: 90, InDoubt: 7, Queues: []api.MigrationQueue{{Name: "a\x1b[2J\nb"}}}
	_, out, err := runMigrate(t, status, "status")
	for _, want := range []string{"100 moved, 300 left (25% done)", "Time left: 1m30s", "Possible duplicates: 7", `[2J\nb`} {
		if err != nil || !strings.Contains(out, want) || strings.Contains(out, "\x1b") {
			t.Errorf("got %v, want %q in:\n%s", err, want, out)
		}
	}
}
