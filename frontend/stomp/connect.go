package stomp

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/mq"
)

const (
	supportedVersions = "1.0,1.1,1.2"
	// loginFrameBytesMax bounds a frame before the login. It leaves space for a large token.
	loginFrameBytesMax = 64 << 10
)

// handshake reads frames until the client has logged in, and reports whether it has. firstFrame is the frame
// that caused an implicit login, if any. The writer does not run yet.
func (c *connection) handshake() (firstFrame *wire.Frame, ok bool) {
	for {
		f, err := c.frames.Next()
		switch {
		case err != nil:
		case f.Command == "CONNECT" || f.Command == "STOMP":
			err = c.connect(f, true)
		case c.config.ImplicitConnect:
			firstFrame, err = f, c.connect(&wire.Frame{}, false)
			firstFrame.TrimValues()
		default:
			if _, err = c.conn.Write(rejection("Illegal command", "You must log in using CONNECT first").encode(wire.V10)); err == nil {
				continue
			}
		}
		if err != nil {
			c.failHandshake(err)
		}
		return firstFrame, err == nil
	}
}

// failHandshake ends a handshake that failed.
func (c *connection) failHandshake(err error) {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		err = frameFault(e)
	}
	f, ok := errors.AsType[*fault](err)
	if !ok {
		c.conn.LogHandshakeFailure(err)
		return
	}
	c.conn.Refuse(f.makeFatal(mq.SyntaxError).cause, "CONNECT")
	if _, err := c.conn.Write(f.encode(wire.V10)); err == nil {
		c.conn.Linger()
	}
}

// connect logs the client in, opens its session and starts the heartbeats.
func (c *connection) connect(f *wire.Frame, sendConnected bool) error {
	version, err := negotiateVersion(f.Get("accept-version", "1.0"))
	if err != nil {
		return err
	}
	if version == wire.V10 {
		f.TrimValues()
	}
	intervals, err := negotiateHeartbeats(f.Get("heart-beat", "0,0"))
	if err != nil {
		return err
	}
	if err := c.login(f); err != nil {
		return err
	}
	if err := c.count(); err != nil {
		return err
	}
	c.out = &writeQueue{WriteQueue: frontend.NewWriteQueue[item](c.conn, c.itemPool), version: version, conn: c.conn, closeWithFault: c.close}
	if err := c.openSession(strings.Clone(f.Get("host", c.config.DefaultVHost))); err != nil {
		return err
	}
	c.sessionID = randomName("session-")
	if sendConnected {
		connected := wire.Frame{Command: "CONNECTED", Headers: []wire.Header{
			{Name: "session", Value: c.sessionID},
			{Name: "heart-beat", Value: fmt.Sprintf("%d,%d", intervals.send.Milliseconds(), intervals.receive.Milliseconds())},
			{Name: "version", Value: version.String()},
		}}
		if !c.config.HideServerInfo {
			connected.Headers = append(connected.Headers, wire.Header{Name: "server", Value: c.conn.Config.Product + "/" + c.conn.Config.Version})
		}
		if _, err := c.conn.Write(wire.Append(nil, wire.V10, &connected)); err != nil { // the headers of CONNECTED are not escaped in any version
			return err
		}
	}
	c.frames.Version, c.frames.FrameBytesMax = version, c.config.FrameBytesMax
	c.conn.Start(c, frontend.Details{
		Protocol: "STOMP " + version.String(), ChannelMax: 1, Heartbeat: intervals.receive,
		Session: c.sessionID, Implicit: !sendConnected,
		ClientProperties: mq.Table{{Key: "product", Value: "STOMP client"}},
	})
	c.heartbeatTick = c.conn.StartHeartbeats(frontend.Heartbeats{Interval: intervals.send / 2, Timeout: intervals.timeout, Stalled: c.out.IsStalled})
	return nil
}

