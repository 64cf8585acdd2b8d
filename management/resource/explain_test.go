package resource

import (
	"encoding/json"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestPolicyPreview(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("orders", 1)
	n.DeclareIn("other", 1)
	h := handlerFor(n, "guest", "administrator")
	n.Apply(meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "old", Pattern: "^o", ApplyTo: "queues", Definition: mq.Table{{Key: "max-length", Value: int64(5)}}}})
	indexBefore := n.View().Index()
	for _, tt := range []struct{ body, want string }{
		{`{"vhost":"/","name":"new","pattern":"^orders$","priority":1,"apply-to":"queues","definition":{"message-ttl":7}}`,
			`{"applies_to":1,"changes":[{"arguments":[{"after":null,"before":5,"key":"x-max-length"},{"after":7,"before":null,"key":"x-message-ttl"}],` +
				`"name":"orders","policy_after":"new","policy_before":"old","type":"queue","vhost":"/"}],"matched":1,"outranked_by":[]}`},
		// max-length does not apply to exchanges, and alternate-exchange does not apply to queues.
		{`{"vhost":"/","name":"new","pattern":"^(other|amq.topic|amq.match)$","priority":1,"definition":{"max-length":5}}`,
			`{"applies_to":3,"changes":[{"arguments":[],"name":"other","policy_after":"new","policy_before":"old","type":"queue","vhost":"/"}],"matched":1,"outranked_by":[]}`},
		{`{"vhost":"/","name":"new","pattern":"^(other|amq.topic)$","definition":{"max-length":5,"alternate-exchange":"rest"},"priority":1}`,
			`{"applies_to":2,"changes":[{"arguments":[],"name":"other","policy_after":"new","policy_before":"old","type":"queue","vhost":"/"},` +
				`{"arguments":[{"after":"rest","before":null,"key":"alternate-exchange"}],"name":"amq.topic","policy_after":"new","policy_before":"","type":"exchange","vhost":"/"}],"matched":2,"outranked_by":[]}`},
		{`{"vhost":"/","name":"new","pattern":"^nothing$","definition":{"message-ttl":7}}`, `{"applies_to":0,"changes":[],"matched":0,"outranked_by":[]}`},
		{`{"vhost":"/","name":"old","delete":true}`,
			`{"changes":[{"arguments":[{"after":null,"before":5,"key":"x-max-length"}],"name":"orders","policy_after":"","policy_before":"old","type":"queue","vhost":"/"},` +
				`{"arguments":[{"after":null,"before":5,"key":"x-max-length"}],"name":"other","policy_after":"","policy_before":"old","type":"queue","vhost":"/"}],"matched":2}`},
	} {
		got, _ := json.Marshal(doRequest(t, h, "POST", "/api/warren/policies/preview", tt.body, 200))
		if string(got) != tt.want {
			t.Errorf("%s:\ngot  %s\nwant %s", tt.body, got, tt.want)
		}
	}
	doRequest(t, h, "POST", "/api/warren/policies/preview", `{"vhost":"/","name":"x"}`, 400)
	doRequest(t, h, "POST", "/api/warren/policies/preview", `{"vhost":"nowhere","name":"x"}`, 404)
	if n.View().Index() != indexBefore {
		t.Error("the preview changed the metadata")
	}
}

// A trace accepts headers, and is limited to the vhosts that the operator can access.
func TestTraceRoute(t *testing.T) {
	n := newTestNode()
	h := handlerFor(n, "guest", "management")
	got, _ := json.Marshal(doRequest(t, h, "GET", `/api/warren/route?vhost=%2F&exchange=&routing_key=q&headers=%7B%22a%22%3A1%7D`, "", 200))
	if want := `{"more":false,"queues":["q"],"steps":[{"destination":"q","destination_type":"queue","exchange":"","type":"","why":"name"}]}`; string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	doRequest(t, h, "GET", `/api/warren/route?vhost=%2F&headers=[`, "", 400)
	doRequest(t, handlerFor(n, "nobody", "management"), "GET", `/api/warren/route?vhost=%2F`, "", 404)
	doRequest(t, h, "GET", `/api/warren/access?vhost=%2F&user=nobody&name=q`, "", 401)
	doRequest(t, h, "GET", `/api/warren/access?vhost=%2F&name=q`, "", 200)
}

func TestChangesFilteredByVHost(t *testing.T) {
	n := newTestNode()
	for i, vhost := range []string{"/", "", "other"} { // "" stands for a change to a user
		n.Apply(meta.Audit{TimeMs: int64(i), Action: "test", VHost: vhost}.Put(0))
	}
	h := handlerFor(n, "guest", "administrator")
	for query, want := range map[string]int{"": 3, "?vhost=%2F": 1, "?vhost=other": 1, "?vhost=nowhere": 0} {
		if got := doRequest(t, h, "GET", "/api/warren/changes"+query, "", 200).([]any); len(got) != want {
			t.Errorf("query %q returned the wrong number of changes: %v", query, got)
		}
	}
}
