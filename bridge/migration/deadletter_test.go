package migration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/bridge/shovel"
	"warren/management/api"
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

func TestDeliveryLimitRequiresDeadLetterRoute(t *testing.T) {
	const withRoutingKey = `,"x-dead-letter-routing-key":"a.b"`
	for _, c := range []struct {
		exchangeType, args, bindingKey, bindingArgs, destination string
		wantConsumable                                           bool
	}{
		{"fanout", ``, "", ``, "queue dead", true},
		{"fanout", ``, "", ``, "queue orders", false},
		{"fanout", ``, "", ``, "queue retry", false},
		{"fanout", ``, "", ``, "queue delay", false},
		{"fanout", ``, "", ``, "queue partner", false},
		{"fanout", ``, "", ``, "queue short", false},
		{"fanout", ``, "", ``, "queue small", false},
		{"fanout", ``, "", ``, "queue capped", false},
		{"fanout", ``, "", ``, "queue tied", false},
		{"fanout", ``, "", ``, "queue freed", true},
		{"fanout", ``, "", ``, "queue brief", false},
		{"fanout", ``, "", ``, "queue expiring", false},
		{"fanout", ``, "", ``, "queue transient", false},
		{"fanout", ``, "", ``, "queue exclusive", false},
		{"fanout", ``, "", ``, "queue auto", false},
		{"fanout", ``, "", ``, "queue down", false},
		{"fanout", ``, "", ``, "queue killed", false},
		{"fanout", ``, "", ``, "queue stream", false},
		{"fanout", ``, "", ``, "exchange bound", true},
		{"fanout", ``, "", ``, "exchange unbound", false},
		{"fanout", ``, "", ``, "exchange dlx", false},
		{"direct", withRoutingKey, "a.b", ``, "queue dead", true},
		{"direct", withRoutingKey, "a.c", ``, "queue dead", false},
		{"direct", ``, "orders", ``, "queue dead", false},
		{"topic", withRoutingKey, "*.b", ``, "queue dead", true},
		{"topic", withRoutingKey, "*", ``, "queue dead", false},
		{"topic", ``, "#", ``, "queue dead", true},
		{"topic", ``, "a.#", ``, "queue dead", false},
		{"headers", ``, "", `"x-match":"all"`, "queue dead", true},
		{"headers", ``, "", `"x-match":"any"`, "queue dead", false},
		{"headers", ``, "", `"colour":"red"`, "queue dead", false},
		{"x-local-random", ``, "", ``, "queue dead", false},
	} {
		toKind, to, _ := strings.Cut(c.destination, " ")
		orders := `{"vhost":"v","name":"orders","type":"quorum","durable":true,"arguments":{"x-dead-letter-exchange":"dlx"` + c.args + `}}`
		remote := rabbitMQ{api.MigrationSource{URLs: []string{"http://rabbit"}}, &http.Client{Transport: stubAPI{
			"/api/queues/v/orders":     orders,
			"/api/queues/v/dead":       `{"durable":true,"node":"up"}`,
			"/api/queues/v/killed":     `{"durable":true,"node":"down","state":"running"}`,
			"/api/queues/v/retry":      `{"durable":true,"arguments":{"x-message-ttl":1000,"x-dead-letter-exchange":""}}`,
			"/api/queues/v/delay":      `{"durable":true,"arguments":{"x-dead-letter-exchange":""}}`, // dead-letters messages that have their own TTL
			"/api/queues/v/partner":    `{"durable":true,"type":"quorum","effective_policy_definition":{"dead-letter-exchange":"dlx"}}`,
			"/api/queues/v/short":      `{"durable":true,"arguments":{"x-max-length":10,"x-overflow":"reject-publish"}}`,
			"/api/queues/v/small":      `{"durable":true,"type":"quorum","effective_policy_definition":{"max-length-bytes":1000}}`,
			"/api/queues/v/capped":     `{"durable":true,"vhost":"v","name":"capped"}`, // the statistics lag behind the policies
			"/api/queues/v/tied":       `{"durable":true,"vhost":"v","name":"tied"}`,
			"/api/queues/v/freed":      `{"durable":true,"effective_policy_definition":{"max-length":1}}`,
			"/api/queues/v/brief":      `{"durable":true,"arguments":{"x-message-ttl":1000}}`,
			"/api/queues/v/expiring":   `{"durable":true,"arguments":{"x-expires":1000}}`,
			"/api/queues/v/transient":  `{}`,
			"/api/queues/v/exclusive":  `{"durable":true,"exclusive":true}`,
			"/api/queues/v/auto":       `{"durable":true,"auto_delete":true}`,
			"/api/queues/v/down":       `{"durable":true,"state":"down"}`,
			"/api/queues/v/stream":     `{"durable":true,"type":"stream"}`,
			"/api/nodes":               `[{"name":"up","running":true},{"name":"down"}]`,
			"/api/operator-policies/v": `[]`,
			"/api/policies/v": `[{"vhost":"v","name":"a","pattern":"capped|tied","definition":{"max-length":1}},
				{"vhost":"v","name":"b","pattern":"tied","definition":{"queue-version":2}}]`,
			"/api/exchanges/v/dlx": `{"type":"` + c.exchangeType + `"}`,
			"/api/exchanges/v/dlx/bindings/source": fmt.Sprintf(`[{"destination_type":%q,"destination":%q,"routing_key":%q,"arguments":{%s}}]`,
				toKind, to, c.bindingKey, c.bindingArgs),
			"/api/exchanges/v/bound":                   `{"type":"fanout"}`,
			"/api/exchanges/v/bound/bindings/source":   `[{"destination_type":"queue","destination":"dead"}]`,
			"/api/exchanges/v/unbound":                 `{"type":"fanout"}`,
			"/api/exchanges/v/unbound/bindings/source": `[]`,
		}}}
		var q remoteQueue
		if err := json.Unmarshal([]byte(orders), &q); err != nil {
			t.Fatal(err)
		}
		p := product{"RabbitMQ", "4.3.6"}
		rules, err := remote.rules(t.Context(), p, q, remote.policySet(t.Context(), p, "v"))
		if err != nil || (rules.ConsumeObstacle == nil) != c.wantConsumable {
			t.Errorf("%+v: got the obstacle %v and the error %v", c, rules.ConsumeObstacle, err)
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
		"AMQP 1.0":             {routingWith("RabbitMQ", amqp10, "amq.gen-1"), routingWith("Warren", amqp10, ""), 1},
	} {
		if got := c.rabbitMQ.atRiskQueues(c.warren); len(got) != c.wantAtRisk {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
