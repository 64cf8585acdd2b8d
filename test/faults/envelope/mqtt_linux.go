package envelope

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	packet "warren/test/harness/mqtt"
)

const (
	mqttTopic         = "load"
	mqttSessionExpiry = 3600 // seconds
	mqttReadBytes     = 16 << 10
	mqttIDs           = 1<<16 - 1
	mqttClearBatch    = 100
	mqttQuotaExceeded = 0x97
	mqttStrangerEvery = 100
	mqttBurstFactor   = 6 // how far a burst exceeds the Receive Maximum
)

// openMQTT starts a transient session, or starts or resumes a persistent one. It returns the node's receive maximum.
func openMQTT(socket io.ReadWriter, clientID string, isPersistent bool, properties ...packet.Property) (*packet.Conn, int, error) {
	if isPersistent {
		properties = append(properties, packet.Number(packet.SessionExpiry, mqttSessionExpiry))
	}
	c := packet.NewConn(socket, packet.V5, mqttReadBytes)
	ack, err := c.Call(packet.Packet{Type: packet.Connect, ClientID: clientID, Clean: !isPersistent, Properties: properties})
	return c, int(ack.Properties.Number(packet.ReceiveMaximum, mqttIDs)), err
}

// dialMQTT starts a transient session, which replaces any other with the same client ID.
func (r *run) dialMQTT(ctx context.Context, node int, clientID string) (*packet.Conn, error) {
	socket, err := r.dial(ctx, node, mqtt)
	if err != nil {
		return nil, err
	}
	c, _, err := openMQTT(socket, clientID, false)
	return c, err
}

func (l Load) mqttPublish(number int) packet.Packet {
	p := packet.Packet{Type: packet.Publish, Topic: mqttTopic + "/all", QoS: byte(max(l.QoS, 1)), Retain: l.Subscribers == retained}
	if p.Retain {
		p.Topic = fmt.Sprint(mqttTopic, "/", number)
	}
	if l.PublishMode == publishUnconfirmed {
		p.QoS = 0
	}
	return p
}

type mqttSender struct {
	messageCodec
	conn      *packet.Conn
	socket    io.Writer
	window    chan struct{} // has an element for each message that awaits its receipt
	failed    chan struct{} // closed when reading fails
	completed int
}

func newMQTTSender(socket io.ReadWriter, m messageCodec) (sender, error) {
	c, window, err := openMQTT(socket, "", false)
	if m.load.ignoresReceiveMaximum() {
		window = min(mqttBurstFactor*window, mqttIDs)
	}
	return &mqttSender{messageCodec: m, conn: c, socket: socket, window: make(chan struct{}, window), failed: make(chan struct{})}, err
}

func (s *mqttSender) appendMessage(dst []byte, number, sequence int) []byte {
	p := s.load.mqttPublish(number)
	p.ID, p.Payload, p.Properties = uint16((sequence-1)%mqttIDs+1), s.body, packet.Properties{packet.User("id", idTemplate)}
	if p.QoS > 0 {
		dst = s.awaitWindow(dst)
	}
	start := len(dst)
	dst = packet.Append(dst, packet.V5, p)
	s.writeNumber(dst[start:], len(dst)-start-len(s.body), number)
	return dst
}

// awaitWindow takes a place in the window. If it must wait, it first writes the buffered messages.
func (s *mqttSender) awaitWindow(buffered []byte) []byte {
	if len(s.window) == cap(s.window) {
		_, _ = s.socket.Write(buffered) // the reader notices a broken connection
		buffered = buffered[:0]
	}
	select {
	case s.window <- struct{}{}:
	case <-s.failed:
	}
	return buffered
}

// appendCommit follows messages at QoS 0 with a ping.
func (s *mqttSender) appendCommit(dst []byte, sequence int) []byte {
	s.completed = sequence - 1
	s.window <- struct{}{}
	return packet.Append(dst, packet.V5, packet.Packet{Type: packet.PingReq})
}

