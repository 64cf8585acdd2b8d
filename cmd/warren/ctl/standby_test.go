package ctl

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"warren/management/api"
)

func TestStandbyFollowReadsMissingPasswordOnce(t *testing.T) {
	requests := make(chan api.Request, 1)
	dir, _ := startMockNode(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != api.ControlPath {
			return
		}
		var req api.Request
		_ = json.NewDecoder(r.Body).Decode(&req)
		requests <- req
		_ = json.NewEncoder(w).Encode(api.Reply{Rows: []api.Row{{"role": "standby"}}})
	})
	out, exit, errText := runCtl(t, "a/b\n", "standby", "--data-dir", dir, "follow", "https://u@one", "https://u:own@two", "https://u@three")
	if exit != 0 || !strings.Contains(out, "the first copy is incomplete") {
		t.Fatalf("exit %d: %s%s", exit, out, errText)
	}
	want := []string{"https://u:a%2Fb@one", "https://u:own@two", "https://u:a%2Fb@three"}
	if got := <-requests; got.Verb != "standby follow" || !slices.Equal(got.Args, want) {
		t.Errorf("got %+v, want the arguments %q", got, want)
	}
}

func TestFamilyWithoutCommandListsItsMembers(t *testing.T) {
	_, exit, errText := runCtl(t, "", "standby", "https://u:s3cret@east")
	if exit != api.ExitUsage || !strings.Contains(errText, "follow, status, promote, handover") || strings.Contains(errText, "s3cret") {
		t.Errorf("exit %d: %s", exit, errText)
	}
}
