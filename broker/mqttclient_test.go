package broker

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/compacted"
	"warren/mq"
	"warren/mq/mqtt"
)

// deviceCluster has three nodes, of which the first leads everything, and a queue that gets all MQTT messages.
type deviceCluster struct {
	*testCluster
	observer *client
	observed *inbox
}

func runWithDevices(t *testing.T, test func(*testing.T, *deviceCluster)) {
	t.Helper()
	runSimulated(t, func(t *testing.T) {
		h := &deviceCluster{testCluster: newCluster(t, 3, 1).withNewestLevel(t), observed: newInbox()}
		h.awaitLeaders(t)
		h.observer = h.nodes[1].open(t)
		h.observer.mustChange(t, mq.QueueDeclare{Name: "observed", Durable: true}, mq.QueueBind{Queue: "observed", Exchange: "amq.topic", RoutingKey: "#"})
		h.observer.mustConsume(t, mq.ConsumeSpec{Queue: "observed", NoAck: true}, h.observed)
		test(t, h)
	})
}

// kill crashes a node and ends its incarnation.
func (h *deviceCluster) kill(n *testNode) {
	h.crash(n)
	if n == h.nodes[0] {
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		h.setLeader(1, h.nodes[1])
	}
	if _, err := h.nodes[1].Propose(h.t.Context(), h.nodes[1].Metadata().EndDeadIncarnations()...); err != nil {
		h.t.Fatal(err)
	}
}

// checkObserved compares the payloads that are published until some time has passed.
func (h *deviceCluster) checkObserved(after time.Duration, want ...string) {
	h.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	var got []string
	for _, d := range h.observed.all() {
		got = append(got, string(d.Content.Body()))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		h.t.Fatalf("published %q, want %q", got, want)
	}
}

// checkNoSession checks that nothing remains of the session of deviceID, or of any other.
func (h *deviceCluster) checkNoSession() {
	h.t.Helper()
	n := h.nodes[1]
	if h.hasQueue() {
		h.t.Error("the session's queue remains")
	}
	for q := range n.View().CompactedQueues() {
		page, err := n.Compacted.Read(h.t.Context(), compacted.NameOf(q), compacted.Query{})
		if err != nil {
			h.t.Fatal(err)
		}
		for _, e := range page.Entries {
			if e.Key != deviceTopic {
				h.t.Errorf("key %q remains in %s", e.Key, q.Name)
			}
		}
	}
}

func (h *deviceCluster) hasQueue() bool {
	return h.nodes[1].View().Queue("/", mqtt.SessionQueue(deviceID)) != nil
}

func (h *deviceCluster) retainedPayload() string {
	messages, _, err := h.nodes[1].Retained.Page(h.t.Context(), "/", deviceTopic, "", 1, true)
	if err != nil {
		h.t.Fatal(err)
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
	*MQTTSession
	t        *testing.T
	ctx      context.Context // ends with the test, or after a minute
	client   *client
	end      atomic.Uint32 // an mqtt.End
	confirms *confirms
	lastTag  uint64
}

func (n *testNode) tryConnect(t *testing.T, user string, c mqtt.Connect) (_ *device, err error) {
	d := &device{t: t, client: n.openAs(t, user, "/"), confirms: newConfirms()}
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

func (n *testNode) connectDevice(t *testing.T, c mqtt.Connect) *device {
	t.Helper()
	d, err := n.tryConnect(t, "guest", c)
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
	case <-d.confirms.changed:
	case <-time.After(time.Second):
	}
	return d.confirms.outcome(d.lastTag)
}

func (d *device) checkOutcome(got, want mq.Outcome) {
	d.t.Helper()
	if got != want {
		d.t.Fatalf("outcome %d, want %d", got, want)
	}
}