func (s *mqttSender) nextReceipt() (receipt, error) {
	p, err := s.conn.ReadSuccess()
	for ; err == nil && p.Type == packet.PubRec; p, err = s.conn.ReadSuccess() {
		_ = s.conn.Send(packet.Packet{Type: packet.PubRel, ID: p.ID}) // the next read reports a broken connection
	}
	refused := p.Type == packet.PubAck && p.Reason == mqttQuotaExceeded
	if refused {
		err = nil
	}
	if err == nil && p.Type != packet.PingResp && int(p.ID) != s.completed%mqttIDs+1 {
		err = corruptionError(fmt.Sprintf("%v follows the receipt of message %d", p, s.completed))
	}
	if err != nil {
		close(s.failed)
		return receipt{}, err
	}
	<-s.window
	s.completed++
	return receipt{sequence: s.completed, cumulative: true, refused: refused}, nil
}

type mqttReceiver struct {
	*consumer
	conn *packet.Conn
}

func mqttClientID(consumer int) string { return fmt.Sprint("subscriber", consumer) }

// hasPersistentSession reports the kind of an MQTT consumer's session. Loads of retained messages have both kinds.
func (c *consumer) hasPersistentSession() bool {
	return c.run.load.Subscribers != transient && (c.run.load.Subscribers != retained || c.index%2 == 1)
}

func newMQTTReceiver(socket io.ReadWriter, c *consumer) (receiver, error) {
	if c.run.load.isBridge(c.index) {
		conn := packet.NewConn(socket, packet.V311, mqttReadBytes)
		_, err := conn.Call(packet.Packet{Type: packet.Connect, ClientID: mqttClientID(c.index), Clean: !c.hasPersistentSession(), Bridge: true})
		return &mqttReceiver{c, conn}, err
	}
	var properties []packet.Property
	if c.prefetch > 0 {
		properties = append(properties, packet.Number(packet.ReceiveMaximum, int64(c.prefetch)))
	}
	conn, _, err := openMQTT(socket, mqttClientID(c.index), c.hasPersistentSession(), properties...)
	return &mqttReceiver{c, conn}, err
}

// subscribeOffline leaves a session that collects a backlog until the consumers start.
func (c *consumer) subscribeOffline(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	socket, err := c.run.dial(ctx, c.node, mqtt)
	if err != nil {
		return err
	}
	conn, _, err := openMQTT(socket, mqttClientID(c.index), true)
	if err == nil {
		_, err = conn.Call(c.mqttSubscribe())
	}
	c.run.recordProgress()
	return err
}

func (c *consumer) mqttSubscribe() packet.Packet {
	filter := packet.Filter{Text: mqttTopic + "/#", Options: byte(c.run.load.QoS)}
	if c.run.load.Subscribers == shared {
		filter.Text = "$share/" + c.subscriptions[0].queueName() + "/" + filter.Text
	}
	filters := []packet.Filter{filter}
	if c.run.load.hasDottedFilter() {
		filters = append(filters, packet.Filter{Text: mqttTopic + ".all"})
	}
	return packet.Packet{Type: packet.Subscribe, ID: 1, Filters: filters}
}

func (r *mqttReceiver) appendSubscribe(dst []byte, _ int) []byte {
	return packet.Append(dst, r.conn.Version, r.mqttSubscribe())
}

func (r *mqttReceiver) nextDelivery() (d delivery, err error) {
	p, err := r.conn.ReadSuccess()
	for ; err == nil && p.Type != packet.Publish; p, err = r.conn.ReadSuccess() {
		if p.Type == packet.SubAck {
			if r.run.load.hasStranger(r.index) {
				r.connectStranger()
			}
			r.onSubscribed()
			continue
		}
		r.mu.Lock()
		r.pendingAcks = append(r.pendingAcks, delivery{tag: mqttTag(p)})
		r.mu.Unlock()
	}
	switch {
	case errors.Is(err, packet.ErrMalformed):
		return d, corruptionError(err.Error())
	case err != nil && r.run.load.mayOverflowSessions() && r.run.load.QoS > 0:
		return d, errReconnect // the DISCONNECT may not fit into the full socket
	case err != nil:
		return d, err
	case !strings.HasPrefix(p.Topic, mqttTopic+"/"):
		return d, corruptionError("a message has the topic " + p.Topic)
	}
	m := r.run.messages
	id := p.Properties.Text(packet.UserProperty)
	if r.run.load.isBridge(r.index) {
		id = idPrefix + string(p.Payload[:min(len(p.Payload), numberDigits)])
	}
	d.number, err = m.parseNumber([]byte(id))
	if err == nil {
		err = errors.Join(m.checkSize(d.number, len(p.Payload)), m.checkBody(d.number, 0, p.Payload))
	}
	d.tag = mqttTag(p)
	return d, err
}

