package migration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/bridge/shovel"
)

// stubAPI serves fixed responses by path.
type stubAPI map[string]string

func (a stubAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	body, found := a[r.URL.Path]
	if !found {
		w.WriteHeader(http.StatusNotFound)
	}
	fmt.Fprint(w, body)
	return w.Result(), nil
}

func TestKeepsDeadLetters(t *testing.T) {
	const withRoutingKey = `,"x-dead-letter-routing-key":"a.b"`
	for _, c := range []struct {
		exchangeType, args, bindingKeys, bindingArgs, destination string
		want                                                      bool
	}{
		{"fanout", ``, "", ``, "queue dead", true},
		{"fanout", ``, "", ``, "queue orders", false},
		{"fanout", ``, "", ``, "queue retry", false},
		{"fanout", ``, "", ``, "queue weekly", true},
		{"fanout", ``, "", ``, "queue brief", false},
		{"fanout", ``, "", ``, "queue roomy", true},
		{"fanout", ``, "", ``, "queue full", false},
		{"fanout", ``, "", ``, "queue small", false},
		{"fanout", ``, "", ``, "queue capped", false},
		{"fanout", ``, "", ``, "queue tied", false},
		{"fanout", ``, "", ``, "queue expiring", false},
		{"fanout", ``, "", ``, "queue missing", false},
		{"fanout", ``, "", ``, "queue auto", false},
		{"fanout", ``, "", ``, "exchange bound", true},
		{"fanout", ``, "", ``, "exchange amq.fanout", false},
		{"fanout", ``, "", ``, "exchange dlx", false},
		{"direct", withRoutingKey, "a.b", ``, "queue dead", true},
		{"direct", withRoutingKey, "a.c", ``, "queue dead", false},
		{"direct", `,"x-dead-letter-routing-key":""`, "orders created", ``, "queue dead", false},
		{"direct", ``, "orders created", ``, "queue dead", true},
		{"direct", ``, "orders", ``, "queue dead", false},
		{"direct", ``, "created", ``, "queue dead", false},
		{"topic", withRoutingKey, "*.b", ``, "queue dead", true},
		{"topic", withRoutingKey, "*", ``, "queue dead", false},
		{"topic", ``, "#", ``, "queue dead", true},
		{"topic", ``, "a.#", ``, "queue dead", false},
		{"headers", ``, "", `"x-match":"all"`, "queue dead", true},
		{"headers", ``, "", `"x-match":"any"`, "queue dead", false},
		{"headers", ``, "", `"colour":"red"`, "queue dead", false},
		{"x-local-random", ``, "", ``, "queue dead", false},
	} {
		var queues, bindings []string
		for name, args := range map[string]string{
			"orders": `"x-dead-letter-exchange":"dlx"` + c.args, "dead": ``, "capped": ``, "tied": ``,
			"retry":  `"x-dead-letter-exchange":"","x-dead-letter-routing-key":"orders"`,
			"weekly": `"x-message-ttl":604800000`, "brief": `"x-message-ttl":1000`, "expiring": `"x-expires":1000`,
			"roomy": `"x-max-length":11`, "full": `"x-max-length":10`, "small": `"x-max-length-bytes":100`,
		} {
			queues = append(queues, fmt.Sprintf(`{"vhost":"v","name":%q,"durable":true,"arguments":{%s}}`, name, args))
		}
		toKind, to, _ := strings.Cut(c.destination, " ")
		for key := range strings.SplitSeq(c.bindingKeys, " ") {
			bindings = append(bindings, fmt.Sprintf(`{"vhost":"v","source":"dlx","destination_type":%q,"destination":%q,"routing_key":%q,"arguments":{%s}}`, toKind, to, key, c.bindingArgs))
		}
		inv, err := parseDefinitions([]byte(`{"rabbit_version":"4.3.6","vhosts":[{"name":"v"}],
			"policies":[{"vhost":"v","name":"a","pattern":"capped|tied","definition":{"max-length":1}},{"vhost":"v","name":"b","pattern":"tied","definition":{"queue-version":2}}],
			"exchanges":[{"vhost":"v","name":"dlx","type":"` + c.exchangeType + `"},{"vhost":"v","name":"bound","type":"fanout"}],
			"queues":[{"vhost":"v","name":"auto","durable":true,"auto_delete":true},` + strings.Join(queues, ",") + `],
			"bindings":[{"vhost":"v","source":"bound","destination_type":"queue","destination":"dead"},
				{"vhost":"v","source":"amq.direct","destination_type":"queue","destination":"orders","routing_key":"created"},` + strings.Join(bindings, ",") + `]}`))
		if err != nil {
			t.Fatal(err)
		}
		content := func(objectKey) remoteQueue { return remoteQueue{Messages: 10, Bytes: 100} }
		if got := inv.deadLetterGraph().keepsDeadLetters(objectKey{"v", "orders"}, content); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestRouteComparisonNormalizesArguments(t *testing.T) {
	routingWith := func(arguments string) routing {
		inv, err := parseDefinitions([]byte(`{"vhosts":[{"name":"v"}],
			"queues":[{"vhost":"v","name":"q","arguments":{"x-dead-letter-exchange":"amq.match"}}],
			"bindings":[{"vhost":"v","source":"amq.match","destination":"q","destination_type":"queue","arguments":` + arguments + `}]}`))
		if err != nil {
			t.Fatal(err)
		}
		return inv.routing()
	}
	for pair, want := range map[[2]string]int{{`{"n":1.0e3}`, `{"n":1000.0}`}: 0, {`[]`, `{}`}: 0, {`{"n":1}`, `{"n":2}`}: 1} {
		if got := routingWith(pair[0]).atRiskQueues(routingWith(pair[1])); len(got) != want {
			t.Errorf("%s: got %v", pair, got)
		}
	}
}

func TestRouteComparisonIgnoresRelayLetter(t *testing.T) {
	routingWith := func(letter string) routing {
		const queue = "federation: amq.fanout -> west"
		inv, err := parseDefinitions([]byte(`{"vhosts":[{"name":"v"}],
			"queues":[{"vhost":"v","name":"q","arguments":{"x-dead-letter-exchange":"amq.fanout"}},{"vhost":"v","name":"` + queue + `"}],
			"bindings":[{"vhost":"v","source":"amq.fanout","destination":"` + queue + letter + `","destination_type":"exchange"},
				{"vhost":"v","source":"` + queue + letter + `","destination":"` + queue + `","destination_type":"queue"}]}`))
		if err != nil {
			t.Fatal(err)
		}
		return inv.routing()
	}
	if got := routingWith(" B").atRiskQueues(routingWith(" A")); len(got) != 0 {
		t.Errorf("got %v", got)
	}
}

func TestShovelNotRunLocallyIsMissingRoute(t *testing.T) {
	routingWith := func(product, settings, boundQueue string) routing {
		var shovel, binding string
		if settings != "" {
			shovel = `{"vhost":"/","component":"shovel","name":"s","value":{"src-exchange":"amq.fanout","dest-uri":"amqp://west",` + settings + `}}`
		}
		if boundQueue != "" {
			binding = `{"vhost":"/","source":"amq.fanout","destination":"` + boundQueue + `","routing_key":"` + boundQueue + `","destination_type":"queue"}`
		}
		inv, err := parseDefinitions([]byte(`{"product_name":"` + product + `","vhosts":[{"name":"/"}],
			"queues":[{"vhost":"/","name":"q","arguments":{"x-dead-letter-exchange":"amq.fanout"}}],
			"parameters":[` + shovel + `],"bindings":[` + binding + `]}`))
		if err != nil {
			t.Fatal(err)
		}
		return inv.routing()
	}
	const local, host = `"src-uri":"amqp://"`, `"src-uri":"amqp://rabbit"`
	const amqp10 = local + `,"dest-protocol":"amqp10"`
	for name, c := range map[string]struct {
		rabbitMQ, warren routing
		wantAtRisk       int
	}{
		"runs on both":         {routingWith("RabbitMQ", local, "amq.gen-1"), routingWith("Warren", local, shovel.BufferName("", "/", "s")), 0},
		"reads another broker": {routingWith("RabbitMQ", host, ""), routingWith("Warren", "", ""), 0},
		"names its own host":   {routingWith("RabbitMQ", host, "amq.gen-1"), routingWith("Warren", "", ""), 1},
		"local protocol":       {routingWith("RabbitMQ", host+`,"src-protocol":"local"`, "local.shovel.src.exchange.s"), routingWith("Warren", "", ""), 1},
		"deletes itself":       {routingWith("RabbitMQ", local+`,"src-delete-after":9`, "amq.gen-1"), routingWith("Warren", "", ""), 1},
		"AMQP 1.0":             {routingWith("RabbitMQ", amqp10, "amq.gen-1"), routingWith("Warren", amqp10, shovel.BufferName("", "/", "s")), 0},
	} {
		if got := c.rabbitMQ.atRiskQueues(c.warren); len(got) != c.wantAtRisk {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
