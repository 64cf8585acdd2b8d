package ctl

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/client/clienttest"
	"warren/management/command"
)

// startRecordingNode starts a fake node with the vhosts "/" and "v", on which list_channels fails. It appends each
// request to requests.
func startRecordingNode(t *testing.T, requests *[]string) (dir string) {
	t.Helper()
	srv := httptest.NewServer(clienttest.WithIdentity(func(w http.ResponseWriter, r *http.Request) {
		var req api.Request
		if r.URL.Path == api.ControlPath {
			_ = json.NewDecoder(r.Body).Decode(&req)
			*requests = append(*requests, req.Verb+" "+req.VHost)
		}
		if req.Verb == "list_parameters" && req.Options["redact"] == "" {
			t.Error("list_parameters was sent without the redact option")
		}
		switch req.Verb {
		case "list_channels":
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, `{"exit":69,"reason":"no answer"}`)
		case "list_vhosts":
			_, _ = io.WriteString(w, `{"rows":[{"name":"/"},{"name":"v"}]}`)
		case "status", "cluster_status", "environment":
			_, _ = io.WriteString(w, `{"rows":[{"cluster_name":"c","key":"heartbeat","value":"60"}]}`)
		case "list_queues":
			_, _ = io.WriteString(w, `{"rows":[{"name":"q of `+req.VHost+`"}]}`)
		default:
			_, _ = io.WriteString(w, "{}\n")
		}
	}))
	t.Cleanup(srv.Close)
	dir = t.TempDir()
	writeControlFile(t, filepath.Join(dir, "a"), "node1", srv.URL, "s")
	return dir
}

func TestReportCoversAllVHosts(t *testing.T) {
	var requests []string
	dir := startRecordingNode(t, &requests)
	out, exit, errText := runCtl(t, "", "--data-dir", dir, "report")
	if exit != 0 {
		t.Fatalf("exit %d: %s%s", exit, out, errText)
	}
	want := []string{"status /", "cluster_status /", "environment /", "list_connections /", "list_channels /", "list_global_parameters /",
		"shovel_status /", "federation_status /", "list_vhosts /"}
	for _, vhost := range []string{"/", "v"} {
		for _, part := range []string{"list_queues", "list_exchanges", "list_bindings", "list_permissions", "list_policies", "list_parameters"} {
			want = append(want, part+" "+vhost)
		}
	}
	if !slices.Equal(requests, want) {
		t.Errorf("requests =\n%q, want\n%q", requests, want)
	}
	for _, want := range []string{
		"Reporting server status of the local node ...\n\ncluster ", // status has no banner
		"\n\nApplication environment of the local node ...\nheartbeat = 60\n",
		"\n\nListing channels ...\nError:\nno answer\n\nListing global runtime parameters ...\n", // a failed section prints its error, and the report continues
		"\n\nListing queues for vhost v ...\n" + strings.Join(command.Find("list_queues").ColumnNames(), "\t") + "\nq of v\t",
		"\n\nListing policies for vhost \"v\" ...\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the report lacks %q:\n%s", want, out)
		}
	}
}

func TestReportRejectsOtherFormatters(t *testing.T) {
	var requests []string
	dir := startRecordingNode(t, &requests)
	if _, exit, errText := runCtl(t, "", "--data-dir", dir, "report", "--formatter", "json"); exit != 64 || !strings.Contains(errText, "Only report formatter is supported") || len(requests) > 0 {
		t.Errorf("json: exit %d, %s; requests = %q", exit, errText, requests)
	}
	if out, exit, errText := runCtl(t, "", "--data-dir", dir, "report", "-q", "--formatter", "report"); exit != 0 || strings.Contains(out, " ...") {
		t.Errorf("quiet: exit %d, %s%s", exit, out, errText)
	}
}