// mqttTag encodes the type and the ID of the response to a packet. It is 0 if there is none.
func mqttTag(p packet.Packet) uint64 {
	response, _ := packet.Response(p)
	return uint64(response.Type)<<16 | uint64(response.ID)
}

func (r *mqttReceiver) appendAck(dst []byte, d delivery) []byte {
	if d.tag == 0 {
		return dst
	}
	return packet.Append(dst, r.conn.Version, packet.Packet{Type: packet.Type(d.tag >> 16), ID: uint16(d.tag)})
}

// deleteMQTTState ends the sessions and clears the retained messages, as clients do.
func (r *run) deleteMQTTState() {
	var workers sync.WaitGroup
	for worker := range topologyWorkers {
		workers.Go(func() {
			var err error
			for i := worker; err == nil && i < len(r.consumers); i += topologyWorkers {
				ctx, cancel := context.WithCancel(r.ctx)
				_, err = r.dialMQTT(ctx, i%r.load.Nodes, mqttClientID(i))
				cancel()
				r.recordProgress()
			}
			if err == nil && r.load.Subscribers == retained {
				err = r.clearRetained(worker*r.load.Messages/topologyWorkers, (worker+1)*r.load.Messages/topologyWorkers)
			}
			if err != nil {
				r.fail("service", "%v", err)
			}
		})
	}
	workers.Wait()
}

func (r *run) clearRetained(next, end int) error {
	c, err := r.dialMQTT(r.ctx, next%r.load.Nodes, "")
	for err == nil && next < end {
		var batch []packet.Packet
		for ; next < end && len(batch) < mqttClearBatch; next++ {
			p := r.load.mqttPublish(next)
			p.QoS, p.ID = 1, uint16(len(batch)+1)
			batch = append(batch, p)
		}
		for err = c.Send(batch...); err == nil && len(batch) > 0; batch = batch[1:] {
			_, err = c.ReadSuccess()
		}
		r.recordProgress()
	}
	return err
}

// isBridge reports whether a subscriber connects as a Mosquitto bridge. It gets no properties, so it needs the number
// in the body, and it cannot choose its prefetch.
func (l Load) isBridge(consumer int) bool {
	return consumer%4 == 2 && l.Size >= numberDigits && l.Prefetch == 0
}

// hasStranger reports whether a user without permissions asks for the session of a subscriber.
func (l Load) hasStranger(consumer int) bool {
	return consumer%mqttStrangerEvery == 0 && l.Subscribers == persistent && l.Start == startEarly && l.Event == none
}

// connectStranger asks for the consumer's session as a user who may read no topic. The consumer fails if that ends its
// connection. A busy node may refuse any of the steps.
func (c *consumer) connectStranger() {
	const user = "stranger"
	r := c.run
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	setUpErr := errors.Join(
		r.tryRequest(http.MethodPut, "users/"+user, object{"password": user, "tags": ""}, nil),
		r.tryRequest(http.MethodPut, "permissions/%2f/"+user, object{"configure": ".*", "write": ".*", "read": ".*"}, nil),
		r.tryRequest(http.MethodPut, "topic-permissions/%2f/"+user, object{"exchange": "amq.topic", "write": "^$", "read": "^$"}, nil),
	)
	socket, err := r.dial(ctx, c.node, mqtt)
	if setUpErr != nil || err != nil {
		return
	}
	connect := packet.Packet{Type: packet.Connect, ClientID: mqttClientID(c.index), User: user, Password: user}
	if _, err := packet.NewConn(socket, packet.V311, mqttReadBytes).Call(connect); err == nil {
		r.fail("service", "a user without permissions has got the session of %s", connect.ClientID)
	}
}
