package client

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

const (
	// sessionFrameBytes is the default max-frame-size.
	sessionFrameBytes = 64 << 10
	// keepAliveMin is the shortest interval between heartbeats, whatever the server asks for.
	keepAliveMin = 50 * time.Millisecond
	// mechanismsMax limits the offered SASL mechanisms that the client considers.
	mechanismsMax = 32
)

// errNotAMQP10 omits the bytes that the peer sent, as errNotAMQP does.
var errNotAMQP10 = errors.New("the peer does not speak AMQP 1.0: check the port, and whether it needs amqps://")

func (s *Session) handshake(config Config) error {
	if !config.SkipSASL {
		if err := s.authenticate(config); err != nil {
			return err
		}
	}
	if err := s.exchangeHeaders(wire.ProtocolHeader); err != nil {
		return err
	}
	if err := s.exchangeOpen(config); err != nil {
		return fmt.Errorf("%w (check that the user has access to the hostname %q)", err, config.Hostname)
	}
	begin, err := exchange[*wire.Begin](s, &wire.Begin{IncomingWindow: sessionWindow, OutgoingWindow: sessionWindow, HandleMax: math.MaxUint16})
	if err != nil {
		return err
	}
	s.nextIncomingID, s.peerWindow = begin.NextOutgoingID, begin.IncomingWindow
	return nil
}

func (s *Session) exchangeHeaders(header string) error {
	if err := writeFrames(s.nc, []byte(header)); err != nil {
		return err
	}
	response, err := s.in.ReadHeader()
	if err != nil {
		return fmt.Errorf("during the AMQP handshake: %w", readError(err))
	}
	switch response {
	case header:
		return nil
	case wire.ProtocolHeader:
		return errors.New("the server does not support SASL: add sasl=none to the URI, and remove its login")
	case wire.SASLHeader:
		return errors.New("the server requires SASL: remove sasl=none from the URI")
	}
	return errNotAMQP10
}

// authenticate runs the SASL layer (§5.3).
func (s *Session) authenticate(config Config) error {
	if err := s.exchangeHeaders(wire.SASLHeader); err != nil {
		return err
	}
	offer, err := expect[*wire.SASLMechanisms](s)
	if err != nil {
		return err
	}
	mechanism, response, err := config.login(mechanismNames(offer.Mechanisms))
	if err != nil {
		return fmt.Errorf("%w: put a login into the URI, or set its parameter sasl", err)
	}
	outcome, err := exchange[*wire.SASLOutcome](s, &wire.SASLInit{Mechanism: mechanism, Response: []byte(response)})
	switch {
	case err != nil:
		return err
	case outcome.Code == wire.SASLAuth:
		return fmt.Errorf("the server refused the login with the mechanism %s: check the credentials", mechanism)
	case outcome.Code != wire.SASLOK:
		return fmt.Errorf("the server could not check the login with the mechanism %s (SASL code %d)", mechanism, outcome.Code)
	}
	return nil
}

func mechanismNames(symbols codec.Value) (names []string) {
	if symbols.IsText() {
		return []string{string(symbols.Data)}
	}
	for symbol := range symbols.Items() {
		if len(names) == mechanismsMax {
			break
		}
		names = append(names, string(symbol.Data))
	}
	return names
}

// exchangeOpen negotiates the connection's limits.
func (s *Session) exchangeOpen(config Config) error {
	heartbeat := max(0, cmp.Or(config.Heartbeat, heartbeatDefault))
	frameMax := min(max(cmp.Or(config.FrameMax, sessionFrameBytes), wire.FrameSizeMin), frameBytesMax)
	properties, start := codec.Begin(nil, codec.Map)
	properties = codec.AppendString(codec.AppendSymbol(properties, "product"), "Warren")
	properties = codec.AppendString(codec.AppendSymbol(properties, "connection_name"), config.Name)
	open, err := exchange[*wire.Open](s, &wire.Open{
		ContainerID:         config.ContainerID,
		Hostname:            config.Hostname,
		MaxFrameSize:        frameMax,
		ChannelMax:          math.MaxUint16,
		IdleTimeoutMs:       uint32(heartbeat.Milliseconds()),
		DesiredCapabilities: wire.Symbols(wire.ShovelCapability),
		Properties:          codec.ValueOf(codec.Finish(properties, start, 4)),
	})
	if err != nil {
		return err
	}
	s.heartbeat = heartbeat
	s.frameMax = int(min(frameMax, max(open.MaxFrameSize, wire.FrameSizeMin)))
	if open.IdleTimeoutMs > 0 {
		s.keepAlive = max(time.Duration(open.IdleTimeoutMs)*time.Millisecond/2, keepAliveMin)
	}
	for _, key := range []string{"product", "version", "cluster_name", "warren_version"} {
		s.serverProperties = append(s.serverProperties, mq.Field{Key: key, Value: string(open.Properties.Lookup(key).Data)})
	}
	return nil
}

// exchange performs one step of the handshake.
func exchange[Response wire.Performative](s *Session, request wire.Performative) (zero Response, _ error) {
	if err := writeFrames(s.nc, wire.AppendFrame(nil, 0, request, nil)); err != nil {
		return zero, err
	}
	return expect[Response](s)
}

// expect reads the next performative of the handshake, which must be a P.
func expect[P wire.Performative](s *Session) (zero P, _ error) {
	p, _, err := s.next()
	switch p := p.(type) {
	case nil:
		return zero, fmt.Errorf("during the AMQP handshake: %w", err)
	case P:
		return p, nil
	case *wire.Close:
		return zero, peerError("refused the connection", p.Error)
	}
	return zero, protocolError(fmt.Sprintf("it sent %T instead of %T", p, zero))
}
