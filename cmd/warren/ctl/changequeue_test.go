package ctl

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"warren/management/api"
)

// requestOf returns what a command line sends to its node, and prints for a reply.
func requestOf(t *testing.T, reply api.Reply, args ...string) (req api.Request, out string) {
	t.Helper()
	var last atomic.Pointer[api.Request] // a check of the node precedes the command
	dir, _ := startMockNode(t, func(w http.ResponseWriter, r *http.Request) {
		var req api.Request
		_ = json.NewDecoder(r.Body).Decode(&req)
		last.Store(&req)
		_ = json.NewEncoder(w).Encode(reply)
	})

	out, exit, errText := runCtl(t, "{}", append([]string{"--data-dir", dir}, args...)...)
	if exit != 0 {
		t.Fatalf("%v: exit %d, %s", args, exit, errText)
	}
	return *last.Load(), out
}

func TestRepeatedOptionsReachTheNodeUnchanged(t *testing.T) {
	req, _ := requestOf(t, api.Reply{QueueChange: &api.QueueChange{}}, "change_queue", "q", "--set", `a=b,"c"`, "--unset=d", "--set", "e=")
	if set, unset := req.Options["set"], req.Options["unset"]; set != `["a=b,\"c\"","e="]` || unset != `["d"]` {
		t.Errorf("--set is %s, and --unset is %s", set, unset)
	}
}

func TestOptionsThatMoveQueuesRaiseTheDefaultTimeout(t *testing.T) {
	for line, isLong := range map[string]bool{
		"change_queue q --durable":              true,
		"import_definitions --update":           true,
		"change_queue q --durable --timeout 50": false,
		"change_queue q --unset x-expires":      false,
		"import_definitions":                    false,
	} {
		req, _ := requestOf(t, api.Reply{QueueChange: &api.QueueChange{}}, splitWords(line)...)
		if (req.Seconds > timeoutSeconds) != isLong {
			t.Errorf("%s has a timeout of %d seconds", line, req.Seconds)
		}
	}
}

func TestFinishCommandIsSafeToPaste(t *testing.T) {
	change := &api.QueueChange{VHost: "a b", Name: "-$(x)", Former: []api.FormerDeclaration{{}}}
	_, out := requestOf(t, api.Reply{QueueChange: change}, "change_queue", "q", "--durable")
	if !strings.Contains(out, `change_queue --finish --vhost 'a b' -- '-$(x)'`) {
		t.Error(out)
	}
}
