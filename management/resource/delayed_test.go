package resource

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestListCancelAndSendDelayedMessages(t *testing.T) {
	n := newTestNode()
	h := handlerFor(n, "guest", "administrator")
	const path = "/api/warren/delayed/%2F/amq.direct"
	got, _ := json.Marshal(doRequest(t, h, "GET", path, "", 200))
	if want := `{"items":[{"due":60000,"payload_bytes":5,"position":3,"routing_key":"k"}]}`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
	doRequest(t, h, "DELETE", path+"/3", "", 204)
	doRequest(t, h, "POST", path+"/3/send", "", 204)
	doRequest(t, h, "DELETE", path+"/4", "", 404)
	doRequest(t, h, "DELETE", path+"/x", "", 400)
	if want := []string{"take 3 of amq.direct, send false", "take 3 of amq.direct, send true", "take 4 of amq.direct, send false"}; !slices.Equal(n.Calls, want) {
		t.Errorf("calls = %q, want %q", n.Calls, want)
	}
}
