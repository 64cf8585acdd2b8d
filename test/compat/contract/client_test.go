package contract

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	testclient "warren/test/harness/client"
)

// client sends the contract's requests to one broker.
type client struct {
	t                *testing.T
	api              string
	metrics          string            // base URL for metrics, which RabbitMQ serves on a separate port
	polls            int               // see pollsMax
	pathReplacer     *strings.Replacer // replaces placeholders in paths with broker-generated names
	responseReplacer *strings.Replacer // replaces broker-generated names in responses with placeholders
}

func newClient(t *testing.T, api string) *client {
	return &client{t: t, api: api, metrics: api, pathReplacer: strings.NewReplacer(), responseReplacer: strings.NewReplacer()}
}

// comparedHeaders are the response headers that the contract covers. Allow is recorded only for OPTIONS
// requests and 405 responses.
var comparedHeaders = []string{"Allow", "Content-Type", "Content-Disposition", "Etag", "Location", "Www-Authenticate"}

func (cl *client) do(t *testing.T, q *request) response {
	t.Helper()
	resp, body := cl.send(t, q.method, cl.pathReplacer.Replace(q.path), q.user, q.header, q.body)
	out := response{status: resp.StatusCode}
	if strings.HasPrefix(q.path, "/metrics") {
		out.fields = shapeOfMetrics(string(body))
		return out
	}
	out.fields = shapeOf(body, cl.responseReplacer)
	for _, h := range comparedHeaders {
		v := resp.Header.Get(h)
		switch {
		case v == "", h == "Allow" && q.method != "OPTIONS" && out.status != http.StatusMethodNotAllowed, v == "application/json":
			continue
		case h == "Etag": // the value is broker-specific
			v = "…"
		}
		out.headers = append(out.headers, h+": "+v)
	}
	return out
}

