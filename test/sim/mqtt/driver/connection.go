package driver

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/test/sim/mqtt/model"
	"warren/test/sim/mqtt/ops"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
)

const (
	keepAlive = 3 * time.Second
	// pingInterval is short, because the model relies on a connection only until its last packet.
	pingInterval = 500 * time.Millisecond
)

// connection is a device's connection. program.mu guards its fields and its record.
type connection struct {
	*device
	client  *mqtttest.Client
	record  *model.Connection
	request *model.Subscription // awaits its response
	// inFlight holds the packet ids of the deliveries on this connection that await PUBREL.
	inFlight map[uint16]bool
	// While isMuting is set, only sendsLeft more packets reach the broker.
	isMuting  bool
	sendsLeft int
	changed   chan struct{} // signals the step that waits for a response
	ended     chan struct{} // closed when the device stops using the connection
}

// dial opens a socket to the member at an index.
func (p *program) dial(node int, v wire.Version) (*mqtttest.Client, error) {
	ctx, cancel := context.WithTimeout(context.Background(), remote.ResponseWait)
	defer cancel()
	nc, err := p.cluster().Dial(ctx, p.cluster().Node(node), mqttPort)
	if err != nil {
		return nil, err
	}
	_ = nc.SetReadDeadline(time.Now().Add(remote.ResponseWait)) // cannot fail on the simulated network
	return mqtttest.New(nc, v), nil
}

// handshake sends a CONNECT, and returns an error unless it is accepted.
func handshake(client *mqtttest.Client, connect *wire.Connect) (*wire.Connack, error) {
	ack, err := client.Connect(connect)
	if err == nil && ack.Reason != wire.Success {
		err = fmt.Errorf("refused with %v %q", ack.Reason, ack.Properties)
	}
	return ack, err
}

// connect opens a connection and resumes the session. It returns nil if that fails.
func (d *device) connect(node int, cleanStart bool) *connection {
	client, err := d.dial(node, wire.V311)
	if err != nil {
		return nil
	}
	r := &model.Connection{Device: d.number, Node: d.cluster().Node(node), Sent: d.Now(), Accepted: model.Never, Ended: model.Never, Closed: model.Never}
	d.mu.Lock()
	d.wantsClean, r.Number = d.wantsClean || cleanStart, len(d.history.Connections)
	connect := d.newConnectLocked(r)
	c := &connection{device: d, client: mqtttest.New(client.Conn, connect.Version), record: r, inFlight: map[uint16]bool{}, changed: make(chan struct{}, 1), ended: make(chan struct{})}
	d.history.Connections, d.connections = append(d.history.Connections, r), append(d.connections, c)
	d.mu.Unlock()

	ack, err := handshake(c.client, connect)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		c.closeLocked(err)
		return nil
	}
	r.Accepted, r.LastHeard, r.Present = d.Now(), d.Now(), ack.SessionPresent
	d.current, d.wantsClean = c, false
	if !r.Present {
		d.forgetSessionLocked()
	}
	for _, p := range d.unfinished {
		c.transmitLocked(p)
	}
	if d.Will != nil && len(d.unfinished) < inFlightMax {
		c.publishLocked(ops.Step{Topic: ops.StatusTopic(d.number), QoS: 1, Retain: d.Will.Retain, Bytes: 1})
	}
	d.readers.Go(c.read)
	d.readers.Go(c.ping)
	return c
}

// sendLocked sends a packet. The next read reports a failure.
func (c *connection) sendLocked(p wire.Packet) {
	if c.sendsLeft--; !c.isMuting || c.sendsLeft >= 0 {
		_ = c.client.Send(p)
	}
}

// mute executes a Mute step.
func (c *connection) mute(s ops.Step) {
	c.mu.Lock()
	c.isMuting, c.sendsLeft = true, s.Count
	c.mu.Unlock()
	time.Sleep(min(runner.Milliseconds(s.GapMs), stallMax))
	if s.Ending != ops.Abandon {
		s.Ending = ops.Abort
	}
	c.disconnect(s.Ending)
}

func (c *connection) hasEndedLocked() bool { return c.record.Ended != model.Never }

// endLocked makes the device stop using the connection. The socket stays open.
func (c *connection) endLocked() {
	if c.hasEndedLocked() {
		return
	}
	c.record.Ended = c.Now()
	close(c.ended)
	if c.current == c {
		c.current = nil
		if c.record.Expiry == 0 {
			c.forgetSessionLocked()
		}
	}
}

// closeLocked closes the socket. A failure is recorded only if the device still used the connection.
func (c *connection) closeLocked(failure error) {
	if failure != nil && !c.hasEndedLocked() {
		c.record.Failure = failure.Error()
	}
	c.endLocked()
	c.record.Closed = min(c.record.Closed, c.Now())
	c.client.Conn.Close()
}

