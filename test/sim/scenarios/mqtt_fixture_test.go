package scenarios

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/node/settings"
)

// Both durations are in simulated time.
const (
	waitTimeout = time.Minute
	quietPeriod = 500 * time.Millisecond
)

const mqttPort = 1883

// mqttFixture is a cluster that accepts MQTT clients.
type mqttFixture struct {
	*fixture
	clients int // transient clients so far
}

func simulateMQTT(t *testing.T, nodes int, test func(*mqttFixture), configure ...func(*settings.Config)) {
	listen := func(cfg *settings.Config) { cfg.MQTT.Listen = openPort(cfg, mqttPort) }
	simulate(t, nodes, func(f *fixture) { test(&mqttFixture{fixture: f}) }, slices.Insert(configure, 0, listen)...)
}

// forEachKind runs a test on one node, with a transient and with a persistent subscriber.
func forEachKind(t *testing.T, test func(f *mqttFixture, open func(...option) *mqttClient), configure ...func(*settings.Config)) {
	t.Run("transient", func(t *testing.T) {
		simulateMQTT(t, 1, func(f *mqttFixture) { test(f, func(o ...option) *mqttClient { return f.connect(1, o...) }) }, configure...)
	})
	t.Run("persistent", func(t *testing.T) {
		simulateMQTT(t, 1, func(f *mqttFixture) { test(f, func(o ...option) *mqttClient { return f.resume(1, "c", o...) }) }, configure...)
	})
}

func checkEqual[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// list returns one field of each object in a list of the HTTP API.
func (f *mqttFixture) list(path, field string) (values []string) {
	f.t.Helper()
	var objects []map[string]any
	must(0, json.Unmarshal(f.mustRequest("GET", path, ""), &objects))
	for _, o := range objects {
		values = append(values, fmt.Sprint(o[field]))
	}
	slices.Sort(values)
	return values
}

func (f *mqttFixture) expectQueues(want ...string) {
	f.t.Helper()
	checkEqual(f.t, "queues", f.list("queues", "name"), want)
}

func queuePath(name string) string { return "queues/%2f/" + url.PathEscape(name) }

// option changes a CONNECT.
type option func(*wire.Connect)

func with(id wire.PropertyID, n uint32) option {
	return func(p *wire.Connect) { p.Properties = p.Properties.WithInt(id, n) }
}

// as logs in as a user whose password is its name.
func as(user string) option { return func(p *wire.Connect) { p.User, p.Password = user, user } }

func cleanStart(p *wire.Connect) { p.CleanStart = true }

func version311(p *wire.Connect) { p.Version, p.Properties = wire.V311, nil }

// dial sends a CONNECT, and returns a client that has the CONNACK.
func (f *mqttFixture) dial(node int, p *wire.Connect, options []option) (*mqttClient, error) {
	p.Version, p.HasUser, p.HasPassword, p.User, p.Password = wire.V5, true, true, "guest", "guest"
	for _, o := range options {
		o(p)
	}
	conn, err := f.dialPort(node, mqttPort)
	if err != nil {
		return nil, err
	}
	conn.SetReadDeadline(time.Now().Add(waitTimeout))
	c := &mqttClient{Client: mqtttest.New(conn, p.Version), t: f.t}
	c.connack, err = c.Connect(p)
	return c, err
}

// connect starts a transient session.
func (f *mqttFixture) connect(node int, options ...option) *mqttClient {
	f.clients++
	c := must(f.dial(node, &wire.Connect{ClientID: fmt.Sprint("t", f.clients), CleanStart: true}, options))
	checkEqual(f.t, "CONNACK", c.connack.Reason, wire.Success)
	return c
}

// tryResume starts or resumes a persistent session. The CONNACK may be a refusal.
func (f *mqttFixture) tryResume(node int, id string, options ...option) (*mqttClient, error) {
	return f.dial(node, &wire.Connect{ClientID: id, Properties: wire.Properties(nil).WithInt(wire.SessionExpiryInterval, 3600)}, options)
}

// resume repeats tryResume while the cluster is unavailable.
func (f *mqttFixture) resume(node int, id string, options ...option) *mqttClient {
	f.t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; <-time.After(100 * time.Millisecond) {
		c, err := f.tryResume(node, id, options...)
		if err == nil && c.connack.Reason == wire.Success {
			return c
		}
		if time.Now().After(deadline) || err == nil && c.connack.Reason != wire.ServerUnavailable {
			f.t.Fatalf("failed to resume: %v, %+v", err, c)
		}
	}
}

// mqttClient fails the test if the server does not send what the test expects.
type mqttClient struct {
	*mqtttest.Client
	t       *testing.T
	connack *wire.Connack
}

func (c *mqttClient) send(packets ...wire.Packet) { must(0, c.Send(packets...)) }

func receive[P wire.Packet](c *mqttClient) P {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(waitTimeout))
	p, err := mqtttest.Expect[P](c.Client)
	if err != nil {
		c.t.Fatal(err)
	}
	return p
}

