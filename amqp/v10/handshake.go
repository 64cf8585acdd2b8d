package v10

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"time"

	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// idleTimeoutMin is the shortest idle time-out that a client may announce, as on RabbitMQ.
const idleTimeoutMin = time.Second

// soleConnectionPolicy is the property of open that asks for the extension "Enforcing Connection Uniqueness".
const soleConnectionPolicy = "sole-connection-enforcement-policy"

// handshake runs the connection from the protocol header to open, with exclusive use of the socket. It returns
// the client's open, or nil after a failure, which it has reported.
func (c *connection) handshake() *wire.Open {
	if err := c.authenticate(); err != nil {
		c.failHandshake(err, mq.ActionLogin, func(r *closeReason) []byte {
			outcome := wire.SASLOutcome{Code: wire.SASLAuth}
			if frontend.IsUnavailable(r.cause) {
				outcome.Code = wire.SASLSysTemp
			}
			return encodeFrame(0, &outcome)
		})
		return nil
	}
	open, err := c.readOpen()
	if err != nil {
		c.failHandshake(err, "open", func(r *closeReason) []byte {
			return encodeFrame(0, &wire.Close{Error: c.fitError(r.sent)})
		})
		return nil
	}
	if err := c.openVHost(open.Hostname); err != nil {
		// As on RabbitMQ, only the log has the reason. Its client for Python answers a close by dialling again, for ever.
		c.Refuse(c.toCloseReason(err, "open").cause, "open")
		c.Linger()
		return nil
	}
	return open
}

// failHandshake reports an error. Unless it is an error of the socket or the header, the client receives the
// result of encode.
func (c *connection) failHandshake(err error, action string, encode func(*closeReason) []byte) {
	_, isWireError := errors.AsType[*wire.Error](err)
	if _, isBrokerError := errors.AsType[*mq.Error](err); !isWireError && !isBrokerError {
		c.LogHandshakeFailure(err)
		return
	}
	reason := c.toCloseReason(err, action)
	c.Refuse(reason.cause, action)
	if _, err := c.Write(encode(reason)); err == nil {
		c.Linger()
	}
}

// exchangeHeaders reads a protocol header, and responds with the expected one. If the two match, it also sends
// frames.
func (c *connection) exchangeHeaders(expected string, frames []byte) error {
	header, err := c.frames.ReadHeader()
	if err != nil {
		return err
	}
	if _, err := io.WriteString(c, expected); err != nil { // a separate write, because a header is its own WebSocket message
		return err
	}
	if header != expected {
		c.Linger()
		if header == wire.ProtocolHeader {
			return errors.New("the client uses AMQP 1.0 without SASL, which is required: give it a user name and a password")
		}
		return fmt.Errorf("the client sent the protocol header %q instead of %q", header, expected)
	}
	if len(frames) > 0 {
		_, err = c.Write(frames)
	}
	return err
}

// authenticate runs the SASL layer (§5.3).
func (c *connection) authenticate() error {
	offer := wire.SASLMechanisms{Mechanisms: wire.Symbols(c.OfferMechanisms(c.Config.Mechanisms)...)}
	if err := c.exchangeHeaders(wire.SASLHeader, encodeFrame(0, &offer)); err != nil {
		return err
	}
	init, err := readHandshakeFrame[*wire.SASLInit](c, wire.FrameSASL, "sasl-init")
	if err != nil {
		return err
	}
	if init.Response == nil && init.Mechanism != frontend.External && init.Mechanism != frontend.Anonymous { // RFC 4422, section 5
		if err := c.send(&wire.SASLChallenge{}); err != nil {
			return err
		}
		response, err := readHandshakeFrame[*wire.SASLResponse](c, wire.FrameSASL, "sasl-response")
		if err != nil {
			return err
		}
		init.Response = response.Response
	}
	if err := c.LoginWithSASL(c.Config.Mechanisms, init.Mechanism, string(init.Response)); err != nil {
		return err
	}
	// After a refusal in this layer, clients try their next address. After a close, some dial this one again.
	if c.config.Refusal != nil {
		return c.config.Refusal
	}
	return c.send(&wire.SASLOutcome{Code: wire.SASLOK})
}

