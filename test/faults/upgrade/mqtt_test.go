package upgrade

import (
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/test/harness"
	"warren/test/harness/mqtt"
)

// mqttSession is a persistent session without a connection.
type mqttSession struct {
	ClientID string
	Queued   mqttMessage // matches the session's subscription
}

type mqttMessage struct {
	Topic   string
	Payload string
	Retain  bool
}

// checkMQTTSession resumes a session, and checks that it has its message and its subscription.
func checkMQTTSession(t *testing.T, address string, want mqttSession) {
	subscriber, present := resumeMQTT(t, address, want.ClientID)
	if !present {
		t.Fatal("the session is not present")
	}
	subscriber.expect(want.Queued)
	next := mqttMessage{Topic: want.Queued.Topic, Payload: "new"}
	connectMQTT(t, address).publish(next)
	subscriber.expect(next)
	subscriber.disconnect()
}

func checkRetainedMessage(t *testing.T, address string, want mqttMessage) {
	subscriber := connectMQTT(t, address)
	subscriber.subscribe(want.Topic)
	subscriber.expect(want)
}

// enableMQTT configures a listener for a node's next start, and returns its address. It lifts the limit on the
// lifetime of sessions, because a fixture is opened at any later date.
// The settings are further lines of its configuration file.
func enableMQTT(t testing.TB, n *harness.Node, settings ...string) string {
	t.Helper()
	address := harness.FreeAddress(t)
	config := "mqtt.listeners.tcp.1 = " + address + "\nmqtt.max_session_expiry_interval_seconds = infinity\n"
	config += strings.Join(settings, "\n")
	file := filepath.Join(t.TempDir(), "warren.conf")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Flags("--config", file)
	return address
}

// mqttClient uses MQTT 5.0 and QoS 1.
type mqttClient struct {
	t      testing.TB
	socket net.Conn
	conn   *mqtt.Conn
}

func dialMQTT(t testing.TB, address string) *mqttClient {
	t.Helper()
	socket := dial(t, address)
	return &mqttClient{t: t, socket: socket, conn: mqtt.NewConn(socket, mqtt.V5, 4<<10)}
}

// connectMQTT connects with a transient session.
func connectMQTT(t testing.TB, address string) *mqttClient {
	t.Helper()
	c := dialMQTT(t, address)
	c.call(mqtt.Packet{Type: mqtt.Connect, Clean: true})
	return c
}

// resumeMQTT connects with a session that never expires, and reports whether the session existed.
func resumeMQTT(t testing.TB, address, clientID string) (c *mqttClient, present bool) {
	t.Helper()
	c = dialMQTT(t, address)
	never := mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, math.MaxUint32)}
	ack := c.call(mqtt.Packet{Type: mqtt.Connect, ClientID: clientID, Properties: never})
	if expiry := ack.Properties.Number(mqtt.SessionExpiry, math.MaxUint32); expiry != math.MaxUint32 {
		t.Fatalf("the session expires after %d s, want never", expiry)
	}
	return c, ack.SessionPresent
}

func (c *mqttClient) call(request mqtt.Packet) mqtt.Packet {
	c.t.Helper()
	response, err := c.conn.Call(request)
	if err != nil {
		c.t.Fatalf("%v: %v", request, err)
	}
	return response
}

func (c *mqttClient) subscribe(filter string) {
	c.t.Helper()
	c.call(mqtt.Packet{Type: mqtt.Subscribe, ID: 1, Filters: []mqtt.Filter{{Text: filter, Options: 1}}})
}

func (c *mqttClient) publish(m mqttMessage) {
	c.t.Helper()
	c.call(mqtt.Packet{
		Type:    mqtt.Publish,
		ID:      1,
		QoS:     1,
		Topic:   m.Topic,
		Payload: []byte(m.Payload),
		Retain:  m.Retain,
	})
}

// expect checks that the next packet is a message, and acknowledges it.
func (c *mqttClient) expect(want mqttMessage) {
	c.t.Helper()
	p, err := c.conn.ReadSuccess()
	got := mqttMessage{Topic: p.Topic, Payload: string(p.Payload), Retain: p.Retain}
	if err != nil || got != want || p.QoS != 1 {
		c.t.Fatalf("received %v, %v; want %+v with QoS 1", p, err, want)
	}
	if err := c.conn.Send(mqtt.Packet{Type: mqtt.PubAck, ID: p.ID}); err != nil {
		c.t.Fatal(err)
	}
}

// disconnect ends the connection, and waits until the node has closed it.
func (c *mqttClient) disconnect() {
	c.t.Helper()
	if err := c.conn.Send(mqtt.Packet{Type: mqtt.Disconnect}); err != nil {
		c.t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, c.socket); err != nil {
		c.t.Fatal(err)
	}
}
