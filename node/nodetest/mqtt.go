package nodetest

import (
	"net"
	"testing"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/node/listener"
)

// PortAddress returns the address of one of the node's ports.
func (r *Node) PortAddress(use listener.Use, index int) string {
	return r.Ports.For(use)[index].Addr().String()
}

// DialMQTT connects to the MQTT port, and sends nothing.
func (r *Node) DialMQTT() net.Conn {
	r.T.Helper()
	nc, err := r.DialTCP("tcp", r.PortAddress(listener.MQTT, 0))
	if err != nil {
		r.T.Fatal(err)
	}
	r.T.Cleanup(func() { nc.Close() })
	return nc
}

// TryMQTT sends a CONNECT of version 5.0 on a connection, and returns the reason in the CONNACK.
func TryMQTT(t *testing.T, nc net.Conn, p *wire.Connect) (*mqtttest.Client, wire.Reason) {
	t.Helper()
	_ = nc.SetDeadline(time.Now().Add(WaitTimeout))
	c := mqtttest.New(nc, wire.V5)
	p.Version = wire.V5
	ack, err := c.Connect(p)
	if err != nil {
		t.Fatal(err)
	}
	return c, ack.Reason
}

// MustConnectMQTT is TryMQTT, and fails the test if the client is refused.
func MustConnectMQTT(t *testing.T, nc net.Conn, p *wire.Connect) *mqtttest.Client {
	t.Helper()
	c, reason := TryMQTT(t, nc, p)
	if reason != wire.Success {
		t.Fatalf("client %q was refused: %v", p.ClientID, reason)
	}
	return c
}

// PersistentConnect returns a CONNECT for a session that lasts an hour.
func PersistentConnect(clientID, user, password string) *wire.Connect {
	return &wire.Connect{ClientID: clientID, User: user, Password: password, Properties: wire.Properties{}.WithInt(wire.SessionExpiryInterval, 3600)}
}

// ExchangeMQTT sends a packet, and returns the response.
func ExchangeMQTT[P wire.Packet](t *testing.T, c *mqtttest.Client, p wire.Packet) P {
	t.Helper()
	if err := c.Send(p); err != nil {
		t.Fatal(err)
	}
	response, err := mqtttest.Expect[P](c)
	if err != nil {
		t.Fatal(err)
	}
	return response
}

// RetainMQTT publishes a retained message, and waits for its acknowledgement.
func RetainMQTT(t *testing.T, c *mqtttest.Client, topic, payload string) {
	t.Helper()
	ack := ExchangeMQTT[*wire.Ack](t, c, &wire.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 1, ID: 1, Retain: true})
	if ack.Reason != wire.Success && ack.Reason != wire.NoMatchingSubscribers {
		t.Fatalf("the publish to %q was refused: %v", topic, ack.Reason)
	}
}
