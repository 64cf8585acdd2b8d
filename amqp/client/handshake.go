package client

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/fieldtable"
)

const (
	replySuccess     = 200
	heartbeatDefault = 10 * time.Second
)

// Config holds the credentials and limits of a connection. Zero limits select defaults.
type Config struct {
	VHost, User, Password string
	Mechanisms            []string      // in the order of preference; the default is PLAIN, AMQPLAIN
	Name                  string        // shown in the server's list of connections
	Heartbeat             time.Duration // negative for none
	FrameMax              uint32
	ChannelMax            uint16
	Serial                uint64 // orders the connections of one link; see Channel.Deduplicate
	Memory                Memory
	Ordinary              bool // omit the link extension, so that Warren treats the connection as any client's
	KeepsEncoding         bool // exchange AMQP 1.0 messages with Warren without converting them

	// OpenSession uses these instead of VHost and ChannelMax.
	ContainerID, Hostname string
	SkipSASL              bool
}

func (c *Conn) handshake(config Config) error {
	start, err := roundTrip[*wire.ConnectionStart](c, []byte(wire.ProtocolHeader))
	if err != nil {
		return err
	}
	c.serverProperties = start.ServerProperties
	if !config.Ordinary && isOldWarren(c.serverProperties) { // the link would have weaker guarantees than the manual gives
		return ErrOldWarren
	}

	login, err := config.buildStartOk(strings.Fields(start.Mechanisms))
	if err != nil {
		return err
	}
	tune, err := roundTrip[*wire.ConnectionTune](c, wire.AppendMethod(nil, 0, login))
	if err != nil {
		return err
	}
	c.channelMax = min(cmp.Or(config.ChannelMax, math.MaxUint16), cmp.Or(tune.ChannelMax, math.MaxUint16))
	c.frameMax = max(wire.FrameMin, min(frameBytesMax, cmp.Or(config.FrameMax, frameBytesMax), cmp.Or(tune.FrameMax, wire.FrameMaxDefault)))
	c.heartbeat = max(0, cmp.Or(config.Heartbeat, heartbeatDefault))
	c.in.SetFrameMax(frameBytesMax)
	frames := wire.AppendMethod(nil, 0, &wire.ConnectionTuneOk{ChannelMax: c.channelMax, FrameMax: c.frameMax, Heartbeat: uint16(c.heartbeat / time.Second)})
	_, err = roundTrip[*wire.ConnectionOpenOk](c, wire.AppendMethod(frames, 0, &wire.ConnectionOpen{VirtualHost: config.VHost}))
	return err
}

func (config Config) buildStartOk(offered []string) (*wire.ConnectionStartOk, error) {
	mechanism, response, err := config.login(offered)
	if err != nil {
		return nil, fmt.Errorf("%w: set auth_mechanism in the URI", err)
	}
	return &wire.ConnectionStartOk{Mechanism: mechanism, Response: response, Locale: "en_US", ClientProperties: config.clientProperties()}, nil
}

// login chooses one of the offered SASL mechanisms, and returns its initial response.
func (config Config) login(offered []string) (mechanism, response string, _ error) {
	preferred := config.Mechanisms
	if len(preferred) == 0 {
		preferred = []string{"PLAIN", "AMQPLAIN"}
	}
	i := slices.IndexFunc(preferred, func(m string) bool { return slices.Contains(offered, m) })
	if i < 0 {
		return "", "", fmt.Errorf("the server offers the login mechanisms %.40q, but the client uses %q", offered, preferred)
	}
	switch preferred[i] {
	case "PLAIN":
		response = "\x00" + config.User + "\x00" + config.Password
	case "AMQPLAIN": // a field table without its length
		response = string(fieldtable.Append(nil, mq.Table{{Key: "LOGIN", Value: config.User}, {Key: "PASSWORD", Value: config.Password}})[4:])
	}
	return preferred[i], response, nil
}

func (config Config) clientProperties() mq.Table {
	var capabilities mq.Table
	for _, name := range []string{"publisher_confirms", "basic.nack", "consumer_cancel_notify", "connection.blocked", "authentication_failure_close"} {
		capabilities = append(capabilities, mq.Field{Key: name, Value: true})
	}
	if !config.Ordinary {
		capabilities = append(capabilities, mq.Field{Key: wire.LinkCapability, Value: true})
	}
	if config.KeepsEncoding {
		capabilities = append(capabilities, mq.Field{Key: wire.EncodingCapability, Value: true})
	}
	return mq.Table{{Key: "product", Value: "Warren"}, {Key: "connection_name", Value: config.Name}, {Key: "capabilities", Value: capabilities}}
}

// errNotAMQP does not include the bytes that the peer sent, so that a link cannot be used to read the
// responses of other services.
var errNotAMQP = errors.New("the peer does not speak AMQP 0-9-1: check the port, and whether it needs amqps://")

// roundTrip performs one step of the handshake.
func roundTrip[Response wire.Method](c *Conn, request []byte) (response Response, err error) {
	if _, err := c.nc.Write(request); err != nil {
		return response, fmt.Errorf("during the AMQP handshake: %w", err)
	}
	f, err := c.in.Next()
	for err == nil && f.Type == wire.FrameHeartbeat {
		f, err = c.in.Next()
	}
	if _, malformed := errors.AsType[*mq.Error](err); err != nil && !malformed {
		return response, fmt.Errorf("during the AMQP handshake: %w", readError(err))
	}
	switch m, _ := wire.ParseMethod(f.Payload); m := m.(type) {
	case Response:
		return m, nil
	case *wire.ConnectionClose:
		_, _ = c.nc.Write(wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{})) // the refusal is the error to report
		return response, serverError(m.ReplyCode, m.ReplyText)
	}
	return response, errNotAMQP
}

// serverError converts the code and text of a server's close to an error. It removes the code's name from the
// text, because mq.Error adds the name again.
func serverError(code mq.Code, text string) *mq.Error {
	e := &mq.Error{Code: code}
	e.Text = strings.TrimPrefix(text, e.Error())
	return e
}