// trySubscribe returns the reason codes. id is the subscription identifier, or 0.
func (c *mqttClient) trySubscribe(id uint32, subscriptions ...wire.Subscription) []wire.Reason {
	c.t.Helper()
	p := &wire.Subscribe{ID: 1, Subscriptions: subscriptions}
	if id != 0 {
		p.Properties = p.Properties.WithInt(wire.SubscriptionIdentifier, id)
	}
	c.send(p)
	return receive[*wire.Suback](c).Reasons
}

func (c *mqttClient) subscribe(filter string, qos uint8) *mqttClient {
	c.t.Helper()
	checkEqual(c.t, "SUBACK", c.trySubscribe(0, wire.Subscription{Filter: filter, QoS: qos}), []wire.Reason{wire.Reason(qos)})
	return c
}

func (c *mqttClient) unsubscribe(filters ...string) []wire.Reason {
	c.t.Helper()
	c.send(&wire.Unsubscribe{ID: 1, Filters: filters})
	return receive[*wire.Unsuback](c).Reasons
}

func message(topic, payload string, qos uint8) *wire.Publish {
	return &wire.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos}
}

func retained(topic, payload string, qos uint8) *wire.Publish {
	p := message(topic, payload, qos)
	p.Retain = true
	return p
}

// publish sends up to 100 messages at a time, and completes their flows.
func (c *mqttClient) publish(messages ...*wire.Publish) {
	c.t.Helper()
	for batch := range slices.Chunk(messages, 100) {
		var packets []wire.Packet
		open := 0
		for _, p := range batch {
			if packets = append(packets, p); p.QoS > 0 {
				open++
				p.ID = uint16(open)
			}
		}
		for c.send(packets...); open > 0; {
			switch ack := receive[*wire.Ack](c); {
			case ack.Reason >= wire.UnspecifiedError:
				c.t.Fatalf("publish refused: %+v", ack)
			case ack.Kind == wire.TypePubrec:
				c.ack(wire.TypePubrel, ack.ID)
			default:
				open--
			}
		}
	}
}

func (c *mqttClient) ack(kind wire.Type, id uint16) { c.send(&wire.Ack{Kind: kind, ID: id}) }

// describe returns a PUBLISH in the form "topic=payload q1 dup retain [identifiers]".
func describe(p *wire.Publish) string {
	s := fmt.Sprintf("%s=%s q%d", p.Topic, p.Payload, p.QoS)
	if p.Dup {
		s += " dup"
	}
	if p.Retain {
		s += " retain"
	}
	if ids := slices.Sorted(p.Properties.Ints(wire.SubscriptionIdentifier)); len(ids) > 0 {
		s += fmt.Sprint(" ", ids)
	}
	return s
}

// expect receives a PUBLISH, and does not acknowledge it.
func (c *mqttClient) expect(want string) *wire.Publish {
	c.t.Helper()
	p := receive[*wire.Publish](c)
	checkEqual(c.t, "PUBLISH", describe(p), want)
	return p
}

func (c *mqttClient) expectPubrel(id uint16) {
	c.t.Helper()
	ack := receive[*wire.Ack](c)
	checkEqual(c.t, "PUBREL", []any{ack.Kind, ack.ID, ack.Reason}, []any{wire.TypePubrel, id, wire.Success})
}

// next returns the next packet, or nil after a silence.
func (c *mqttClient) next(silence time.Duration) wire.Packet {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(silence))
	p, err := c.Next()
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatal(err)
	}
	return p
}

func (c *mqttClient) expectNothing() {
	c.t.Helper()
	if p := c.next(quietPeriod); p != nil {
		c.t.Fatalf("received %v %+v", p.Type(), p)
	}
}

// answer sends the next step of a delivery.
func (c *mqttClient) answer(p wire.Packet) {
	c.t.Helper()
	switch p := p.(type) {
	case *wire.Publish:
		if p.QoS > 0 {
			c.ack([]wire.Type{1: wire.TypePuback, 2: wire.TypePubrec}[p.QoS], p.ID)
		}
	case *wire.Ack:
		c.ack(wire.TypePubcomp, p.ID)
	default:
		c.t.Fatalf("received %v %+v", p.Type(), p)
	}
}

// drain completes all deliveries until the server is silent, and describes them.
func (c *mqttClient) drain() (got []string) {
	c.t.Helper()
	for p := c.next(quietPeriod); p != nil; p = c.next(quietPeriod) {
		if c.answer(p); p.Type() == wire.TypePublish {
			got = append(got, describe(p.(*wire.Publish)))
		}
	}
	return got
}

func (c *mqttClient) expectOnly(want ...string) {
	c.t.Helper()
	checkEqual(c.t, "deliveries", c.drain(), want)
}

func (c *mqttClient) expectDisconnect(reason wire.Reason) {
	c.t.Helper()
	checkEqual(c.t, "DISCONNECT", receive[*wire.Disconnect](c).Reason, reason)
}

// leave closes the socket, and gives the server time to notice.
func (c *mqttClient) leave() {
	c.Conn.Close()
	<-time.After(quietPeriod)
}
