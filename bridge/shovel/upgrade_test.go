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
	"warren/test/sim/linktest"
)

// storedHost runs a shovel of local URIs from a given state.
type storedHost struct {
	bridge.Host
	cluster *linktest.Cluster
	state   []byte
	down    bool
}

func (h *storedHost) Dial(ctx context.Context, uris []uri.URI) (*client.Conn, uri.URI, error) {
	if h.down {
		return nil, uris[0], errors.New("the broker is down")
	}
	nc, err := h.cluster.DialAMQP(ctx, h.cluster.Node(0))
	if err != nil {
		return nil, uris[0], err
	}
	conn, err := client.Open(ctx, nc, client.Config{VHost: uris[0].VHost(), User: "guest", Password: "guest"})
	return conn, uris[0], err
}

func (h *storedHost) Save(_ context.Context, state []byte) error {
	h.state = state
	return nil
}

func (*storedHost) View() (*meta.View, <-chan struct{}) { return meta.New().View(), nil }

func (h *storedHost) State() []byte               { return h.state }
func (*storedHost) Report(func(*bridge.Progress)) {}
func (*storedHost) ClusterName() string           { return "" }
func (*storedHost) Log() *slog.Logger             { return slog.New(slog.DiscardHandler) }

// run runs a shovel from amq.fanout until it fails or is idle.
func (h *storedHost) run(t *testing.T, source, destination string) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	value := `{"src-uri":"` + source + `","src-exchange":"amq.fanout","dest-uri":"` + destination + `","dest-queue":"out","deduplicate":false}`
	t.Log(shovel.NewLink(&meta.Parameter{VHost: "/", Name: "s", Value: value}).Run(ctx, h))
}

// The state of meta.LevelLinks has no URI, so only the definition says where its queue is.
func TestUpgradeWhileTheSourceIsDownRemembersItsQueue(t *testing.T) {
	onNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.Do(http.MethodPut, "/api/vhosts/other", object{}, nil)
		c.Do(http.MethodPut, "/api/permissions/other/guest", object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
		h := &storedHost{cluster: c}
		h.run(t, "amqp://", "amqp:///missing")
		c.Publish("amq.fanout", "", "backlog")
		var stored object
		if err := json.Unmarshal(h.state, &stored); err != nil {
			t.Fatal(err)
		}
		h.state, _ = json.Marshal(object{"terms": stored["terms"], "remaining": -1, "binding": stored["binding"]})

		h.down = true
		h.run(t, "amqp://", "amqp://")
		h.down = false
		h.run(t, "amqp:///other", "amqp://")
		expect(t, c.Drain("out", 0), "backlog")
	})
}
