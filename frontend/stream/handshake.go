package stream

import (
	"cmp"
	"errors"
	"net/netip"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"warren/frontend"
	"warren/frontend/stream/wire"
	"warren/mq"
)

const (
	mechanismPlain = "PLAIN"
	// frameOverheadMax is added to the maximum message size to get the frame limit if none is negotiated.
	frameOverheadMax = 64 << 10
	// frameBytesDefault is the default limit of a frame, here and in client libraries.
	frameBytesDefault = 1 << 20
)

// errRefused ends a handshake whose failure has been reported.
var errRefused = errors.New("handshake refused")

// handshake is a connection before Open has succeeded. The writer does not run yet.
type handshake struct {
	*connection
	clusterName string
	properties  wire.Properties // the client's
	tune        wire.Tune       // proposed, or negotiated
	lastStep    wire.Key
}

// run handles frames until a client that has logged in sends Open.
func (h *handshake) run() (*wire.Open, error) {
	for {
		f, err := h.frames.Next()
		if err != nil {
			return nil, err
		}
		cmd, err := wire.Decode(f)
		if err != nil {
			return nil, err
		}
		h.restartTimeoutOnProgress(cmd.Key())
		if open, ok := cmd.(*wire.Open); ok && h.mechanism != "" {
			return open, nil
		}
		if err := h.handleCommand(cmd); err != nil {
			return nil, err
		}
	}
}

// restartTimeoutOnProgress gives each step of the handshake its own timeout, as RabbitMQ does. The keys of the
// steps ascend, so repeated frames do not extend it.
func (h *handshake) restartTimeoutOnProgress(k wire.Key) {
	if h.lastStep < k && k <= wire.KeyOpen && k >= wire.KeyPeerProperties {
		h.lastStep = k
		h.conn.RestartHandshakeTimeout()
	}
}

func (h *handshake) handleCommand(cmd wire.Command) error {
	switch m := cmd.(type) {
	case *wire.Heartbeat:
		return nil
	case *wire.PeerProperties:
		r := wire.ResponseTo(m, wire.OK)
		h.properties, r.Properties = m.Properties, h.serverProperties()
		clientName, _ := h.properties.Table().String("connection_name")
		h.conn.NameClient(clientName)
		return h.write(r)
	case *wire.SaslHandshake:
		r := wire.ResponseTo(m, wire.OK)
		r.Names = h.mechanisms()
		return h.write(r)
	case *wire.SaslAuthenticate:
		if h.mechanism == "" {
			return h.authenticate(m)
		}
	case *wire.Tune:
		h.tune = wire.Tune{FrameBytesMax: lowerLimit(m.FrameBytesMax, h.proposedTune().FrameBytesMax), HeartbeatSeconds: m.HeartbeatSeconds}
		return nil
	case *wire.Close:
		return h.sendFinalResponse(m, wire.OK)
	}
	return wire.Errorf(wire.UnknownFrame, "unexpected %s frame during the handshake", cmd.Key())
}

// lowerLimit returns the lower of two limits, of which 0 means none.
func lowerLimit(a, b uint32) uint32 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func (c *connection) proposedTune() wire.Tune {
	return wire.Tune{FrameBytesMax: uint32(c.config.FrameBytesMax), HeartbeatSeconds: uint32(c.config.HeartbeatSeconds)}
}

func (h *handshake) serverProperties() wire.Properties {
	return wire.Properties{
		{Key: "cluster_name", Value: h.clusterName},
		{Key: "copyright", Value: "The Warren authors"},
		{Key: "information", Value: "Streams, replicated by Raft"},
		{Key: "platform", Value: "Go " + runtime.Version()},
		{Key: "product", Value: h.conn.Config.Product},
		{Key: "version", Value: mq.RabbitMQVersion}, // clients enable their features by it
		{Key: "warren_version", Value: h.conn.Config.Version},
	}
}

func (h *handshake) mechanisms() (offered []string) {
	configured := h.conn.Config.Mechanisms
	if h.conn.Config.AllowsPasswords() {
		offered = append(offered, mechanismPlain)
	}
	if h.conn.TLS() != nil && slices.Contains(configured, frontend.External) {
		offered = append(offered, frontend.External)
	}
	return offered
}

func (h *handshake) authenticate(m *wire.SaslAuthenticate) error {
	user, password, wellFormed := parsePlain(m.Data)
	code := wire.AuthenticationFailure
	var err error
	switch {
	case !slices.Contains(h.mechanisms(), m.Mechanism):
		code, err = wire.MechanismNotSupported, h.conn.RejectLogin("unknown", mq.Errorf(mq.CommandInvalid, "the authentication mechanism is not offered"))
	case m.Mechanism == mechanismPlain && !wellFormed:
		code, err = wire.SaslError, h.conn.RejectLogin(mechanismPlain, mq.Errorf(mq.SyntaxError, "malformed credentials"))
	default:
		err = h.conn.Login(m.Mechanism, user, password)
	}
	if err == nil {
		h.mechanism, h.loginName = m.Mechanism, user
		return h.write(wire.ResponseTo(m, wire.OK), new(h.proposedTune()))
	}
	switch e := h.conn.ClientError(err, mq.ActionLogin); {
	case frontend.IsUnavailable(e):
		code = wire.InternalError
	case strings.HasSuffix(e.Why, "(loopback_users)"):
		code = wire.AuthenticationFailureLoopback
	}
	return h.sendFinalResponse(m, code)
}

