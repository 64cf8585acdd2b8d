package resource

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"

	"warren/management/api"
	"warren/management/managementtest"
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

// listeningNode has a client port and an HTTP port.
type listeningNode struct{ *managementtest.Node }

func (listeningNode) Figures(context.Context) []api.NodeInfo {
	return []api.NodeInfo{{Listeners: []api.Listener{{Protocol: "http", Port: 15672}, {Protocol: "amqp", Port: 5672}}}}
}

func TestBodiesAreThoseOfRabbitMQ(t *testing.T) {
	h := handlerFor(listeningNode{newTestNode()}, "guest", "administrator")
	for path, want := range map[string]string{
		"aliveness-test/%2F":                        `{"status":"ok"}`,
		"healthchecks/node":                         `{"status":"ok"}`,
		"health/checks/alarms":                      `{"status":"ok"}`,
		"health/checks/reached-target-cluster-size": `{"status":"ok"}`,
		"health/checks/node-is-quorum-critical":     `{"reason":"single node cluster","status":"ok"}`,
		"health/checks/port-listener/5672":          `{"port":5672,"status":"ok"}`,
		"health/checks/port-listener/1":             `{"ports":[15672,5672],"reason":"No active listener","status":"failed","missing":1}`,
		"health/checks/protocol-listener/stomps":    `{"reason":"No active listener","status":"failed","protocols":["amqp","http"],"missing":["stomp/ssl"]}`,
		"aliveness-test/missing":                    `{"error":"Object Not Found","reason":"Not Found"}`,
		"connections":                               `[]`,
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/api/"+path, nil))
		if got := w.Body.String(); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}

func TestOnlyClientPortsFailWhileClientsAreRefused(t *testing.T) {
	n := listeningNode{newTestNode()}
	n.Cluster.Refusal = api.InMaintenance
	for check, want := range map[string]int{
		"port-listener/5672": 503, "protocol-listener/amqp": 503, "port-listener/15672": 200, "protocol-listener/http": 200,
	} {
		doRequest(t, handlerFor(n, "guest", "administrator"), "GET", "/api/health/checks/"+check, "", want)
	}
}
