package amqp

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"

	"warren/amqp/wire"
	"warren/mq"
)

// Ids that are compared without decoding the method.
const (
	classConnection       = 10
	classBasic            = 60
	methodConnectionClose = 50
	methodCloseOk         = 51 // of class connection
)

// handshake runs the connection from the protocol header to connection.open (§2.2.4, §4.2.2), with
// exclusive use of the socket. It reports whether it succeeded; a failure has already been reported.
func (c *conn) handshake() bool {
	err := c.negotiate()
	if e, ok := errors.AsType[*mq.Error](err); ok {
		c.refuseHandshake(e)
	} else if err != nil {
		c.LogHandshakeFailure(err)
	}
	return err == nil
}

func (c *conn) negotiate() error {
	if err := c.readProtocolHeader(); err != nil {
		return err
	}
	if err := c.checkAvailable(); err != nil {
		return err
	}
	if err := c.exchangeStart(); err != nil {
		return err
	}
	if err := c.exchangeTune(); err != nil {
		return err
	}
	return c.openSession()
}

// readProtocolHeader reads and checks the protocol header. As in RabbitMQ, the header of AMQP 0-9 (1-1-0-9)
// is accepted as 0-9-1.
func (c *conn) readProtocolHeader() error {
	var header [8]byte
	if _, err := io.ReadFull(c, header[:]); err != nil {
		return err
	}
	if h := string(header[:]); h == wire.ProtocolHeader || h == "AMQP\x01\x01\x00\x09" {
		return nil
	}
	if _, err := io.WriteString(c, wire.ProtocolHeader); err != nil {
		return err
	}
	c.Linger()
	return errors.New(describeProtocol(header[:]) + ", but this port expects AMQP 0-9-1")
}

// checkAvailable refuses a client before connection.start if the node cannot serve it. pika and amqp091-go judge a
// refusal by its step and ignore its code: after connection.start, they report a wrong password or denied access.
func (c *conn) checkAvailable() error {
	if c.config.CheckAvailable == nil {
		return nil
	}
	if err := c.config.CheckAvailable(c.Context()); err != nil {
		return c.ClientError(err, mq.ActionLogin)
	}
	c.RestartHandshakeTimeout() // a wait for an election is not the client's fault
	return nil
}

// describeProtocol guesses the protocol of a client that did not send the AMQP 0-9-1 header.
func describeProtocol(header []byte) string {
	switch {
	case header[0] == 22 && header[1] == 3: // a TLS handshake record (RFC 8446, section 5.1)
		return "the client uses TLS"
	case string(header[:6]) == "PROXY " || string(header[:]) == "\r\n\r\n\x00\r\nQ":
		return "the client sent a PROXY header (set proxy_protocol = true to accept it)"
	case string(header[:4]) == "AMQP":
		return fmt.Sprintf("the client sent the AMQP protocol header %q", header)
	case slices.Contains([]string{"GET ", "HEAD", "POST", "PUT "}, string(header[:4])):
		return "the client sent an HTTP request"
	}
	return fmt.Sprintf("the client's first bytes were %q", header)
}

// send writes a method directly to the socket. It must not be called while the writer runs.
func (c *conn) send(m wire.Method) error {
	_, err := c.Write(wire.AppendMethod(nil, 0, m))
	return err
}

// refuseHandshake ends the handshake with an error. It sends the error in connection.close, unless the error is a
// refused login and the client lacks the authentication_failure_close capability. As in RabbitMQ, the close
// identifies the failed method only if that method is connection.open.
func (c *conn) refuseHandshake(e *mq.Error) {
	var class, method uint16
	action := mq.ActionLogin
	if c.openReceived {
		class, method = (&wire.ConnectionOpen{}).ID()
		action = wire.MethodName(class, method)
	}
	if c.Refuse(e, action).Code == mq.AccessRefused && !c.caps.authenticationFailureClose {
		// The client would interpret a close as a broker failure. The delay slows down password guessing.
		c.ReadFor(c.config.RefusalDelay)
		_, _ = io.CopyN(io.Discard, c, 1<<20)
		return
	}
	err := c.send(&wire.ConnectionClose{ReplyCode: e.Code, ReplyText: e.Error(), ClassID: class, MethodID: method})
	if err != nil {
		return
	}
	c.awaitClientClose()
}

// readMethod returns the next method on channel 0. If that is connection.close, readMethod sends close-ok and
// returns an error.
func (c *conn) readMethod(state string) (wire.Method, error) {
	for {
		f, err := c.frames.Next()
		if err != nil {
			return nil, err
		}
		if f.Type == wire.FrameHeartbeat {
			continue
		}
		if f.Type != wire.FrameMethod || f.Channel != 0 {
			return nil, mq.Errorf(mq.UnexpectedFrame, "type %d on channel %d in connection state %s", f.Type, f.Channel, state)
		}
		m, err := wire.ParseMethod(f.Payload)
		if err != nil {
			return nil, err
		}
		if _, ok := m.(*wire.ConnectionClose); ok {
			_ = c.send(&wire.ConnectionCloseOk{}) // the connection ends even if this fails
			c.Linger()
			return nil, fmt.Errorf("the client sent connection.close: %w", io.EOF)
		}
		return m, nil
	}
}

