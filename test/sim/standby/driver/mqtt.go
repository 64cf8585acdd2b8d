package driver

import (
	"context"
	"fmt"
	"net"
	"path"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
)

const (
	mqttPort = 1883
	// subscriberID names the persistent session that receives the messages for ops.Session.
	subscriberID = "subscriber"
)

// device is an MQTT connection to one side.
type device struct {
	connection
	*mqtttest.Client
}

// openDevice connects to one side. Its session is persistent if it has a client ID.
func (w *workload) openDevice(side, node int, clientID string) (*device, error) {
	ctx, cancel := context.WithTimeout(context.Background(), remote.ResponseWait)
	defer cancel()
	c := w.Clusters[side]
	conn, err := c.Dial(ctx, c.Node(node), mqttPort)
	if err != nil {
		return nil, err
	}
	d := &device{connection: w.newConnection(side), Client: mqtttest.New(conn, wire.V311)}
	d.setTimeout(remote.ResponseWait)
	ack, err := d.Connect(&wire.Connect{Version: wire.V311, ClientID: clientID, CleanStart: clientID == "", User: vhost + ":guest", Password: "guest"})
	if err == nil && ack.Reason != wire.Success {
		err = fmt.Errorf("MQTT connection refused with %v", ack.Reason)
	}
	if err != nil {
		d.Conn.Close()
		return nil, err
	}
	return d, nil
}

// withDevice connects to either side, and calls use if that succeeds.
func (w *workload) withDevice(step ops.Step, clientID string, use func(*device)) {
	var d *device
	c, ok := w.connectToEither(step, func(side int) (_ net.Conn, err error) {
		d, err = w.openDevice(side, step.Node, clientID)
		if err != nil {
			return nil, err
		}
		return d.Conn, nil
	})
	if !ok {
		return
	}
	defer d.Conn.Close()
	d.connection = c
	use(d)
}

func (d *device) setTimeout(t time.Duration) { _ = d.Conn.SetReadDeadline(time.Now().Add(t)) }

// roundTrip sends a packet, and waits for a response of type P.
func roundTrip[P wire.Packet](d *device, request wire.Packet) (P, error) {
	d.setTimeout(remote.ResponseWait)
	_ = d.Send(request) // the next read reports a failure
	for {
		packet, err := d.Next()
		response, ok := packet.(P)
		if ok || err != nil {
			return response, err
		}
	}
}

func (d *device) subscribe(filter string, qos uint8) error {
	ack, err := roundTrip[*wire.Suback](d, &wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: filter, QoS: qos}}})
	if err == nil && ack.Reasons[0] != wire.Reason(qos) {
		return fmt.Errorf("subscription refused with %v", ack.Reasons)
	}
	return err
}

func (d *device) send(topic string, payload []byte, retain bool) error {
	_, err := roundTrip[*wire.Ack](d, &wire.Publish{ID: 1, QoS: 1, Topic: []byte(topic), Payload: payload, Retain: retain})
	return err
}

// createSubscriber creates the session of ops.Session.
func (w *workload) createSubscriber(side, node int) error {
	d, err := w.openDevice(side, node, subscriberID)
	if err != nil {
		return err
	}
	defer d.Conn.Close()
	return d.subscribe(ops.Session+"/#", 1)
}

// publishToSession executes a Publish step for ops.Session. The last level of a topic is the message's ID.
func (w *workload) publishToSession(step ops.Step) {
	w.withDevice(step, "", func(d *device) {
		for range step.Count {
			m := d.newMessage(step)
			if d.send(fmt.Sprint(ops.Session, "/", m.ID), bodyOf(m), false) != nil {
				return
			}
			d.confirm(&m.Action)
			time.Sleep(runner.Milliseconds(step.GapMs))
		}
	})
}

// resumeSession executes a Consume step for ops.Session.
func (w *workload) resumeSession(step ops.Step) {
	startedAt := w.Now()
	w.withDevice(step, subscriberID, func(d *device) {
		d.setTimeout(runner.Milliseconds(step.LastsMs))
		d.receive(step, startedAt, false)
	})
}

// receive acknowledges step.Count messages, and holds the others until the connection ends.
func (d *device) receive(step ops.Step, startedAt time.Duration, final bool) {
	for received := 1; ; received++ {
		p, err := mqtttest.Expect[*wire.Publish](d.Client)
		if err != nil {
			return
		}
		delivery := &model.Delivery{Queue: ops.Session, Redelivered: p.Dup, Final: final}
		if !d.recordDelivery(delivery, startedAt, path.Base(string(p.Topic)), p.Payload) {
			return
		}
		if received > step.Count {
			continue
		}
		time.Sleep(runner.Milliseconds(step.GapMs))
		d.record(func(*model.History) { delivery.Settlement, delivery.Settled = step.Settlement, d.beginAction() })
		_ = d.Send(&wire.Ack{Kind: wire.TypePuback, ID: p.ID}) // the next read reports a failure
	}
}
