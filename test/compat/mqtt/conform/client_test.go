package conform

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"warren/test/harness/mqtt"
)

const (
	patience      = 30 * time.Second // for any packet
	sessionExpiry = 300              // seconds
	markerPayload = "marker"
)

// tester runs one case in one protocol version. Its topics and client IDs are unique, and each of its connections
// goes to the next node.
type tester struct {
	*testing.T
	version   mqtt.Version
	addresses []string
	name      string
	ids       int
	dials     int
}

func newTester(t *testing.T, v mqtt.Version, addresses []string) *tester {
	name := rand.Text()[:12]
	return &tester{T: t, version: v, addresses: addresses, name: name, dials: int(name[0])}
}

func (t *tester) topic(suffix string) string { return t.name + "/" + suffix }

func (t *tester) newID() string {
	t.ids++
	return fmt.Sprint(t.name, t.ids)
}

// message returns a PUBLISH for one of the case's topics.
func (t *tester) message(suffix, payload string, qos byte, properties ...mqtt.Property) mqtt.Packet {
	return mqtt.Packet{Type: mqtt.Publish, Topic: t.topic(suffix), Payload: []byte(payload), QoS: qos, Properties: properties}
}

func retained(p mqtt.Packet) mqtt.Packet {
	p.Retain = true
	return p
}

func (t *tester) equal(what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s = %.2000v, want %.2000v", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// pass lets one of the protocol's intervals elapse.
func pass(d time.Duration) { <-time.After(d) }

// client is a connection that fails the test on any unexpected packet.
type client struct {
	*tester
	socket  net.Conn
	conn    *mqtt.Conn
	connAck mqtt.Packet
	lastID  uint16
	early   []mqtt.Packet // PUBLISH and PUBREL packets that arrived while another type was expected
}

func (t *tester) dial() *client {
	t.Helper()
	t.dials++
	socket, err := net.DialTimeout("tcp", t.addresses[t.dials%len(t.addresses)], patience)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	return &client{tester: t, socket: socket, conn: mqtt.NewConn(socket, t.version, 4096)}
}

// tryConnect sends a CONNECT with the fields of p, and reads the CONNACK.
func (t *tester) tryConnect(p mqtt.Packet) *client {
	t.Helper()
	c := t.dial()
	p.Type = mqtt.Connect
	c.send(p)
	c.connAck = c.read()
	t.equal("the first packet", c.connAck.Type, mqtt.ConnAck)
	return c
}

func (t *tester) connectWith(p mqtt.Packet) *client {
	t.Helper()
	c := t.tryConnect(p)
	if c.connAck.Reason != 0 {
		t.Fatalf("the connection is refused: %v", c.connAck)
	}
	return c
}

// connect starts a session that ends with its connection.
func (t *tester) connect(properties ...mqtt.Property) *client {
	t.Helper()
	return t.connectWith(mqtt.Packet{ClientID: t.newID(), Clean: true, Properties: properties})
}

// resume starts or resumes a persistent session.
func (t *tester) resume(id string, properties ...mqtt.Property) *client {
	t.Helper()
	return t.connectWith(mqtt.Packet{ClientID: id, Properties: append(properties, mqtt.Number(mqtt.SessionExpiry, sessionExpiry))})
}

// connector starts a new session.
type connector func(...mqtt.Property) *client

// bothSessions returns a case that runs with a transient session, and again with a persistent one.
func bothSessions(run func(t *tester, connect connector)) func(*tester) {
	return func(outer *tester) {
		outer.Run("transient", func(inner *testing.T) {
			t := newTester(inner, outer.version, outer.addresses)
			run(t, t.connect)
		})
		outer.Run("persistent", func(inner *testing.T) {
			t := newTester(inner, outer.version, outer.addresses)
			run(t, func(properties ...mqtt.Property) *client { return t.resume(t.newID(), properties...) })
		})
	}
}

// retain publishes retained messages, and removes them at the end of the case.
func (t *tester) retain(messages ...mqtt.Packet) *client {
	t.Helper()
	c := t.connect()
	for _, m := range messages {
		c.publish(retained(m))
		t.Cleanup(func() { c.publish(mqtt.Packet{Type: mqtt.Publish, Topic: m.Topic, QoS: 1, Retain: true}) })
	}
	c.publish(t.message("barrier", "", 1)) // QoS 0 has no acknowledgement
	return c
}

func (c *client) send(packets ...mqtt.Packet) {
	c.Helper()
	if err := c.conn.Send(packets...); err != nil {
		c.Fatal(err)
	}
}

func (c *client) tryRead() (mqtt.Packet, error) {
	_ = c.socket.SetReadDeadline(time.Now().Add(patience)) // the read reports a closed socket
	p, err := c.conn.Read()
	p.Payload, p.Reasons = bytes.Clone(p.Payload), bytes.Clone(p.Reasons)
	return p, err
}

func (c *client) read() mqtt.Packet {
	c.Helper()
	p, err := c.tryRead()
	if err != nil {
		c.Fatalf("no packet arrived: %v", err)
	}
	return p
}

// expect returns the next packet of a type. Only deliveries may precede it.
func (c *client) expect(want mqtt.Type) mqtt.Packet {
	c.Helper()
	if i := slices.IndexFunc(c.early, func(p mqtt.Packet) bool { return p.Type == want }); i >= 0 {
		p := c.early[i]
		c.early = slices.Delete(c.early, i, i+1)
		return p
	}
	for {
		p := c.read()
		if p.Type == want {
			return p
		}
		if p.Type != mqtt.Publish && p.Type != mqtt.PubRel {
			c.Fatalf("received %v, want %v", p, want)
		}
		c.early = append(c.early, p)
	}
}

// call sends a request, with a new packet ID if it has none, and returns the response.
func (c *client) call(request mqtt.Packet, want mqtt.Type) mqtt.Packet {
	c.Helper()
	if request.ID == 0 {
		c.lastID++
		request.ID = c.lastID
	}
	c.send(request)
	response := c.expect(want)
	c.equal(fmt.Sprint("the packet ID of ", want), response.ID, request.ID)
	return response
}

// publish sends each message and completes its exchange.
func (c *client) publish(messages ...mqtt.Packet) {
	c.Helper()
	for _, m := range messages {
		var response mqtt.Packet
		switch m.QoS {
		case 0:
			c.send(m)
		case 1:
			response = c.call(m, mqtt.PubAck)
		case 2:
			if response = c.call(m, mqtt.PubRec); response.Reason < mqtt.Failure {
				response = c.call(mqtt.Packet{Type: mqtt.PubRel, ID: response.ID}, mqtt.PubComp)
			}
		}
		if response.Reason >= mqtt.Failure {
			c.Fatalf("%v is refused: %v", m, response)
		}
	}
}

// subscribe subscribes to a filter, and requires the QoS in the options to be granted.
func (c *client) subscribe(filter string, options byte, properties ...mqtt.Property) *client {
	c.Helper()
	ack := c.call(mqtt.Packet{Type: mqtt.Subscribe, Filters: []mqtt.Filter{{Text: filter, Options: options}}, Properties: properties}, mqtt.SubAck)
	c.equal("the granted QoS", ack.Reasons, []byte{options & 3})
	return c
}

func (c *client) unsubscribe(filters ...string) (reasons []byte) {
	c.Helper()
	request := mqtt.Packet{Type: mqtt.Unsubscribe}
	for _, f := range filters {
		request.Filters = append(request.Filters, mqtt.Filter{Text: f})
	}
	return c.call(request, mqtt.UnsubAck).Reasons
}

// acknowledge completes the exchange of a delivery.
func (c *client) acknowledge(p mqtt.Packet) {
	c.Helper()
	switch p.QoS {
	case 1:
		c.send(mqtt.Packet{Type: mqtt.PubAck, ID: p.ID})
	case 2:
		c.call(mqtt.Packet{Type: mqtt.PubRec, ID: p.ID}, mqtt.PubRel)
		c.send(mqtt.Packet{Type: mqtt.PubComp, ID: p.ID})
	}
}

// receive returns the next delivery, which it has acknowledged.
func (c *client) receive() mqtt.Packet {
	c.Helper()
	p := c.expect(mqtt.Publish)
	c.acknowledge(p)
	return p
}

// receiveLike is like receive, and compares the topic, payload, QoS and retain flag with those of want.
func (c *client) receiveLike(want mqtt.Packet) mqtt.Packet {
	c.Helper()
	got := c.receive()
	if got.Topic != want.Topic || !bytes.Equal(got.Payload, want.Payload) || got.QoS != want.QoS || got.Retain != want.Retain {
		c.Fatalf("received %v, want %v", got, want)
	}
	return got
}

// drain returns all deliveries that precede a marker, which the publisher sends.
func (c *client) drain(publisher *client) (deliveries []mqtt.Packet) {
	c.Helper()
	marker := mqtt.Packet{Type: mqtt.Publish, Topic: c.newID(), Payload: []byte(markerPayload), QoS: 1}
	c.subscribe(marker.Topic, 1)
	publisher.publish(marker)
	for p := c.receive(); p.Topic != marker.Topic; p = c.receive() {
		if string(p.Payload) != markerPayload { // a wildcard can match other markers
			deliveries = append(deliveries, p)
		}
	}
	return deliveries
}

// expectOnly requires exactly these payloads, in any order, before a marker from the publisher.
func (c *client) expectOnly(publisher *client, want ...string) {
	c.Helper()
	var got []string
	for _, p := range c.drain(publisher) {
		got = append(got, string(p.Payload))
	}
	c.equal("the payloads", slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)))
}

