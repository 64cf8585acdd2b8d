package management

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
	"warren/test/harness/client"
)

// apiField returns the value at a path of field names in an HTTP API response, or nil if there is none. In a
// list it follows the first item.
func apiField(r *nodetest.Node, path, fields string) (v any) {
	r.T.Helper()
	code, body := r.HTTPCall(http.MethodGet, path, "guest")
	if err := json.Unmarshal(body, &v); code != http.StatusOK || err != nil {
		r.T.Fatalf("GET %s: %d %s", path, code, body)
	}
	for name := range strings.FieldsSeq(fields) {
		if list, ok := v.([]any); ok && len(list) > 0 {
			v = list[0]
		}
		o, _ := v.(map[string]any)
		v = o[name]
	}
	return v
}

func TestClusterChurnCountsEachQueueOnce(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		ch := two.Channel()
		for _, name := range []string{"a", "a", "b"} {
			nodetest.Declare(t, ch, name)
		}
		if _, err := ch.QueueDeclarePassive("a", true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if code, body := one.HTTPCall(http.MethodDelete, "/api/queues/%2F/b", "guest"); code != http.StatusNoContent {
			t.Fatalf("%d %s", code, body)
		}
		for name, want := range map[string]float64{"queue_declared": 3, "queue_created": 2, "queue_deleted": 1, "connection_created": 1, "channel_created": 1} {
			if got := apiField(two, "/api/overview", "churn_rates "+name); got != want {
				t.Errorf("%s is %v, want %v", name, got, want)
			}
		}
	})
}

func TestRestartDoesNotCountQueuesAsCreated(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		n := nodetest.Start(t, cfg).AwaitReady()
		nodetest.Declare(t, n.Channel(), "q")
		n.Stop()
		if got := nodetest.Start(t, cfg).AwaitReady().Reporter.Stats().QueuesCreated; got != 0 {
			t.Errorf("%d queues were counted as created, want 0", got)
		}
	})
}

func TestContextsListManagementPort(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		for _, path := range []string{"/api/overview", "/api/nodes"} {
			if port, _ := apiField(n, path, "contexts port").(string); !strings.HasSuffix(n.HTTP, ":"+port) {
				t.Errorf("%s lists port %q, want the port of %s", path, port, n.HTTP)
			}
		}
	})
}

func TestVHostStateOnStoppedNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		nodetest.Start(t, nodetest.JoinConfig(t, "three", one)).AwaitReady().Stop()
		nodetest.Await(t, "the node to be shown as down", func() bool { return apiField(one, "/api/vhosts", "cluster_state three") == "nodedown" })
		if got := apiField(one, "/api/vhosts/%2F", "cluster_state two"); got != "running" {
			t.Errorf("the state on a running node is %v, want running", got)
		}
	})
}

func TestConsumerAndTransactionFields(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := client.Open(t, n.Dial("only"))
		nodetest.Declare(t, ch, "q")
		deliveries, err := ch.Consume("q", "sole", false, true, false, false, amqp091.Table{"x-consumer-timeout": 90_000})
		send := func() error {
			return ch.Publish("", "q", false, false, amqp091.Publishing{Timestamp: time.Unix(1234, 0)})
		}
		if err := errors.Join(err, send(), ch.Tx(), send(), send(), (<-deliveries).Ack(false), ch.Qos(1, 0, false)); err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			path, field string
			want        any
		}{
			{"/api/channels", "messages_uncommitted", 2.0}, {"/api/channels", "acks_uncommitted", 1.0},
			{"/api/consumers", "exclusive", true}, {"/api/consumers", "consumer_timeout", 90_000.0},
			{"/api/queues/%2F/q", "exclusive_consumer_tag", "sole"}, {"/api/queues", "head_message_timestamp", 1234.0},
		} {
			if got := apiField(n, tt.path, tt.field); got != tt.want {
				t.Errorf("%s of %s is %v, want %v", tt.field, tt.path, got, tt.want)
			}
		}
		if err := ch.TxRollback(); err != nil {
			t.Fatal(err)
		}
		if got := apiField(n, "/api/channels", "messages_uncommitted"); got != 0.0 {
			t.Errorf("%v messages are uncommitted after a rollback", got)
		}
	})
}
