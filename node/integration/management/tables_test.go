package management

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
	"warren/test/harness/client"
)

// tableCase is a table that is sent over HTTP, and the response field that must return it unchanged.
type tableCase struct{ method, path, otherFields, field, table string }

func tableCases() (cases []tableCase) {
	for _, vhost := range []string{"usual", "quorum"} {
		queue := func(name, table string) tableCase {
			return tableCase{"PUT", "/api/queues/" + vhost + "/" + name, `"durable":true`, "arguments", table}
		}
		cases = append(cases,
			queue("plain", `{}`),
			queue("typed", `{"x-queue-type":"classic"}`),
			queue("text", `{"x-max-length":"2","x-overflow":"reject-publish","expires":"7"}`),
			queue("mixed", `{"x-message-ttl":60000,"x-expires":" 3600000"}`),
			tableCase{"PUT", "/api/exchanges/" + vhost + "/x", `"type":"headers"`, "arguments", `{"x-max-length":"5"}`},
			tableCase{"POST", "/api/bindings/" + vhost + "/e/x/q/plain", `"routing_key":""`, "arguments", `{"expires":"5","x-match":"all"}`},
			tableCase{"PUT", "/api/policies/" + vhost + "/p", `"pattern":"^mixed"`, "definition", `{"max-length":"1","ha-mode":"all"}`},
			tableCase{"PUT", "/api/operator-policies/" + vhost + "/o", `"pattern":"^mixed"`, "definition", `{"overflow":"reject-publish","message-ttl":"50000"}`},
		)
	}
	return cases
}

// Terraform replaces a queue, losing its messages, if it reads back different arguments than it sent.
func TestTablesRoundTripOverHTTP(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := &rolesFixture{Node: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()}
		b.mustSend("PUT", "/api/vhosts/usual", `{}`)
		b.mustSend("PUT", "/api/vhosts/quorum", `{"default_queue_type":"quorum"}`)
		for _, g := range tableCases() {
			b.mustSend(g.method, g.path, fmt.Sprintf(`{%s,%q:%s}`, g.otherFields, g.field, g.table))
		}
		checkTables(t, b, "declared")

		file := b.mustSend("GET", "/api/definitions", "")
		b.mustSend("DELETE", "/api/vhosts/usual", "")
		b.mustSend("DELETE", "/api/vhosts/quorum", "")
		b.mustSend("POST", "/api/definitions", file)
		checkTables(t, b, "imported")

		for _, path := range []string{"/api/definitions", "/api/queues", "/api/policies", "/api/warren/changes"} {
			if body := b.mustSend("GET", path, ""); strings.Contains(body, "x-warren") {
				t.Errorf("%s exposes an internal argument: %s", path, body)
			}
		}
	})
}

func checkTables(t *testing.T, b *rolesFixture, when string) {
	t.Helper()
	for _, g := range tableCases() {
		var got map[string]any
		var want any
		if err := json.Unmarshal([]byte(strings.Trim(b.mustSend("GET", g.path, ""), "[]\n")), &got); err != nil {
			t.Fatalf("%s: %s: %v", when, g.path, err)
		}
		if err := json.Unmarshal([]byte(g.table), &want); err != nil || !reflect.DeepEqual(got[g.field], want) {
			t.Errorf("%s: %s has %#v, want %s (%v)", when, g.path, got[g.field], g.table, err)
		}
	}
	if got := b.mustSend("GET", "/api/queues/quorum/plain?columns=type", ""); !strings.Contains(got, `"quorum"`) {
		t.Errorf("%s: a queue without a type is %s, want that of its vhost", when, got)
	}

	c := client.ConnectConfig(t, "amqp://guest:guest@"+b.AMQP+"/usual", amqp091.Config{Dial: b.DialTCP})
	defer c.Close()
	ch := client.Open(t, c)
	if _, err := ch.QueueDeclare("text", true, false, false, false, amqp091.Table{"x-max-length": 2, "x-overflow": "reject-publish"}); err != nil {
		t.Errorf("%s: a client declares the queue with a number: %v", when, err)
	}
	for queue, limit := range map[string]int{"text": 2, "mixed": 1} {
		message := fmt.Sprintf(`{"routing_key":%q,"properties":{},"payload":"","payload_encoding":"string"}`, queue)
		for i := range limit + 1 {
			if got := b.send("guest", "POST", "/api/exchanges/usual/amq.default/publish", message); (got.status == 200) != (i < limit) {
				t.Errorf("%s: message %d for %s, whose limit is %d: %v", when, i+1, queue, limit, got)
			}
		}
	}
}
