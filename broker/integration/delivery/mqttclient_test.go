package delivery

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/compacted"
	"warren/mq"
	"warren/mq/mqtt"
)

// deviceCluster has three nodes, of which the first leads everything, and a queue that gets all MQTT messages.
type deviceCluster struct {
	*brokertest.Cluster
	observer *brokertest.Client
	observed *brokertest.Inbox
}

func runWithDevices(t *testing.T, test func(*testing.T, *deviceCluster)) {
	t.Helper()
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := &deviceCluster{Cluster: brokertest.NewCluster(t, 3, 1), observed: brokertest.NewInbox()}
		h.AwaitLeaders(t)
		h.observer = h.Nodes[1].Connect(t)
		h.observer.MustChange(t, mq.QueueDeclare{Name: "observed", Durable: true}, mq.QueueBind{Queue: "observed", Exchange: "amq.topic", RoutingKey: "#"})
		h.observer.MustConsume(t, mq.ConsumeSpec{Queue: "observed", NoAck: true}, h.observed)
		test(t, h)
	})
}

// kill crashes a node and ends its incarnation.
func (h *deviceCluster) kill(n *brokertest.Node) {
	h.Crash(n)
	if n == h.Nodes[0] {
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		h.SetLeader(1, h.Nodes[1])
	}
	if _, err := h.Nodes[1].Propose(h.T.Context(), h.Nodes[1].Metadata().EndDeadIncarnations()...); err != nil {
		h.T.Fatal(err)
	}
}

// checkObserved compares the payloads that are published until some time has passed.
func (h *deviceCluster) checkObserved(after time.Duration, want ...string) {
	h.T.Helper()
	time.Sleep(after)
	synctest.Wait()
	var got []string
	for _, d := range h.observed.All() {
		got = append(got, string(d.Content.Body()))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		h.T.Fatalf("published %q, want %q", got, want)
	}
}

// checkNoSession checks that nothing remains of the session of deviceID, or of any other.
func (h *deviceCluster) checkNoSession() {
	h.T.Helper()
	n := h.Nodes[1]
	if h.hasQueue() {
		h.T.Error("the session's queue remains")
	}
	for q := range n.View().CompactedQueues() {
		page, err := n.Compacted.Read(h.T.Context(), compacted.NameOf(q), compacted.Query{})
		if err != nil {
			h.T.Fatal(err)
		}
		for _, e := range page.Entries {
			if e.Key != deviceTopic {
				h.T.Errorf("key %q remains in %s", e.Key, q.Name)
			}
		}
	}
}

func (h *deviceCluster) hasQueue() bool {
	return h.Nodes[1].View().Queue("/", mqtt.SessionQueue(deviceID)) != nil
}

func (h *deviceCluster) retainedPayload() string {
	messages, _, err := h.Nodes[1].Retained.Page(h.T.Context(), "/", deviceTopic, "", 1, true)
	if err != nil {
		h.T.Fatal(err)
	}
	if len(messages) == 0 {
		return ""
	}
	return string(messages[0].Content.Body())
}

const deviceID, deviceTopic = "device", "state"

func deviceMessage(payload string, retain bool) mq.Content {
	return (&mqtt.Message{Topic: deviceTopic, Payload: []byte(payload), QoS: 2, Retain: retain}).Encode("amq.topic")
}

func offlineWill(delay time.Duration) *mqtt.Will {
	return &mqtt.Will{Content: deviceMessage("offline", true), Delay: delay}
}

// device is an MQTT connection without a socket. It does not close when it loses its session.
type device struct {
	*broker.MQTTSession
	t        *testing.T
	ctx      context.Context // ends with the test, or after a minute
	client   *brokertest.Client
	end      atomic.Uint32 // an mqtt.End
	confirms *brokertest.Confirms
	lastTag  uint64
}

func tryConnect(t *testing.T, n *brokertest.Node, user string, c mqtt.Connect) (_ *device, err error) {
	d := &device{t: t, client: n.ConnectAs(t, user, "/"), confirms: brokertest.NewConfirms()}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	d.ctx = ctx
	if c.ClientID == "" {
		c.ClientID = deviceID
	}
	c.Ended = func(reason mqtt.End) { d.end.Store(uint32(reason)) }
	d.MQTTSession, err = n.ConnectMQTT(t.Context(), d.client.Session, c)
	return d, err
}

func connectDevice(t *testing.T, n *brokertest.Node, c mqtt.Connect) *device {
	t.Helper()
	d, err := tryConnect(t, n, "guest", c)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *device) declareQueue(ctx context.Context) error {
	_, err := d.client.Change(ctx, mq.QueueDeclare{Name: mqtt.SessionQueue(deviceID), Durable: true})
	return err
}

func (d *device) subscribe() *device {
	d.t.Helper()
	if err := d.Edit(d.ctx, d.declareQueue); err != nil {
		d.t.Fatal(err)
	}
	return d
}

func (d *device) checkPresent(want bool) *device {
	d.t.Helper()
	if d.Present() != want {
		d.t.Fatalf("session present: %v, want %v", d.Present(), want)
	}
	return d
}

func (d *device) checkEnd(want mqtt.End) {
	d.t.Helper()
	if got := mqtt.End(d.end.Load()); got != want {
		d.t.Fatalf("the connection's end is %d, want %d", got, want)
	}
}

// store returns the outcome of a QoS 2 PUBLISH, or mq.Pending if it has none after a second.
func (d *device) store(packetID uint16, c mq.Content) mq.Outcome {
	d.lastTag++
	return d.await(d.Store(d.ctx, packetID, &mq.Publish{Content: c, Confirm: d.confirms, Tag: d.lastTag}))
}

func (d *device) release(packetID uint16) mq.Outcome {
	d.lastTag++
	return d.await(d.Release(d.ctx, packetID, d.confirms, d.lastTag))
}

func (d *device) await(err error) mq.Outcome {
	if err != nil {
		return mq.Rejected
	}
	select {
	case <-d.confirms.Changed:
	case <-time.After(time.Second):
	}
	return d.confirms.Outcome(d.lastTag)
}

func (d *device) checkOutcome(got, want mq.Outcome) {
	d.t.Helper()
	if got != want {
		d.t.Fatalf("outcome %d, want %d", got, want)
	}
}
