package resource

import (
	"reflect"
	"testing"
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
