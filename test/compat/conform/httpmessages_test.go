package conform

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"testing"

	"warren/test/harness"
	"warren/test/harness/client"
)

// apiRequest sends a request to a node as guest, checks the status and returns the body.
func apiRequest(t *testing.T, n *harness.Node, method, path, body string, want int) string {
	t.Helper()
	return string(bytes.TrimSpace(client.Guest(n.HTTP()+"/api").WithClient(http.DefaultClient).Want(t, want, method, path, body)))
}

// Each step uses a different node of the cluster.
func TestHTTPPublishAndGet(t *testing.T) {
	if !onWarren() || os.Getenv(harness.BinaryEnv) == "" {
		t.Skip("needs to start its own Warren cluster")
	}
	t.Parallel()
	c := harness.Start(t, 3)
	request := func(node int, method, path, body string, want int) string {
		t.Helper()
		return apiRequest(t, c.Node(node), method, path, body, want)
	}
	request(1, "PUT", "/queues/%2F/q", `{"durable":true}`, 201)
	const message = `{"properties":{"delivery_mode":2,"headers":{"n":1}},"routing_key":"%s","payload":"aGk=","payload_encoding":"base64"}`
	if got := request(2, "POST", "/exchanges/%2F/amq.default/publish", string(bytes.Replace([]byte(message), []byte("%s"), []byte("q"), 1)), 200); got != `{"routed":true}` {
		t.Errorf("publish = %s, want routed", got)
	}
	if got := request(2, "POST", "/exchanges/%2F/amq.default/publish", string(bytes.Replace([]byte(message), []byte("%s"), []byte("nowhere"), 1)), 200); got != `{"routed":false}` {
		t.Errorf("publish to a missing queue = %s, want not routed", got)
	}
	for _, tt := range []struct {
		mode        string
		count       int
		redelivered bool
	}{{"ack_requeue_true", 1, false}, {"reject_requeue_true", 1, true}, {"ack_requeue_false", 1, true}, {"ack_requeue_true", 0, false}} {
		var got []struct {
			Payload, Encoding string
			Redelivered       bool
			Bytes             int `json:"payload_bytes"`
			Properties        struct {
				Mode    int            `json:"delivery_mode"`
				Headers map[string]int `json:"headers"`
			}
		}
		text := request(3, "POST", "/queues/%2F/q/get", `{"count":5,"ackmode":"`+tt.mode+`","encoding":"auto"}`, 200)
		if err := json.Unmarshal([]byte(text), &got); err != nil || len(got) != tt.count {
			t.Fatalf("%s: %s (%v), want %d messages", tt.mode, text, err, tt.count)
		}
		if tt.count == 1 && (got[0].Payload != "hi" || got[0].Bytes != 2 || got[0].Redelivered != tt.redelivered || got[0].Properties.Mode != 2 || got[0].Properties.Headers["n"] != 1) {
			t.Errorf("%s: %s", tt.mode, text)
		}
	}
	request(3, "POST", "/queues/%2F/q/get", `{"count":1}`, 400)
}
