package ctl

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"warren/management/client"
)

func TestStatusMemory(t *testing.T) {
	dir := t.TempDir()
	startNode(t, dir)
	for _, s := range []ctlStep{
		{"await_startup", 0, ""},
		{"status --memory", 0, "CATEGORY               MiB  DESCRIPTION\nbodies                 0.0  messages in durable queues\n..."},
		{"status --memory --json", 0, "[\n" + `{"owner":"bodies","bytes":0,"what":"messages in durable queues"}...`},
	} {
		s.check(t, dir)
	}
}

func TestStatusUsesNodeFlag(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/warren/status" || r.URL.Query().Get("queues") != "7" {
			http.Error(w, "no", http.StatusTeapot)
			return
		}
		w.Write([]byte(`{"node":"here"}` + "\n"))
	}))
	defer srv.Close()
	got, exit, errText := runCtl(t, "", "status", "--json", "--queues", "7", "--node", strings.TrimPrefix(srv.URL, "http://"))
	if exit != 0 || got != `{"node":"here"}`+"\n" {
		t.Errorf("got %q, %s", got, errText)
	}
	if got, exit, errText := runCtl(t, "", "status", "--queues", "7", "--node", srv.URL+"/"); exit != 0 || !strings.Contains(got, "as here sees it") {
		t.Errorf("got %q, %s", got, errText)
	}
	if _, exit, errText := runCtl(t, "", "status", "--node", srv.URL); exit == 0 || !strings.Contains(errText, "418") {
		t.Errorf("error = %s, want the HTTP status code", errText)
	}
}

func TestDataDirNeverAnswersForAnotherNode(t *testing.T) {
	running, killed := t.TempDir(), t.TempDir()
	startNode(t, running)
	(&ctlStep{"await_startup", 0, ""}).check(t, running)
	nodes, err := (&client.Nodes{DataDir: running}).Find()
	if err != nil {
		t.Fatal(err)
	}
	writeControlFile(t, killed, nodes[0].Name, nodes[0].URL, "the secret of a killed node")
	pattern := filepath.Dir(running) + "*"
	for _, line := range []string{"ping", "check_running", "status", "list_users --user guest --password guest"} {
		for dir, want := range map[string]string{running: "", killed: "is not running", t.TempDir(): "no node is running", pattern: "no node is running"} {
			_, exit, errText := runCtl(t, "", append(splitWords(line), "--data-dir", dir)...)
			if (exit == 0) != (want == "") || !strings.Contains(errText, want) {
				t.Errorf("%s: got %d and %q, want %q", line, exit, errText, want)
			}
		}
	}
}