func unexpectedMethodError(state string) *mq.Error {
	return mq.Errorf(mq.ChannelError, "unexpected method in connection state %s", state)
}

// exchangeStart offers the mechanisms and authenticates the client.
func (c *conn) exchangeStart() error {
	err := c.send(&wire.ConnectionStart{
		VersionMajor: 0, VersionMinor: 9,
		ServerProperties: c.serverProperties(), Mechanisms: strings.Join(c.OfferMechanisms(c.config.Mechanisms), " "), Locales: "en_US",
	})
	if err != nil {
		return err
	}
	m, err := c.readMethod("starting")
	if err != nil {
		return err
	}
	startOk, ok := m.(*wire.ConnectionStartOk)
	if !ok {
		return unexpectedMethodError("starting")
	}
	c.properties = startOk.ClientProperties
	clientName, _ := c.properties.String("connection_name")
	c.NameClient(clientName)
	caps, _ := startOk.ClientProperties.Get("capabilities")
	if t, ok := caps.(mq.Table); ok {
		c.caps = capabilities{
			authenticationFailureClose: boolField(t, "authentication_failure_close"),
			consumerCancelNotify:       boolField(t, "consumer_cancel_notify"),
			connectionBlocked:          boolField(t, "connection.blocked"),
			links:                      boolField(t, wire.LinkCapability),
			keepsEncoding:              boolField(t, wire.EncodingCapability),
		}
	}
	return c.LoginWithSASL(c.config.Mechanisms, startOk.Mechanism, startOk.Response)
}

// exchangeTune negotiates frame-max, channel-max and the heartbeat (§1.4.2.5).
func (c *conn) exchangeTune() error {
	conf := c.config
	err := c.send(&wire.ConnectionTune{
		ChannelMax: conf.ChannelMax, FrameMax: conf.FrameMax, Heartbeat: uint16(min(conf.Heartbeat/time.Second, 65535)),
	})
	if err != nil {
		return err
	}
	m, err := c.readMethod("tuning")
	if err != nil {
		return err
	}
	tuneOk, ok := m.(*wire.ConnectionTuneOk)
	if !ok {
		return unexpectedMethodError("tuning")
	}
	frameMax, err := negotiateLimit("frame_max", uint64(tuneOk.FrameMax), frameMin, uint64(conf.FrameMax))
	if err != nil {
		return err
	}
	channelMax, err := negotiateLimit("channel_max", uint64(tuneOk.ChannelMax), 1, uint64(conf.ChannelMax))
	if err != nil {
		return err
	}
	c.frameMax, c.channelMax = uint32(frameMax), uint16(channelMax)
	c.heartbeat = time.Duration(tuneOk.Heartbeat) * time.Second // the client's value is final
	c.frames.SetFrameMax(c.frameMax)
	return nil
}

// negotiateLimit validates the client's value. 0 selects the server's maximum.
func negotiateLimit(name string, clientValue, minimum, maximum uint64) (uint64, error) {
	switch {
	case clientValue == 0:
		return maximum, nil
	case clientValue < minimum:
		return 0, mq.Errorf(mq.NotAllowed, "negotiated %s = %d is lower than the minimum allowed value (%d)", name, clientValue, minimum)
	case clientValue > maximum:
		return 0, mq.Errorf(mq.NotAllowed, "negotiated %s = %d is higher than the maximum allowed value (%d)", name, clientValue, maximum)
	}
	return clientValue, nil
}

// openSession handles connection.open and starts a session in the requested vhost.
func (c *conn) openSession() error {
	m, err := c.readMethod("opening")
	if err != nil {
		return err
	}
	open, ok := m.(*wire.ConnectionOpen)
	if !ok {
		return unexpectedMethodError("opening")
	}
	c.openReceived = true
	if c.session, err = c.Open(open.VirtualHost, "connection.open"); err != nil {
		return err
	}
	return c.send(&wire.ConnectionOpenOk{})
}

// serverProperties returns the properties for connection.start. pika and other clients select features by the
// capabilities.
func (c *conn) serverProperties() mq.Table {
	var caps mq.Table
	for _, name := range []string{
		"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify",
		"connection.blocked", "consumer_priorities", "authentication_failure_close", "per_consumer_qos", "direct_reply_to",
		wire.EncodingCapability,
	} {
		caps = append(caps, mq.Field{Key: name, Value: true})
	}
	if c.config.Lineage != "" {
		caps = append(caps, mq.Field{Key: wire.LinkCapability, Value: true}, mq.Field{Key: wire.EvidenceCapability, Value: true})
	}
	return mq.Table{
		{Key: "capabilities", Value: caps},
		{Key: "cluster_name", Value: c.config.ClusterName()},
		{Key: "copyright", Value: "The Warren authors"},
		{Key: "information", Value: "AMQP 0-9-1, replicated by Raft"},
		{Key: "platform", Value: "Go " + runtime.Version()},
		{Key: "product", Value: c.Config.Product},
		{Key: "version", Value: mq.RabbitMQVersion},
		{Key: "warren_version", Value: c.Config.Version},
	}
}

func boolField(t mq.Table, key string) bool {
	v, _ := t.Get(key)
	b, _ := v.(bool)
	return b
}
