package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/internal/simtime"
	"warren/node/settings"
	testclient "warren/test/harness/client"
	"warren/test/sim/cluster"
)

const port = 1883

// withNode runs a test against a real node on a simulated network, in simulated time.
func withNode(t *testing.T, configure func(*settings.Config), test func(*testing.T, *cluster.Cluster)) {
	simtime.Test(t, func(t *testing.T) {
		c, err := cluster.Start(cluster.Config{Seed: 1, Nodes: 1, Groups: 1, Configure: func(cfg *settings.Config) {
			cfg.MQTT.Listen = strings.Replace(cfg.AMQPListen, ":5672", fmt.Sprint(":", port), 1)
			configure(cfg)
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Stop()
		test(t, c)
	})
}

// exchange sends packets on a new connection, and describes the next n packets.
func exchange(t *testing.T, c *cluster.Cluster, n int, packets ...wire.Packet) (got []string) {
	t.Helper()
	nc, err := c.Dial(t.Context(), 1, port)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(time.Minute))
	client := mqtttest.New(nc, wire.V5)
	for err = client.Send(packets...); err == nil && len(got) < n; {
		var packet wire.Packet
		switch packet, err = client.Next(); p := packet.(type) {
		case *wire.Connack:
			got = append(got, p.Reason.String())
		case *wire.Suback:
			got = append(got, fmt.Sprint(p.Reasons))
		case *wire.Ack:
			got = append(got, p.Reason.String())
		case *wire.Publish:
			got = append(got, string(p.Topic))
		}
	}
	if err != nil {
		t.Fatalf("after %q: %v", got, err)
	}
	return got
}

func TestTopicPermissionsSeeClientIDAndSparkplugKey(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.MQTT.Sparkplug, c.MQTT.KeepUnauthorized = true, true }, func(t *testing.T, c *cluster.Cluster) {
		const pattern = `^spBv1___0\\.{client_id}\\.`
		web, base := c.HTTP(1)
		testclient.Guest(base).WithClient(web).Must(t, "PUT", "/api/topic-permissions/%2f/guest", `{"exchange":"amq.topic","write":"`+pattern+`","read":"`+pattern+`"}`)
		for _, expiry := range []uint32{0, 60} {
			connect := func(id string) *wire.Connect {
				return &wire.Connect{ClientID: id, User: "guest", Password: "guest", Properties: wire.Properties{}.WithInt(wire.SessionExpiryInterval, expiry)}
			}
			subscribe := &wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "spBv1.0/a/#"}, {Filter: "spBv1.0/+/#"}}}
			got := exchange(t, c, 4, connect("a"), subscribe, &wire.Publish{Topic: []byte("spBv1.0/b/x"), QoS: 1, ID: 2}, &wire.Publish{Topic: []byte("spBv1.0/a/x")})
			got = append(got, exchange(t, c, 2, connect("*"), subscribe)...)
			const want = "success, [success not authorized], not authorized, spBv1.0/a/x, success, [not authorized not authorized]"
			if strings.Join(got, ", ") != want {
				t.Errorf("expiry %d: got %q, want %s", expiry, got, want)
			}
		}
	})
}
