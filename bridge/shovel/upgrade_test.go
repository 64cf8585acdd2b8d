package shovel_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/shovel"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/test/sim/linktest"
)

// fakeHost is a bridge.Host that runs a shovel with local URIs, starting from a given state.
type fakeHost struct {
	bridge.Host
	cluster    *linktest.Cluster
	state      []byte
	brokerDown bool
}

func (h *fakeHost) Dial(ctx context.Context, uris []uri.URI) (*client.Conn, uri.URI, error) {
	if h.brokerDown {
		return nil, uris[0], errors.New("the broker is down")
	}
	nc, err := h.cluster.DialAMQP(ctx, h.cluster.Node(0))
	if err != nil {
		return nil, uris[0], err
	}
	conn, err := client.Open(ctx, nc, client.Config{VHost: uris[0].VHost(), User: "guest", Password: "guest"})
	return conn, uris[0], err
}

func (h *fakeHost) Save(_ context.Context, state []byte) error {
	h.state = state
	return nil
}

func (h *fakeHost) View() (*meta.View, <-chan struct{}) {
	return meta.New().View(), nil
}

func (h *fakeHost) State() []byte               { return h.state }
func (*fakeHost) Report(func(*bridge.Progress)) {}
func (*fakeHost) Clock() wallclock.Clock        { return wallclock.Local() }
func (*fakeHost) ClusterName() string           { return "" }
func (*fakeHost) Log() *slog.Logger             { return slog.New(slog.DiscardHandler) }

// runExchangeShovel runs a shovel from amq.fanout until it fails or is idle.
func (h *fakeHost) runExchangeShovel(t *testing.T, source, destination string) {
	h.runShovel(t, `"src-uri":"`+source+`","src-exchange":"amq.fanout"`, destination)
}

func (h *fakeHost) runShovel(t *testing.T, sourceKeys, destination string) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	value := `{` + sourceKeys + `,"dest-uri":"` + destination + `","dest-queue":"out","deduplicate":false}`
	t.Log(shovel.NewLink(&meta.Parameter{VHost: "/", Name: "s", Value: value}).Run(ctx, h))
}

// A state stored at feature level 11 has no URI, so only the shovel's definition can locate the buffer.
func TestUpgradeWithSourceDownKeepsBuffer(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.Do(http.MethodPut, "/api/vhosts/other", object{}, nil)
		c.Do(http.MethodPut, "/api/permissions/other/guest", object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
		h := &fakeHost{cluster: c}
		h.runExchangeShovel(t, "amqp://", "amqp:///missing")
		c.Publish("amq.fanout", "", "backlog")
		var stored object
		if err := json.Unmarshal(h.state, &stored); err != nil {
			t.Fatal(err)
		}
		h.state, _ = json.Marshal(object{"terms": stored["terms"], "remaining": -1, "binding": stored["buffer"].(map[string]any)["binding"]})

		h.brokerDown = true
		h.runExchangeShovel(t, "amqp://", "amqp://")
		h.brokerDown = false
		h.runExchangeShovel(t, "amqp:///other", "amqp://")
		expectBodies(t, c.Drain("out", 0), "backlog")
	})
}