func (c *client) ping() {
	c.Helper()
	c.send(mqtt.Packet{Type: mqtt.PingReq})
	c.expect(mqtt.PingResp)
}

// disconnect sends DISCONNECT, and waits until the server has closed the connection.
func (c *client) disconnect(properties ...mqtt.Property) {
	c.Helper()
	c.send(mqtt.Packet{Type: mqtt.Disconnect, Properties: properties})
	c.awaitClose()
}

// awaitClose returns the packets that arrive until the server closes the connection.
func (c *client) awaitClose() (packets []mqtt.Packet) {
	c.Helper()
	for {
		p, err := c.tryRead()
		if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, mqtt.ErrMalformed) {
			c.Fatalf("after %v, the connection is not closed: %v", packets, err)
		}
		if err != nil {
			c.socket.Close()
			return packets
		}
		packets = append(packets, p)
	}
}

// expectClose requires the server to close the connection. It may first report a failure, which must have one of
// the reasons, if any are given.
func (c *client) expectClose(reasons ...byte) {
	c.Helper()
	allowed := mqtt.Disconnect
	if c.connAck.Type == 0 {
		allowed = mqtt.ConnAck
	}
	for i, p := range c.awaitClose() {
		if i > 0 || p.Type != allowed || p.Reason == 0 || c.version == mqtt.V5 && len(reasons) > 0 && !slices.Contains(reasons, p.Reason) {
			c.Fatalf("received %v, want the end of the connection with a reason of [% x]", p, reasons)
		}
	}
}

func (c *client) expectSession(present bool) *client {
	c.Helper()
	if c.version != mqtt.V31 { // it has no such flag
		c.equal("session present", c.connAck.SessionPresent, present)
	}
	return c
}
