package resource

import (
	"bytes"
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/managementtest"
	"warren/mq"
)

// messageNode records the published messages, and returns the same message for every get.
type messageNode struct {
	*managementtest.Node
	published    []*mq.Publish
	delivery     mq.Content
	settledCount int
}

func (n *messageNode) Session(context.Context, mq.User, string) (api.Client, error) {
	return &fakeClient{node: n}, nil
}

type fakeClient struct {
	api.Client // nil: only the methods below are implemented
	node       *messageNode
}

func (c *fakeClient) Publish(_ context.Context, p *mq.Publish) (mq.Outcome, error) {
	c.node.published = append(c.node.published, p)
	return mq.Confirmed, nil
}

func (c *fakeClient) Get(context.Context, string, bool) (mq.Delivery, bool, error) {
	return mq.Delivery{Content: c.node.delivery}, true, nil
}

func (c *fakeClient) Settle(_ context.Context, s mq.Settlement) error {
	c.node.settledCount += len(s.Held)
	return nil
}

func (c *fakeClient) Flush() {}

func (c *fakeClient) Close() error { return nil }

func TestPublishRejectsInvalidProperties(t *testing.T) {
	n := &messageNode{Node: newTestNode()}
	h := handlerFor(n, "guest", "administrator")
	publish := func(properties string, want int) {
		t.Helper()
		doRequest(t, h, "POST", "/api/exchanges/%2F/amq.topic/publish", `{"routing_key":"k","payload":"","payload_encoding":"string","properties":{`+properties+`}}`, want)
	}
	for _, properties := range []string{
		`"correlation_id":"` + strings.Repeat("x", 256) + `"`, `"priority":256`, `"priority":-1`, `"delivery_mode":258`,
		`"expiration":"9223372036854775807"`, `"headers":{"x":"` + strings.Repeat("x", 131_072) + `"}`,
	} {
		publish(properties, 400)
	}
	if len(n.published) > 0 {
		t.Errorf("%d invalid messages were published", len(n.published))
	}
	publish(`"correlation_id":"`+strings.Repeat("x", 255)+`","priority":255,"delivery_mode":2,"expiration":"315360000000"`, 200)
	if len(n.published) != 1 || n.published[0].Priority != 255 || !n.published[0].Persistent || n.published[0].ExpirationMs != 315_360_000_000 {
		t.Errorf("published %+v", n.published)
	}
}

func TestGetStopsAtResponseSizeLimit(t *testing.T) {
	n := &messageNode{Node: newTestNode(), delivery: append(mq.NewContent("", "q", []byte{0, 0}, getBytesMax/2), make([]byte, getBytesMax/2)...)}
	n.DeclareIn("q", 1)
	getAndCount := func(extraFields string) int {
		n.settledCount = 0
		w := httptest.NewRecorder()
		body := `{"count":5,"ackmode":"ack_requeue_false","encoding":"base64"` + extraFields + `}`
		handlerFor(n, "guest", "administrator").ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "POST", "/api/queues/%2F/q/get", strings.NewReader(body)))
		if got := bytes.Count(w.Body.Bytes(), []byte(`"payload":`)); got != n.settledCount {
			t.Errorf("%d messages returned, but %d settled", got, n.settledCount)
		}
		return n.settledCount
	}
	if got := getAndCount(""); got != 2 {
		t.Errorf("%d messages in one response, want 2", got)
	}
	if got := getAndCount(`,"truncate":10`); got != 5 {
		t.Errorf("%d truncated messages, want all 5", got)
	}
}
