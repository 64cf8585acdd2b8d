package conform

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"warren/test/harness"
)

// samplesOf returns the samples of a field in a JSON response, newest first.
func samplesOf(t *testing.T, response, field string) (all []float64) {
	t.Helper()
	var v any
	if err := json.Unmarshal([]byte(response), &v); err != nil {
		t.Fatal(err)
	}
	for name := range strings.SplitSeq(field+"_details.samples", ".") {
		o, _ := v.(map[string]any)
		v = o[name]
	}
	samples, _ := v.([]any)
	for _, s := range samples {
		all = append(all, s.(map[string]any)["sample"].(float64))
	}
	return all
}

// After messages are published through all three nodes, each node must report samples that count the messages
// of all three.
func TestHTTPStatsAggregateAllNodes(t *testing.T) {
	if !onWarren() || os.Getenv(harness.BinaryEnv) == "" {
		t.Skip("needs to start its own Warren cluster")
	}
	t.Parallel()
	c := harness.Start(t, 3)
	apiRequest(t, c.Node(1), "PUT", "/queues/%2F/q", `{"durable":true}`, 201)
	const count = 12
	for i := range count {
		apiRequest(t, c.Node(1+i%3), "POST", "/exchanges/%2F/amq.default/publish", `{"properties":{},"routing_key":"q","payload":"a","payload_encoding":"string"}`, 200)
	}
	for _, tt := range []struct {
		path, field string
		counter     bool // the oldest sample must be 0
	}{
		{"/queues/%2F/q", "message_stats.publish", true},
		{"/queues/%2F/q", "messages", false},
		{"/exchanges/%2F/amq.default", "message_stats.publish_in", true},
		{"/exchanges/%2F/amq.default", "message_stats.publish_out", true},
		{"/overview", "queue_totals.messages_ready", false},
	} {
		for node := 1; node <= 3; node++ {
			response := ""
			harness.Await(t, "samples", func() bool {
				response = apiRequest(t, c.Node(node), "GET", tt.path+"?lengths_age=60&lengths_incr=5&msg_rates_age=60&msg_rates_incr=5", "", 200)
				s := samplesOf(t, response, tt.field)
				return len(s) > 0 && s[0] == count && (!tt.counter || s[len(s)-1] == 0)
			}, func() string { return tt.field + " of " + response })
		}
	}
}
