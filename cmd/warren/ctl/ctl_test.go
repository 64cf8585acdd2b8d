package ctl

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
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
