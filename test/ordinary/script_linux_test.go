package ordinary

import (
	"net/http"
	"net/url"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// A deployment's script starts the nodes in order, waits for the port check, and then uses the first node at once.
func TestSetUpScript(t *testing.T) {
	c := harness.New(t, nodeCount)
	first := c.Node(1)
	passes := func(check string) bool {
		_, err := first.Ctl(check)
		return err == nil
	}

	first.Start()
	harness.Await(t, "check_running passes on the first node alone", func() bool { return passes("check_running") }, nil)
	passedAlone := passes("check_port_connectivity")

	// The application connects only once. It may have to wait for the other nodes, which start meanwhile.
	connected := make(chan error, 1)
	go func() {
		for passed := passedAlone; !passed && t.Context().Err() == nil; {
			passed = passes("check_port_connectivity")
		}
		connected <- declareOnce(first.URL())
	}()
	c.Node(2).Start()
	c.Node(3).Start()
	harness.Await(t, "check_port_connectivity passes", func() bool { return len(connected) > 0 }, nil)
	if err := <-connected; err != nil {
		t.Errorf("the port check passed, but a client was not served: %v", err)
	}

	c.WaitReady()
	api := client.Guest(first.HTTP() + "/api/")
	t.Run("health", func(t *testing.T) { checkHealthAnswers(t, api) })
	t.Run("verbatim-keys", func(t *testing.T) { checkBindingsGoByKey(t, api, "verbatim", func(key string) string { return key }) })
	t.Run("escaped-keys", func(t *testing.T) { checkBindingsGoByKey(t, api, "escaped", url.PathEscape) })
}

func declareOnce(address string) error {
	conn, err := amqp091.Dial(address)
	if err != nil {
		return err
	}
	defer conn.Close()

	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	_, err = ch.QueueDeclare("jobs", true, false, false, false, nil)
	return err
}

// checkHealthAnswers compares whole bodies, as Spring does before it runs a project's tests with a broker.
func checkHealthAnswers(t *testing.T, api client.API) {
	const want = `{"status":"ok"}`
	for _, path := range []string{"aliveness-test/%2F", "health/checks/alarms", "health/checks/local-alarms", "health/checks/virtual-hosts"} {
		if body := api.Must(t, http.MethodGet, path, nil); string(body) != want {
			t.Errorf("%s answers %q, want %q", path, body, want)
		}
	}
}

// checkBindingsGoByKey deletes each binding of a new queue by its listed properties_key. Ansible appends that key to the
// path as it is, and other clients escape it.
func checkBindingsGoByKey(t *testing.T, api client.API, queue string, escape func(string) string) {
	path := "bindings/%2F/e/amq.headers/q/" + queue
	api.Must(t, http.MethodPut, "queues/%2F/"+queue, map[string]any{"durable": true})
	for _, routingKey := range []string{"", "orders", "#", "orders.*", "eu/orders 100%"} {
		for _, arguments := range []map[string]any{{}, {"x-match": "all", "kind": "order"}} {
			api.Must(t, http.MethodPost, path, map[string]any{"routing_key": routingKey, "arguments": arguments})
		}
	}

	var bindings []struct {
		Key string `json:"properties_key"`
	}
	api.Decode(t, http.StatusOK, http.MethodGet, path, nil, &bindings)
	for _, b := range bindings {
		if r := api.Do(t, http.MethodDelete, path+"/"+escape(b.Key), nil); r.StatusCode != http.StatusNoContent {
			t.Errorf("the deletion of %s answers %s", b.Key, r.Status)
		}
	}

	api.Decode(t, http.StatusOK, http.MethodGet, path, nil, &bindings)
	if len(bindings) > 0 {
		t.Errorf("these bindings remain: %v", bindings)
	}
}
