package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/internal/tuning"
	"warren/node/settings"
)

// The new nodes get the compacted queue from snapshots, and the last one reads it from its own disk.
func TestRetainedMessagesOutliveAllTheirNodes(t *testing.T) {
	const topics, port = 40, 1883
	cfg := Config{Seed: 1, Nodes: 1, Groups: 1, Limits: tuning.Limits{QueueSnapshotEntries: 16, QueueTrailingEntries: 1, ChunkBytes: 256}}
	cfg.Configure = func(c *settings.Config) {
		c.MQTT.Listen = strings.Replace(c.AMQPListen, ":5672", fmt.Sprint(":", port), 1)
	}
	simulate(t, cfg, func(t *testing.T, c *Cluster) {
		check := func(_ any, err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		connect := func(m *machine) *mqtttest.Client {
			c.sleep(20 * time.Second)
			conn, err := c.Dial(t.Context(), m.number, port)
			check(nil, err)
			check(nil, conn.SetDeadline(time.Now().Add(time.Minute)))
			client := mqtttest.New(conn, wire.V311)
			check(client.Connect(&wire.Connect{Version: wire.V311, CleanStart: true, HasUser: true, User: "guest", HasPassword: true, Password: "guest"}))
			return client
		}
		first := c.member(0)
		publisher := connect(first)
		for i := range 2 * topics {
			check(nil, publisher.Send(&wire.Publish{Topic: fmt.Appendf(nil, "t/%02d", i%topics), Payload: fmt.Append(nil, i), QoS: 1, ID: 1, Retain: true}))
			check(mqtttest.Expect[*wire.Ack](publisher))
		}
		publisher.Conn.Close()
		if !c.joinNodes(1, 0) || !c.shrink(first, c.member(1)) {
			t.Fatal("the node was not replaced")
		}
		last := c.member(0)
		c.crash(powerOff, last)
		c.release(last)
		subscriber := connect(last)
		defer subscriber.Conn.Close()
		check(nil, subscriber.Send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "t/+"}}}))
		check(mqtttest.Expect[*wire.Suback](subscriber))
		for i := range topics {
			p, err := mqtttest.Expect[*wire.Publish](subscriber)
			if check(nil, err); string(p.Topic) != fmt.Sprintf("t/%02d", i) || string(p.Payload) != fmt.Sprint(topics+i) {
				t.Fatalf("message %d is %s = %s", i, p.Topic, p.Payload)
			}
		}
		check(nil, c.runCommand(last, "delete_vhost", "/")) // simulate checks that its memory is freed
	})
}