// login authenticates the client by its HTTP request, its login header, its certificate or the defaults,
// in this order.
func (c *connection) login(f *wire.Frame) (err error) {
	user, password, fromTransport := c.conn.TransportCredentials()
	if !fromTransport {
		if user = strings.Clone(f.Get("login", c.config.DefaultUser)); user == c.config.DefaultUser {
			password = c.config.DefaultPass
		}
		password = f.Get("passcode", password)
	}
	_, hasLogin := f.Lookup("login")
	if tls := c.conn.TLS(); c.config.CertificateLogin && !fromTransport && !hasLogin && tls != nil && len(tls.PeerCertificates) > 0 {
		err = c.conn.LoginWithCertificate()
		user = c.conn.User()
	} else {
		err = c.conn.Login("PLAIN", user, password)
	}
	if err == nil {
		return nil
	}
	refusal := c.badConnectFault(err)
	if refusal.cause.Code == mq.AccessRefused {
		refusal.detail = fmt.Sprintf("Access refused for user '%s'", user)
	}
	return refusal
}

// count adds the connection to the node's, and refuses it beyond Config.ConnectionMax.
func (c *connection) count() error {
	c.isCounted = true
	count, limit := c.openConns.Add(1), c.config.ConnectionMax
	if limit == 0 || count <= int64(limit) {
		return nil
	}

	c.uncount() // the refused client may linger
	return c.badConnectFault(mq.Errorf(mq.NotAllowed, "the limit of stomp.max_connections (%d) is reached", limit).WithCause(mq.ClientLimit))
}

func (c *connection) uncount() {
	if c.isCounted {
		c.isCounted = false
		c.openConns.Add(-1)
	}
}

// openSession opens the session and its only channel.
func (c *connection) openSession(vhost string) (err error) {
	if c.session, err = c.conn.Open(vhost, "CONNECT"); err == nil {
		c.channel, err = c.conn.OpenChannel(1, c.fillChannelState)
	}
	if err == nil {
		c.out.channel = c.channel
		return nil
	}
	refusal := c.badConnectFault(err)
	if refusal.cause.Code == mq.NotAllowed && refusal.cause.Cause != mq.ConnectionLimit { // the error for a connection limit keeps its own text
		refusal.detail = fmt.Sprintf("Virtual host '%s' access denied", vhost)
	}
	return refusal
}

func (c *connection) badConnectFault(err error) *fault {
	f := brokerFault(c.conn.ClientError(err, "CONNECT"))
	f.message = "Bad CONNECT"
	return f
}

// negotiateVersion returns the newest version that the client accepts.
func negotiateVersion(accepted string) (wire.Version, error) {
	for _, v := range [...]wire.Version{wire.V12, wire.V11, wire.V10} {
		for name := range strings.SplitSeq(accepted, ",") {
			if strings.Trim(name, " ") == v.String() {
				return v, nil
			}
		}
	}
	return 0, fatal(mq.NotImplemented, "Version mismatch", "Supported versions are %s\n", supportedVersions)
}

// heartbeats holds the negotiated intervals, and how long the client may be silent before the connection is
// closed. Zero disables each.
type heartbeats struct{ send, receive, timeout time.Duration }

// negotiateHeartbeats adopts the client's intervals in whole seconds, as RabbitMQ does.
func negotiateHeartbeats(header string) (heartbeats, error) {
	var requested, negotiated [2]time.Duration // from the client, to the client
	first, second, _ := strings.Cut(header, ",")
	for i, text := range [...]string{first, second} {
		ms, err := strconv.ParseUint(strings.Trim(text, " "), 10, 32)
		if err != nil {
			return heartbeats{}, badValueFault("heart-beat", header, "two numbers of milliseconds, such as 10000,10000")
		}
		if requested[i] = time.Duration(ms) * time.Millisecond; ms > 0 {
			negotiated[i] = max(requested[i].Truncate(time.Second), time.Second)
		}
	}
	return heartbeats{send: negotiated[1], receive: negotiated[0], timeout: max(frontend.MissedHeartbeatsMax*negotiated[0], 2*requested[0])}, nil
}