func (cl *client) send(t *testing.T, method, path, user string, header [2]string, body string) (*http.Response, []byte) {
	t.Helper()
	api := cl.api
	if strings.HasPrefix(path, "/metrics") {
		api = cl.metrics
	}
	r, err := http.NewRequestWithContext(t.Context(), method, api+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if user != "" {
		r.SetBasicAuth(user, user)
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	if header[0] != "" {
		r.Header.Set(header[0], header[1])
	}
	r.Close = true                                  // RabbitMQ may not read the body of a refused request
	resp, err := http.DefaultTransport.RoundTrip(r) // does not follow redirects
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	return resp, b
}

// users lists each user's name, which is also its password, and tag.
var users = [][2]string{{"admin", "administrator"}, {"watch", "monitoring"}, {"poet", "policymaker"}, {"mole", "management"}, {"plain", ""}}

// vhosts lists the contract's vhosts, escaped for paths.
var vhosts = []string{"contract", "a%2Fb%20c"}

// deleteLeftovers deletes the vhosts and users of an earlier run.
func (cl *client) deleteLeftovers() {
	cl.t.Helper()
	for _, v := range vhosts {
		cl.send(cl.t, "DELETE", "/api/vhosts/"+v, "guest", [2]string{}, "")
	}
	for _, u := range users {
		cl.send(cl.t, "DELETE", "/api/users/"+u[0], "guest", [2]string{}, "")
	}
}

func (cl *client) mustSend(method, path, body string) []byte {
	cl.t.Helper()
	resp, b := cl.send(cl.t, method, path, "guest", [2]string{}, body)
	if resp.StatusCode >= 300 {
		cl.t.Fatalf("%s %s: %d %s", method, path, resp.StatusCode, b)
	}
	return b
}

// setUp creates the resources that the requests refer to.
func (cl *client) setUp() {
	cl.t.Helper()
	for _, u := range users {
		cl.mustSend("PUT", "/api/users/"+u[0], `{"password":"`+u[0]+`","tags":"`+u[1]+`"}`)
	}
	for _, v := range vhosts {
		cl.mustSend("PUT", "/api/vhosts/"+v, `{"description":"of the contract","tags":["test"]}`)
		cl.mustSend("PUT", "/api/permissions/"+v+"/guest", `{"configure":".*","write":".*","read":".*"}`)
		cl.mustSend("PUT", "/api/permissions/"+v+"/admin", `{"configure":".*","write":".*","read":".*"}`)
	}
	for _, x := range [][2]string{
		{"permissions/%2F/admin", `{"configure":".*","write":".*","read":".*"}`},
		{"permissions/contract/poet", `{"configure":".*","write":".*","read":".*"}`},
		{"permissions/contract/mole", `{"configure":"^mole","write":".*","read":".*"}`},
		{"topic-permissions/contract/mole", `{"exchange":"amq.topic","write":"^a","read":"^b"}`},
		{"exchanges/contract/orders", `{"type":"topic","durable":true,"arguments":{"alternate-exchange":"amq.fanout"}}`},
		{"exchanges/contract/inner", `{"type":"direct","durable":true,"internal":true,"auto_delete":true}`},
		{"policies/contract/lengths", `{"pattern":"^orders","definition":{"max-length":1000},"apply-to":"queues","priority":3}`},
		{"operator-policies/contract/most", `{"pattern":"^orders","definition":{"expires":3600000},"apply-to":"queues"}`},
		{"queues/contract/orders", `{"durable":true,"arguments":{"x-queue-type":"quorum","x-delivery-limit":7}}`},
		{"queues/contract/classic", `{"durable":true,"arguments":{"x-queue-type":"classic","x-max-priority":5}}`},
		{"queues/contract/temporary", `{"durable":true,"auto_delete":true,"arguments":{"x-message-ttl":60000}}`},
		{"queues/a%2Fb%20c/q%2F%C3%A9%20%25", `{"durable":true,"arguments":{}}`},
		{"vhost-limits/contract/max-queues", `{"value":100}`},
		{"user-limits/mole/max-channels", `{"value":50}`},
		{"cluster-name", `{"name":"contract"}`},
		{"global-parameters/contract", `{"value":{"a":1}}`},
	} {
		cl.mustSend("PUT", "/api/"+x[0], x[1])
	}
	for _, x := range [][2]string{
		{"orders/q/orders", `{"routing_key":"new.#"}`}, {"orders/q/classic", `{"routing_key":"old.*","arguments":{"x":1}}`},
		{"amq.direct/e/orders", `{"routing_key":"through"}`},
	} {
		cl.mustSend("POST", "/api/bindings/contract/e/"+x[0], x[1])
	}
	cl.connect()
}

// connect opens a connection with two channels and three consumers, and publishes messages.
func (cl *client) connect() {
	cl.t.Helper()
	var o struct {
		Node      string
		Listeners []struct {
			Protocol string
			Port     int
		}
	}
	if err := json.Unmarshal(cl.mustSend("GET", "/api/overview", ""), &o); err != nil {
		cl.t.Fatal(err)
	}
	port := 0
	for _, l := range o.Listeners {
		switch l.Protocol {
		case "amqp":
			port = l.Port
		case "http/prometheus":
			cl.metrics = "http://127.0.0.1:" + strconv.Itoa(l.Port)
		}
	}
	conn := testclient.ConnectConfig(cl.t, "amqp://admin:admin@127.0.0.1:"+strconv.Itoa(port)+"/contract", amqp.Config{
		Properties: amqp.Table{"connection_name": "contract", "product": "the contract"},
	})
	first := testclient.Open(cl.t, conn)
	second := testclient.Open(cl.t, conn)
	check := func(err error) {
		cl.t.Helper()
		if err != nil {
			cl.t.Fatal(err)
		}
	}
	check(first.Confirm(false))
	for _, q := range []string{"orders", "orders", "orders", "classic"} {
		c, err := first.PublishWithDeferredConfirm("", q, true, false, amqp.Publishing{DeliveryMode: 2, Body: []byte("hello")})
		check(err)
		c.Wait()
	}
	_, err := second.QueueDeclare("exclusive", false, true, true, false, nil)
	check(err)
	check(second.Qos(1, 0, false))
	for _, q := range []string{"orders", "exclusive", "temporary"} {
		_, err := second.Consume(q, "of "+q, false, false, false, false, amqp.Table{"of": q})
		check(err)
	}
	cl.awaitStats()
	name := cl.connectionName()
	cl.pathReplacer = strings.NewReplacer("{node}", url.PathEscape(o.Node), "{port}", strconv.Itoa(port), "{connection}", url.PathEscape(name), "{channel}", url.PathEscape(name)+"%20(2)")
	var nodes []struct{ Name string }
	if err := json.Unmarshal(cl.mustSend("GET", "/api/nodes", ""), &nodes); err != nil {
		cl.t.Fatal(err)
	}
	replacements := []string{name, "{connection}"}
	for _, n := range nodes {
		replacements = append(replacements, n.Name, "{node}")
	}
	cl.responseReplacer = strings.NewReplacer(replacements...)
}

// expectedStats lists text that responses contain once the broker's statistics include the traffic created by
// client.connect. RabbitMQ adds the fields gradually over several seconds.
var expectedStats = []struct{ path, text string }{
	{"queues/contract/orders", `"messages":3`}, {"queues/contract/orders", `"messages_unacknowledged":1`}, {"queues/contract/orders", `"consumers":1`},
	{"connections", "the contract"}, {"channels", `"consumer_count":3`},
}

var expectedRabbitMQStats = []struct{ path, text string }{
	{"queues/contract/orders", "message_stats"}, {"queues/contract/classic", "message_stats"}, {"queues/contract/exclusive", "message_bytes"},
	{"queues/contract/temporary", "message_bytes"}, {"queues/a%2Fb%20c", "message_bytes"},
	{"connections", "recv_oct_details"}, {"channels", "message_stats"}, {"nodes", "cluster_links"}, {"overview", "deliver_get"}, {"vhosts", "recv_oct"},
}

// awaitStats waits until the broker's responses contain the expected statistics.
func (cl *client) awaitStats() {
	cl.t.Helper()
	expected := expectedStats
	if bytes.Contains(cl.mustSend("GET", "/api/overview", ""), []byte("RabbitMQ")) {
		expected = append(expected, expectedRabbitMQStats...)
	}
	for _, c := range expected {
		var body []byte
		harness.Await(cl.t, c.text+" appears in "+c.path, func() bool {
			body = cl.mustSend("GET", "/api/"+c.path, "")
			return bytes.Contains(body, []byte(c.text))
		}, func() string { return string(body) })
	}
}

// connectionName returns the broker's name for the test's connection.
func (cl *client) connectionName() string {
	cl.t.Helper()
	var all []struct {
		Name  string
		VHost string
	}
	if err := json.Unmarshal(cl.mustSend("GET", "/api/connections", ""), &all); err != nil {
		cl.t.Fatal(err)
	}
	for _, c := range all {
		if c.VHost == "contract" {
			return c.Name
		}
	}
	cl.t.Fatalf("no connection to the contract vhost among %+v", all)
	return ""
}