// parsePlain splits the credentials of the mechanism PLAIN (RFC 4616).
func parsePlain(data []byte) (user, password string, ok bool) {
	parts := strings.SplitN(string(data), "\x00", 3)
	if len(parts) != 3 {
		return "", "", false
	}
	return strings.Clone(parts[1]), parts[2], true
}

// openSession opens the session and its only channel. connectionCount is the number of stream connections,
// including this one.
func (h *handshake) openSession(m *wire.Open, connectionCount int) (err error) {
	if limit := h.config.ConnectionMax; limit > 0 && connectionCount > limit {
		err = mq.Errorf(mq.NotAllowed, "the limit of stream.max_connections (%d) is reached", limit).WithCause(mq.ClientLimit)
	} else if h.session, err = h.conn.Open(m.VHost, m.Key().String()); err == nil {
		h.channel, err = h.conn.OpenChannel(1, h.fillChannelState)
	}
	if err != nil {
		refusal := h.conn.Refuse(err, m.Key().String())
		if frontend.IsUnavailable(refusal) || refusal.Code == mq.ResourceError { // the client should try again
			return h.sendFinalResponse(m, wire.InternalError)
		}
		return h.sendFinalResponse(m, wire.VHostAccessFailure)
	}
	h.frames.FrameBytesMax = h.frameLimit()
	self, r := h.advertisedAddress(), wire.ResponseTo(m, wire.OK)
	r.Properties = wire.Properties{{Key: "advertised_host", Value: self.Host}, {Key: "advertised_port", Value: strconv.Itoa(self.Port)}}
	h.out.send(r) // written after Start, so that the connection is listed by the time the client gets the response
	return nil
}

// frameLimit returns the maximum frame size after Open. If the node proposes no limit, the client's limit is
// capped at what the largest message needs. The cap is never below frameBytesDefault, because clients fill
// frames of that size with small messages.
func (h *handshake) frameLimit() int {
	negotiated, largestFrame := int64(h.tune.FrameBytesMax), h.conn.Config.MaxMessageBytes+frameOverheadMax
	if negotiated == 0 {
		return int(largestFrame)
	}
	return int(min(negotiated, cmp.Or(int64(h.config.FrameBytesMax), max(largestFrame, frameBytesDefault))))
}

// advertisedAddress returns the address at which the client can reach this node. Unless one is configured, it
// is the address that the client connected to, taken from the TLS server name, the PROXY header or the
// socket.
func (c *connection) advertisedAddress() Address {
	host, port := c.conn.Endpoint()
	if ip, _ := netip.ParseAddr(host); ip == netip.IPv6Loopback() || ip == netip.AddrFrom4([4]byte{127, 0, 0, 1}) {
		host = "localhost"
	}
	configured := c.config.Advertised
	if tls := c.conn.TLS(); tls != nil {
		configured, host = c.config.AdvertisedTLS, cmp.Or(tls.ServerName, host)
	}
	return Address{Host: cmp.Or(configured.Host, host), Port: cmp.Or(configured.Port, port)}
}

func (h *handshake) write(commands ...wire.Command) error {
	var b []byte
	for _, cmd := range commands {
		b = wire.Append(b, cmd)
	}
	_, err := h.conn.Write(b)
	return err
}

// sendFinalResponse sends the last response of a handshake that does not complete, and returns the error that
// ends it.
func (h *handshake) sendFinalResponse(request wire.Request, code wire.Code) error {
	return cmp.Or(h.write(wire.ResponseTo(request, code)), errRefused)
}

// reportFailure logs the error of a failed handshake. As in RabbitMQ, no Close frame is sent before Open.
func (h *handshake) reportFailure(err error) {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		h.conn.Refuse(mq.Errorf(mq.FrameError, "%s", e.Reason), "handshake")
		err = errRefused
	}
	if err == errRefused {
		h.conn.Linger()
	} else {
		h.conn.LogHandshakeFailure(err)
	}
}

// updateSecret handles SaslAuthenticate on an open connection. A failure closes the connection.
func (c *connection) updateSecret(m *wire.SaslAuthenticate) {
	user, password, wellFormed := parsePlain(m.Data)
	var code wire.Code
	var reason *mq.Error
	switch {
	case m.Mechanism != c.mechanism:
		code, reason = wire.CannotChangeMechanism, mq.Errorf(mq.NotAllowed, "a secret update cannot change the mechanism")
	case m.Mechanism == mechanismPlain && !wellFormed:
		code, reason = wire.SaslError, mq.Errorf(mq.SyntaxError, "malformed credentials")
	case m.Mechanism == mechanismPlain && user != "" && user != c.loginName && user != c.conn.User():
		code, reason = wire.CannotChangeUser, mq.Errorf(mq.NotAllowed, "a secret update cannot change the user")
	default:
		reason = c.conn.Reauthenticate(password)
		code = secretUpdateCode(reason)
	}
	c.out.send(wire.ResponseTo(m, code))
	if reason != nil {
		c.Close(reason)
		return
	}
	c.recheckPermissions()
}

// secretUpdateCode returns RabbitMQ's code for the result of frontend.Conn.Reauthenticate.
func secretUpdateCode(refusal *mq.Error) wire.Code {
	switch {
	case refusal == nil:
		return wire.OK
	case refusal.Cause == mq.VHostRefused:
		return wire.VHostAccessFailure
	case refusal.Cause == mq.OtherUser:
		return wire.CannotChangeUser
	}
	return wire.AuthenticationFailure
}
