package resource

import (
	"errors"
	"testing"
)

func TestAlivenessDeclaresNothing(t *testing.T) {
	n := newTestNode()
	doRequest(t, handlerFor(n, "watcher", "monitoring"), "GET", "/api/aliveness-test/%2F", "", 200)
	doRequest(t, handlerFor(n, "watcher", "monitoring"), "GET", "/api/aliveness-test/missing", "", 404)
	doRequest(t, handlerFor(n, "stranger", "management"), "GET", "/api/aliveness-test/%2F", "", 404)
	if len(n.DeclaredOps) > 0 {
		t.Errorf("declared %v, want nothing", n.DeclaredOps)
	}
}

func TestAlivenessFailsWhenNotReady(t *testing.T) {
	n := newTestNode()
	n.NotReady = errors.New("group 1 has no leader")
	got := doRequest(t, handlerFor(n, "watcher", "monitoring"), "GET", "/api/aliveness-test/%2F", "", 503).(object)
	if got["status"] != "failed" || got["reason"] != "group 1 has no leader" {
		t.Errorf("response = %v, want status failed with the readiness error", got)
	}
}
