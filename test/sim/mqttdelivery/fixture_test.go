package mqttdelivery

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/internal/simtime"
	"warren/node"
	testclient "warren/test/harness/client"
	"warren/test/sim/cluster"
	"warren/test/sim/network"
)

// Both durations are in simulated time.
const (
	waitTimeout = time.Minute
	quietPeriod = 500 * time.Millisecond
)

const mqttPort = 1883

// fixture is a cluster of real nodes on a simulated network.
type fixture struct {
	*cluster.Cluster
	t       *testing.T
	clients int // transient clients so far
}

func simulate(t *testing.T, nodes int, test func(*fixture), configure ...func(*node.Config)) {
	simtime.Test(t, func(t *testing.T) {
		c, err := cluster.Start(cluster.Config{Seed: 1, Nodes: nodes, Groups: 1, Configure: func(cfg *node.Config) {
			cfg.MQTT.Listen = strings.Replace(cfg.AMQPListen, ":5672", fmt.Sprint(":", mqttPort), 1)
			cfg.Network.(*network.Host).SetWindow(mqttPort, 64<<10)
			for _, change := range configure {
				change(cfg)
			}
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if c.Stop(); t.Failed() || strings.Contains(c.Log(), "panic") {
				t.Error(c.Log())
			}
		}()
		test(&fixture{Cluster: c, t: t})
	})
}

// forEachKind runs a test on one node, with a transient and with a persistent subscriber.
func forEachKind(t *testing.T, test func(f *fixture, open func(...option) *client), configure ...func(*node.Config)) {
	t.Run("transient", func(t *testing.T) {
		simulate(t, 1, func(f *fixture) { test(f, func(o ...option) *client { return f.connect(1, o...) }) }, configure...)
	})
	t.Run("persistent", func(t *testing.T) {
		simulate(t, 1, func(f *fixture) { test(f, func(o ...option) *client { return f.resume(1, "c", o...) }) }, configure...)
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func checkEqual[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// request calls the HTTP API of node 1, and returns the response's body.
func (f *fixture) request(method, path, body string) []byte {
	f.t.Helper()
	web, base := f.HTTP(1)
	return []byte(testclient.Guest(base).WithClient(web).Must(f.t, method, "/api/"+path, body))
}

// list returns one field of each object in a list of the HTTP API.
func (f *fixture) list(path, field string) (values []string) {
	f.t.Helper()
	var objects []map[string]any
	must(0, json.Unmarshal(f.request("GET", path, ""), &objects))
	for _, o := range objects {
		values = append(values, fmt.Sprint(o[field]))
	}
	slices.Sort(values)
	return values
}

func (f *fixture) expectQueues(want ...string) {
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
func (f *fixture) dial(node int, p *wire.Connect, options []option) (*client, error) {
	p.Version, p.HasUser, p.HasPassword, p.User, p.Password = wire.V5, true, true, "guest", "guest"
	for _, o := range options {
		o(p)
	}
	conn, err := f.Dial(f.t.Context(), node, mqttPort)
	if err != nil {
		return nil, err
	}
	f.t.Cleanup(func() { conn.Close() })
	conn.SetReadDeadline(time.Now().Add(waitTimeout))
	c := &client{Client: mqtttest.New(conn, p.Version), t: f.t}
	c.connack, err = c.Connect(p)
	return c, err
}

// connect starts a transient session.
func (f *fixture) connect(node int, options ...option) *client {
	f.clients++
	c := must(f.dial(node, &wire.Connect{ClientID: fmt.Sprint("t", f.clients), CleanStart: true}, options))
	checkEqual(f.t, "CONNACK", c.connack.Reason, wire.Success)
	return c
}

// tryResume starts or resumes a persistent session. The CONNACK may be a refusal.
func (f *fixture) tryResume(node int, id string, options ...option) (*client, error) {
	return f.dial(node, &wire.Connect{ClientID: id, Properties: wire.Properties(nil).WithInt(wire.SessionExpiryInterval, 3600)}, options)
}

// resume repeats tryResume while the cluster is unavailable.
func (f *fixture) resume(node int, id string, options ...option) *client {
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

// client fails the test if the server does not send what the test expects.
type client struct {
	*mqtttest.Client
	t       *testing.T
	connack *wire.Connack
}

func (c *client) send(packets ...wire.Packet) { must(0, c.Send(packets...)) }

func receive[P wire.Packet](c *client) P {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(waitTimeout))
	p, err := mqtttest.Expect[P](c.Client)
	if err != nil {
		c.t.Fatal(err)
	}
	return p
}

// trySubscribe returns the reason codes. id is the subscription identifier, or 0.
func (c *client) trySubscribe(id uint32, subscriptions ...wire.Subscription) []wire.Reason {
	c.t.Helper()
	p := &wire.Subscribe{ID: 1, Subscriptions: subscriptions}
	if id != 0 {
		p.Properties = p.Properties.WithInt(wire.SubscriptionIdentifier, id)
	}
	c.send(p)
	return receive[*wire.Suback](c).Reasons
}

func (c *client) subscribe(filter string, qos uint8) *client {
	c.t.Helper()
	checkEqual(c.t, "SUBACK", c.trySubscribe(0, wire.Subscription{Filter: filter, QoS: qos}), []wire.Reason{wire.Reason(qos)})
	return c
}

func (c *client) unsubscribe(filters ...string) []wire.Reason {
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
func (c *client) publish(messages ...*wire.Publish) {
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

func (c *client) ack(kind wire.Type, id uint16) { c.send(&wire.Ack{Kind: kind, ID: id}) }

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
func (c *client) expect(want string) *wire.Publish {
	c.t.Helper()
	p := receive[*wire.Publish](c)
	checkEqual(c.t, "PUBLISH", describe(p), want)
	return p
}

func (c *client) expectPubrel(id uint16) {
	c.t.Helper()
	ack := receive[*wire.Ack](c)
	checkEqual(c.t, "PUBREL", []any{ack.Kind, ack.ID, ack.Reason}, []any{wire.TypePubrel, id, wire.Success})
}

// next returns the next packet, or nil after a silence.
func (c *client) next(silence time.Duration) wire.Packet {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(silence))
	p, err := c.Next()
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatal(err)
	}
	return p
}

func (c *client) expectNothing() {
	c.t.Helper()
	if p := c.next(quietPeriod); p != nil {
		c.t.Fatalf("received %v %+v", p.Type(), p)
	}
}

// answer sends the next step of a delivery.
func (c *client) answer(p wire.Packet) {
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
func (c *client) drain() (got []string) {
	c.t.Helper()
	for p := c.next(quietPeriod); p != nil; p = c.next(quietPeriod) {
		if c.answer(p); p.Type() == wire.TypePublish {
			got = append(got, describe(p.(*wire.Publish)))
		}
	}
	return got
}

func (c *client) expectOnly(want ...string) {
	c.t.Helper()
	checkEqual(c.t, "deliveries", c.drain(), want)
}

func (c *client) expectDisconnect(reason wire.Reason) {
	c.t.Helper()
	checkEqual(c.t, "DISCONNECT", receive[*wire.Disconnect](c).Reason, reason)
}

// leave closes the socket, and gives the server time to notice.
func (c *client) leave() {
	c.Conn.Close()
	<-time.After(quietPeriod)
}