func (c *connection) disconnect(how ops.Ending) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.hasEndedLocked():
		return
	case how == ops.Abandon:
		c.record.Abandoned = true
		c.endLocked()
		return
	case how == ops.Clean:
		c.record.Disconnected = true
		c.sendLocked(&wire.Disconnect{})
	case how == ops.WithWill && c.V5:
		c.sendLocked(&wire.Disconnect{Reason: wire.DisconnectWithWill})
	default:
		c.closeLocked(nil)
		return
	}
	c.endLocked() // the reader closes the socket after the broker, because a reset could destroy the DISCONNECT
}

// await waits until done returns true, and closes the connection if that takes too long. It reports whether the
// device still uses the connection. It returns with mu held, and calls done with mu held.
func (c *connection) await(what string, done func() bool) bool {
	timeout := time.NewTimer(remote.ResponseWait)
	defer timeout.Stop()
	for c.mu.Lock(); !c.hasEndedLocked() && !done(); {
		c.mu.Unlock()
		var err error
		select {
		case <-c.changed:
		case <-c.ended:
		case <-timeout.C:
			err = fmt.Errorf("no %s", what)
		}
		if c.mu.Lock(); err != nil {
			c.closeLocked(err)
		}
	}
	return !c.hasEndedLocked()
}

// subscribe reports whether the broker has acknowledged the request.
func (c *connection) subscribe(s ops.Step) bool {
	c.mu.Lock()
	if !c.hasEndedLocked() {
		r := &model.Subscription{Connection: c.record, Filter: s.Topic, QoS: s.QoS, NoLocal: s.NoLocal && c.V5, Remove: s.Op == ops.Unsubscribe, Sent: c.Now(), Acked: model.Never}
		if c.Bridge {
			r.NoLocal = !strings.HasPrefix(r.Filter, "$share/")
		}
		c.request, c.history.Subscriptions = r, append(c.history.Subscriptions, r)
		if r.Remove {
			c.sendLocked(&wire.Unsubscribe{ID: subscribeID, Filters: []string{r.Filter}})
		} else {
			c.sendLocked(&wire.Subscribe{ID: subscribeID, Subscriptions: []wire.Subscription{{Filter: r.Filter, QoS: r.QoS, NoLocal: r.NoLocal}}})
		}
	}
	c.mu.Unlock()
	ok := c.await("response to a subscription", func() bool { return c.request == nil })
	c.mu.Unlock()
	return ok
}

// burst sends all messages of a step, and waits for their responses.
func (c *connection) burst(s ops.Step) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := 0; i < s.Count && !c.hasEndedLocked(); i++ {
		c.publishLocked(s)
	}
	for left := len(c.unfinished); left > 0 && !c.hasEndedLocked(); left = len(c.unfinished) {
		c.mu.Unlock()
		c.await("response to a burst", func() bool { return len(c.unfinished) < left })
	}
}

// publish sends one message of a step. It does not wait for the response.
func (c *connection) publish(s ops.Step) bool {
	ok := c.await("response to a publish", func() bool { return len(c.unfinished) < inFlightMax })
	defer c.mu.Unlock()
	if ok {
		c.publishLocked(s)
	}
	return ok
}

func (c *connection) publishLocked(s ops.Step) {
	p := &publish{Message: c.addMessageLocked(model.Message{Device: c.number, Topic: s.Topic, QoS: s.QoS, Retain: s.Retain}, s.Bytes)}
	if p.QoS > 0 {
		p.packetID = c.freePacketIDLocked()
		c.unfinished = append(c.unfinished, p)
	}
	c.transmitLocked(p)
}

// transmitLocked sends the packet with which a publish begins or continues on this connection.
func (c *connection) transmitLocked(p *publish) {
	p.Connections = append(p.Connections, c.record)
	if p.released {
		c.sendLocked(&wire.Ack{Kind: wire.TypePubrel, ID: p.packetID})
		return
	}
	c.sendLocked(&wire.Publish{Topic: []byte(p.Topic), Payload: c.payloads[p.ID], QoS: p.QoS, Retain: p.Retain, ID: p.packetID, Dup: len(p.Connections) > 1})
}

func (c *connection) ping() {
	ticker := time.NewTicker(pingInterval)
	defer ticker.Stop()
	for {
		select {
		case <-c.ended:
			return
		case <-ticker.C:
			c.mu.Lock()
			c.sendLocked(&wire.Pingreq{})
			c.mu.Unlock()
		}
	}
}

// read handles the packets of the connection until its socket is closed.
func (c *connection) read() {
	for {
		_ = c.client.Conn.SetReadDeadline(time.Now().Add(2 * remote.ResponseWait)) // longer than the model lets an abandoned socket stay open
		packet, err := c.client.Next()
		if err == nil {
			time.Sleep(c.delayOf(packet))
		}
		c.mu.Lock()
		if err == nil {
			err = c.handleLocked(packet)
		}
		if err != nil {
			c.closeLocked(err)
		}
		c.mu.Unlock()
		if err != nil {
			return
		}
		select {
		case c.changed <- struct{}{}:
		default:
		}
	}
}

