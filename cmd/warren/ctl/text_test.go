package ctl

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/management/api"
	"warren/test/harness"
)

// newCtlRunner returns a function that runs command lines against a fake node with a fixed reply.
func newCtlRunner(t *testing.T, reply api.Reply) func(args ...string) string {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(reply) }))
	t.Cleanup(srv.Close)
	return func(args ...string) string {
		t.Helper()
		out, exit, errText := runCtl(t, "", append([]string{"--data-dir", t.TempDir(), "--node", srv.URL, "--user", "u", "--password", "p"}, args...)...)
		if exit != 0 {
			t.Errorf("%v: exit %d, %s", args, exit, errText)
		}
		return out
	}
}

func TestNoOutputHasControlCharacters(t *testing.T) {
	const controls = "\x1b\r\x7f\u009b\u202e"
	const name = "a" + controls + "z"
	runWithRows := newCtlRunner(t, api.Reply{Rows: []api.Row{{"name": name, "arguments": []any{[]any{"k", "longstr", name}}}}})
	runWithMessage := newCtlRunner(t, api.Reply{Message: name})
	outputs := []string{runWithMessage("add_vhost", name), runWithMessage("export_definitions", "-"), runWithRows("report")}
	for _, formatter := range []string{"table", "pretty_table", "csv", "json"} {
		outputs = append(outputs, runWithRows("list_queues", "name", "arguments", "-p", name, "--formatter", formatter))
	}
	for _, out := range outputs {
		if strings.ContainsAny(out, controls) || !strings.Contains(out, `\u202ez`) {
			t.Errorf("the name is not escaped in %q", out)
		}
	}
	var rows []struct{ Name string }
	if err := json.Unmarshal([]byte(outputs[len(outputs)-1]), &rows); err != nil || len(rows) != 1 || rows[0].Name != name {
		t.Errorf("the JSON is read as %q: %v", rows, err)
	}
}

func TestCSVHasNoFormulas(t *testing.T) {
	for value, want := range map[any]string{
		"=1+1": "'=1+1", "+a": "'+a", "-a": "'-a", "@SUM(A1)": "'@SUM(A1)", " =a": "' =a", "a;=b": "a;'=b", "-1+1": "'-1+1",
		"a-b=c": "a-b=c", -1: "-1",
	} {
		ctl := newCtlRunner(t, api.Reply{Rows: []api.Row{{"name": value}}})
		if got := ctl("list_queues", "name", "-s", "--formatter", "csv"); got != want+"\n" {
			t.Errorf("%v is printed as %q, want %q", value, got, want)
		}
	}
}

func TestNodeAddressPasswordRedacted(t *testing.T) {
	address := harness.FreeAddress(t)
	for _, login := range []string{"http://u:hidden@", "u:hidden@", "http://u:hidden /%@", "http://u:1/hidden@"} {
		for _, verb := range []string{"list_queues", "ping", "cluster_status"} {
			out, exit, errText := runCtl(t, "", "--data-dir", t.TempDir(), "--node", login+address, "--user", "u", "--password", "p", verb)
			if exit == 0 || strings.Contains(out+errText, "hidden") {
				t.Errorf("%s at %s: exit %d, %s%s", verb, login, exit, out, errText)
			}
		}
	}
}
