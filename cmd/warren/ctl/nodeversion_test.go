package ctl

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
)

// versionedNode is a fake node with feature levels, which records the commands that it receives.
type versionedNode struct {
	clusterLevel, ownLevel, fileLevel int

	mu    sync.Mutex
	verbs []string
}

func (n *versionedNode) serve(w http.ResponseWriter, r *http.Request) {
	var req api.Request
	_ = json.NewDecoder(r.Body).Decode(&req) // a health check has no body
	if req.Verb != "" {
		n.mu.Lock()
		n.verbs = append(n.verbs, req.Verb)
		n.mu.Unlock()
	}

	var reply api.Reply
	if req.Verb == "status" {
		members := []api.Member{{ID: "1", Name: "a", Alive: true, Level: n.ownLevel}}
		reply.Rows = []api.Row{{"node": "a", "node_id": "1", "feature_level": n.clusterLevel, "members": members}}
	}
	_ = json.NewEncoder(w).Encode(reply)
}

// run runs a command line against the node, and returns the commands that have arrived.
func (n *versionedNode) run(t *testing.T, line string) (verbs []string, exit int, errText string) {
	dir, url := startMockNode(t, n.serve)
	file, _ := json.Marshal(api.ControlFile{Node: "a", URL: url, Secret: "s", Level: n.fileLevel})
	if err := os.WriteFile(filepath.Join(dir, api.ControlFileName), file, 0o600); err != nil {
		t.Fatal(err)
	}

	_, exit, errText = runCtl(t, "{}", append(splitWords(line), "--data-dir", dir)...)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.verbs, exit, errText
}

func TestChangeIsNotSentToAnOldNode(t *testing.T) {
	for _, line := range []string{"add_vhost v", "delete_queue q", "import_definitions --update", "standby promote --test"} {
		n := &versionedNode{clusterLevel: meta.LevelOldest - 1, ownLevel: meta.LevelOldest - 1}
		verbs, exit, errText := n.run(t, line)
		if exit != api.ExitUnavailable || !strings.Contains(errText, meta.UpgradeAdvice) {
			t.Errorf("%s: exit %d, %s", line, exit, errText)
		}
		if !slices.Equal(slices.Compact(verbs), []string{"status"}) {
			t.Errorf("%s: the node has received %v", line, verbs)
		}
	}
}

func TestOldNodeCanBeReadAndStopped(t *testing.T) {
	for _, line := range []string{"list_users", "export_definitions -", "drain", "revive", "stop_app", "shutdown --no-wait"} {
		n := &versionedNode{clusterLevel: 8}
		if verbs, _, errText := n.run(t, line); !slices.Contains(verbs, splitWords(line)[0]) {
			t.Errorf("%s: the node has received %v: %s", line, verbs, errText)
		}
	}
}

func TestSupportedNodeIsAskedOnlyWithoutALevelInItsControlFile(t *testing.T) {
	for name, c := range map[string]struct {
		node *versionedNode
		want string
	}{
		"this build":              {&versionedNode{fileLevel: meta.LevelNewest}, "add_vhost"},
		"the last release":        {&versionedNode{clusterLevel: meta.LevelOldest, ownLevel: meta.LevelOldest}, "status add_vhost"},
		"a level that is to rise": {&versionedNode{clusterLevel: 1, ownLevel: meta.LevelOldest}, "status add_vhost"},
	} {
		verbs, exit, errText := c.node.run(t, "add_vhost v")
		if got := strings.Join(verbs, " "); exit != 0 || got != c.want {
			t.Errorf("%s: sent %q, want %q; exit %d, %s", name, got, c.want, exit, errText)
		}
	}
}