// delayOf returns how long the device takes before it handles a packet.
func (c *connection) delayOf(packet wire.Packet) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.hasEndedLocked():
		return 0
	case packet.Type() == wire.TypePublish || packet.Type() == wire.TypePubrel:
		return max(c.stalledUntil-c.Now(), runner.Milliseconds(c.ReadDelayMs))
	}
	return c.stalledUntil - c.Now()
}

func (c *connection) handleLocked(packet wire.Packet) error {
	if p, ok := packet.(*wire.Publish); ok {
		c.receiveLocked(p)
	}
	if c.hasEndedLocked() {
		return nil
	}
	c.record.LastHeard = c.Now()
	switch p := packet.(type) {
	case *wire.Ack:
		c.handleAckLocked(p)
	case *wire.Suback:
		return c.finishRequestLocked(p.Reasons)
	case *wire.Unsuback:
		return c.finishRequestLocked(p.Reasons)
	case *wire.Disconnect:
		return fmt.Errorf("disconnected with %v %q", p.Reason, p.Properties)
	}
	return nil
}

// finishRequestLocked handles a SUBACK or an UNSUBACK. After a refusal, the device gives up the connection.
func (c *connection) finishRequestLocked(reasons []wire.Reason) error {
	r := c.request
	switch {
	case r == nil:
		c.reportLocked("protocol", "%v has received a response to no subscription", c.record)
	case slices.ContainsFunc(reasons, isFailure):
		return fmt.Errorf("%s was refused with %v", r.Filter, reasons)
	case !r.Remove && !slices.Equal(reasons, []wire.Reason{wire.Reason(r.QoS)}):
		c.reportLocked("protocol", "%v has asked for QoS %d, and got %v", c.record, r.QoS, reasons)
	default:
		r.Acked, c.request = c.Now(), nil
	}
	return nil
}

func isFailure(r wire.Reason) bool { return r >= 0x80 }

// receiveLocked handles a PUBLISH. A message with QoS 2 is passed on at once, and its packet id is kept until PUBREL.
func (c *connection) receiveLocked(p *wire.Publish) {
	d := model.Delivery{At: c.Now(), Connection: c.record, PacketID: p.ID, QoS: p.QoS, Retained: p.Retain, Unread: c.hasEndedLocked()}
	d.Message = c.identifyLocked(string(p.Topic), p.Payload)
	switch {
	case d.Unread:
	case p.QoS == 1:
		c.sendLocked(&wire.Ack{Kind: wire.TypePuback, ID: p.ID})
	case p.QoS == 2:
		if earlier, isRepeat := c.received[p.ID]; isRepeat {
			d.Repeats = earlier
		} else {
			c.received[p.ID] = d.Message
		}
		if c.inFlight[p.ID] = true; c.ReceiveMaximum > 0 && len(c.inFlight) > c.ReceiveMaximum {
			c.reportLocked("protocol", "%v has %d deliveries in flight, above its Receive Maximum", c.record, len(c.inFlight))
		}
		c.sendLocked(&wire.Ack{Kind: wire.TypePubrec, ID: p.ID})
	}
	if d.Message != nil {
		c.history.Deliveries = append(c.history.Deliveries, d)
	}
}

func (c *connection) handleAckLocked(a *wire.Ack) {
	if a.Kind == wire.TypePubrel {
		delete(c.received, a.ID)
		delete(c.inFlight, a.ID)
		c.sendLocked(&wire.Ack{Kind: wire.TypePubcomp, ID: a.ID})
		return
	}
	i := c.findUnfinishedLocked(a.ID)
	if i < 0 || a.Kind != c.unfinished[i].awaitedAck() {
		c.reportLocked("protocol", "%v has received an unexpected %v for packet id %d", c.record, a.Kind, a.ID)
		return
	}
	switch p := c.unfinished[i]; {
	case isFailure(a.Reason) && !(a.Kind == wire.TypePubcomp && len(p.Connections) > 1): // an earlier PUBREL may have freed the id
		p.Refused = true
	case a.Kind == wire.TypePubrec:
		p.released = true
		c.sendLocked(&wire.Ack{Kind: wire.TypePubrel, ID: a.ID})
		return
	default:
		p.Acked = c.Now()
	}
	c.unfinished = slices.Delete(c.unfinished, i, i+1)
}

func (p *publish) awaitedAck() wire.Type {
	switch {
	case p.QoS == 1:
		return wire.TypePuback
	case p.released:
		return wire.TypePubcomp
	}
	return wire.TypePubrec
}
