package resource

import (
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/managementtest"
)

func TestListedParametersReadableByName(t *testing.T) {
	h := handlerFor(newTestNode(), "guest", "administrator")
	doRequest(t, h, "PUT", "/api/vhost-limits/%2F/max-queues", `{"value":5}`, 204)
	doRequest(t, h, "PUT", "/api/operator-policies/%2F/o", `{"pattern":"","definition":{"max-length":5}}`, 201)
	listed := doRequest(t, h, "GET", "/api/parameters", "", 200)
	byName := []any{
		doRequest(t, h, "GET", "/api/parameters/vhost-limits/%2F/limits", "", 200),
		doRequest(t, h, "GET", "/api/parameters/operator_policy/%2F/o", "", 200),
	}
	if !reflect.DeepEqual(listed, byName) {
		t.Errorf("listed as %v, and by name %v", listed, byName)
	}
}

const limitsPath = "/api/parameters/vhost-limits/%2F/limits"

// newNodeWithLimits returns a node on which the user "p" has permissions in the default vhost.
func newNodeWithLimits(limits string) *managementtest.Node {
	n := newTestNode()
	n.Apply(meta.UserPut{Name: "p"})
	n.Apply(meta.PermissionSet{User: "p", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"})
	n.Apply(meta.SettingPut{Name: meta.VHostLimitsSetting("/"), Value: limits})
	return n
}

func TestOnlyAdministratorsChangeAQuota(t *testing.T) {
	const both, quota, queues = `{"max-bytes":9,"max-queues":1}`, `{"max-bytes":9}`, `{"max-queues":1}`
	for _, c := range []struct {
		name, tag, before, method, value string
		status                           int
		after                            string
	}{
		{"raise", "policymaker", both, "PUT", `{"max-bytes":10,"max-queues":2}`, 401, both},
		{"lift", "policymaker", both, "PUT", `{"max-bytes":-1}`, 401, both},
		{"add", "policymaker", queues, "PUT", quota, 401, queues},
		{"delete it", "policymaker", quota, "DELETE", "", 401, quota},
		{"repeat it", "policymaker", quota, "PUT", both, 204, both},
		{"omit it", "policymaker", quota, "PUT", queues, 204, both},
		{"delete the others", "policymaker", both, "DELETE", "", 204, quota},
		{"delete without a quota", "policymaker", queues, "DELETE", "", 204, ""},
		{"repeat that there is none", "policymaker", queues, "PUT", `{"max-bytes":-1}`, 204, `{"max-bytes":-1}`},
		{"omit it", "administrator", both, "PUT", queues, 204, queues},
		{"add", "administrator:/", queues, "PUT", quota, 204, quota},
		{"delete it", "administrator:/", both, "DELETE", "", 204, ""},
	} {
		t.Run(c.tag+" "+c.name, func(t *testing.T) {
			n := newNodeWithLimits(c.before)
			response := doRequest(t, handlerFor(n, "p", c.tag), c.method, limitsPath, `{"value":`+c.value+`}`, c.status)
			if refusal, ok := response.(object); ok && !strings.Contains(refusal["reason"].(string), "max-bytes") {
				t.Errorf("the refusal %v does not name the limit", refusal)
			}
			if got, _ := n.View().Setting(meta.VHostLimitsSetting("/")); got != c.after {
				t.Errorf("the limits are %s, want %s", got, c.after)
			}
		})
	}
}

func TestSlowRequestKeepsANewerQuota(t *testing.T) {
	n := newNodeWithLimits(`{"max-bytes":9}`)
	body, sender := io.Pipe()
	go func() {
		defer sender.Close()
		_, _ = io.WriteString(sender, `{"value":`) // returns once the route reads the body
		n.Apply(meta.SettingPut{Name: meta.VHostLimitsSetting("/"), Value: `{"max-bytes":5}`})
		_, _ = io.WriteString(sender, `{"max-queues":1}}`)
	}()

	w := httptest.NewRecorder()
	handlerFor(n, "p", "policymaker").ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPut, limitsPath, body))
	if quota, _ := n.View().MaxBytes("/"); w.Code != http.StatusNoContent || quota != 5 {
		t.Errorf("got %d and a quota of %d, want 204 and 5", w.Code, quota)
	}
}

func TestPolicymakerImportsNoQuota(t *testing.T) {
	h := handlerFor(newNodeWithLimits(`{"max-bytes":9}`), "p", "policymaker")
	for _, path := range []string{"/api/definitions", "/api/definitions/%2F"} {
		doRequest(t, h, "POST", path, `{"parameters":[{"component":"vhost-limits","name":"limits","value":{"max-bytes":10}}]}`, 401)
	}
}
