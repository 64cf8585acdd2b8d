package resource

import (
	"fmt"
	"strings"
	"testing"
)

// nestedTable is a table with depth levels of tables and arrays.
func nestedTable(depth int) string {
	return `{"a":` + strings.Repeat("[", depth-1) + strings.Repeat("]", depth-1) + "}"
}

func TestOversizedFieldTablesRejected(t *testing.T) {
	longKey := strings.Repeat("k", 256)
	for want, table := range map[string]string{
		"64 levels":        nestedTable(65),
		"a key has 256":    `{"a":[{"` + longKey + `":1}]}`,
		"limit is 1048576": `{"a":"` + strings.Repeat("v", 1<<20) + `"}`,
		"150000 values":    `{"a":[` + strings.Repeat("0,", 150_000) + `0]}`,
	} {
		for _, c := range [][3]string{
			{"PUT", "/api/queues/%2F/q", `{"arguments":%s}`},
			{"PUT", "/api/exchanges/%2F/x", `{"type":"direct","arguments":%s}`},
			{"POST", "/api/bindings/%2F/e/amq.direct/e/amq.topic", `{"arguments":%s}`},
			{"POST", "/api/exchanges/%2F/amq.direct/publish", `{"properties":{"headers":%s},"routing_key":"","payload":"","payload_encoding":"string"}`},
			{"POST", "/api/definitions", `{"vhosts":[{"name":"v"}],"queues":[{"name":"q","arguments":%s}]}`},
			{"POST", "/api/definitions", `{"queues":[{"name":"q"}],"bindings":[{"source":"amq.direct","destination":"q","arguments":%s}]}`},
		} {
			n := newTestNode()
			got := doRequest(t, handlerFor(n, "guest", "administrator"), c[0], c[1], fmt.Sprintf(c[2], table), 400)
			if !strings.Contains(fmt.Sprint(got), want) || len(n.Calls) > 0 || n.View().VHost("v") != nil {
				t.Errorf("%s %s: %v after %d changes, want %q and none", c[0], c[1], got, len(n.Calls), want)
			}
		}
	}
	h := handlerFor(newTestNode(), "guest", "administrator")
	doRequest(t, h, "POST", "/api/bindings/%2F/e/amq.direct/e/amq.topic", `{"routing_key":"`+longKey+`"}`, 400)
	doRequest(t, h, "POST", "/api/definitions", `{"queues":[{"name":"q","arguments":`+nestedTable(64)+`}]}`, 204)
}

func TestDefinitionsValueLimitIsPerEntry(t *testing.T) {
	var queues []string
	for i := range 200 {
		queues = append(queues, fmt.Sprintf(`{"name":"q%d","arguments":{"a":[%s0]}}`, i, strings.Repeat("0,", 1000)))
	}
	n := newTestNode()
	doRequest(t, handlerFor(n, "guest", "administrator"), "POST", "/api/definitions", `{"queues":[`+strings.Join(queues, ",")+`]}`, 204)
	if len(n.DeclaredOps) != len(queues) {
		t.Errorf("%d queues were declared, want %d", len(n.DeclaredOps), len(queues))
	}
}

func TestErrorRedactsURLPassword(t *testing.T) {
	body := `{"properties":{},"routing_key":"","payload":"","payload_encoding":"amqp://svc:hidden@host"}`
	got := fmt.Sprint(doRequest(t, handlerFor(newTestNode(), "guest", "administrator"), "POST", "/api/exchanges/%2F/amq.direct/publish", body, 400))
	if !strings.Contains(got, "svc:xxxxx@host") {
		t.Errorf("response = %s, want the password redacted", got)
	}
}