// send writes a frame directly to the socket. It must not be called while the writer runs.
func (c *connection) send(p wire.Performative) error {
	_, err := c.Write(encodeFrame(0, p))
	return err
}

// readHandshakeFrame returns the next performative, which must be a P.
func readHandshakeFrame[P wire.Performative](c *connection, frameType uint8, name string) (expected P, err error) {
	var f wire.Frame
	for len(f.Body) == 0 {
		if f, err = c.frames.Next(); err != nil {
			return expected, err
		}
	}
	p, _, err := c.parser.Parse(f.Body)
	expected, ok := p.(P)
	if err == nil && (!ok || f.Type != frameType) {
		err = wire.Errorf(wire.IllegalState, "expected %s", name)
	}
	return expected, err
}

// readOpen reads the client's open, and adopts its limits.
func (c *connection) readOpen() (*wire.Open, error) {
	if err := c.exchangeHeaders(wire.ProtocolHeader, nil); err != nil {
		return nil, err
	}
	c.frames.FrameMax = c.config.FrameMax
	open, err := readHandshakeFrame[*wire.Open](c, wire.FrameAMQP, "open")
	if err != nil {
		return nil, err
	}
	if open.MaxFrameSize < wire.FrameSizeMin {
		return nil, wire.Errorf(wire.FrameSizeTooSmall, "max-frame-size (%d) is below the minimum of %d", open.MaxFrameSize, wire.FrameSizeMin)
	}
	if timeout := idleTimeoutOf(open); timeout > 0 && timeout < idleTimeoutMin {
		return nil, wire.Errorf(wire.NotAllowed, "idle-time-out (%v) is below the minimum of %v", timeout, idleTimeoutMin)
	}
	if len(open.ContainerID) > nameBytesMax {
		return nil, wire.Errorf(wire.InvalidField, "container-id must not exceed %d bytes", nameBytesMax)
	}
	// Qpid JMS desires the capability on every connection, and does without it. A client that names a policy relies on it.
	if !open.Properties.Lookup(soleConnectionPolicy).IsNull() {
		return nil, wire.Errorf(wire.NotImplemented, "sole connections are not supported: remove the property %s, and use an exclusive consumer", soleConnectionPolicy)
	}
	c.containerID = open.ContainerID
	c.NameClient(open.ContainerID)
	c.isShovel = open.DesiredCapabilities.HasSymbol(wire.ShovelCapability)
	c.outgoingFrameMax = int(min(open.MaxFrameSize, c.config.FrameMax))
	c.channelMax = min(open.ChannelMax, c.config.SessionMax-1)
	return open, nil
}

func idleTimeoutOf(open *wire.Open) time.Duration {
	return time.Duration(open.IdleTimeoutMs) * time.Millisecond
}

func (c *connection) openVHost(hostname string) (err error) {
	vhost, named := strings.CutPrefix(hostname, "vhost:")
	if !named {
		vhost = c.config.DefaultVHost
	}
	c.broker, err = c.Open(vhost, "open")
	return err
}

// serverOpen returns the response to the client's open. RabbitMQ's clients select features by its version, and
// the one for Python refuses any other product.
func (c *connection) serverOpen() *wire.Open {
	properties := [...][2]string{
		{"node", c.Config.Node}, {"cluster_name", c.config.ClusterName()}, {"platform", "Go " + runtime.Version()},
		{"product", "RabbitMQ"}, {"information", c.Config.Product},
		{"version", mq.RabbitMQVersion}, {"warren_version", c.Config.Version},
	}
	b, start := codec.Begin(nil, codec.Map)
	for _, p := range properties {
		b = codec.AppendString(codec.AppendSymbol(b, p[0]), p[1])
	}
	return &wire.Open{
		ContainerID: c.Config.Node, MaxFrameSize: c.config.FrameMax, ChannelMax: c.channelMax,
		IdleTimeoutMs:       uint32(c.config.Heartbeat.Milliseconds() / 2), // half of the threshold, as §2.4.5 recommends
		OfferedCapabilities: wire.Symbols("LINK_PAIR_V1_0", "ANONYMOUS-RELAY"),
		Properties:          codec.ValueOf(codec.Finish(b, start, 2*len(properties))),
	}
}
