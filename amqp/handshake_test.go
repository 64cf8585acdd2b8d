package amqp_test

import (
	"crypto/tls"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"warren/amqp"
	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

// Clients select features by these properties, so they must match RabbitMQ's (see also §4.2.2).
func TestConnectionStartProperties(t *testing.T) {
	for _, header := range []string{wire.ProtocolHeader, "AMQP\x01\x01\x00\x09"} {
		c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{Frontend: frontend.Config{Version: "1.2.3"}, AMQP: amqp.Config{ClusterName: func() string { return "burrow" }}})
		c.Write([]byte(header))
		start := amqptest.Expect[wire.ConnectionStart](c)
		if start.Mechanisms != "PLAIN AMQPLAIN" || start.Locales != "en_US" || start.VersionMajor != 0 || start.VersionMinor != 9 {
			t.Errorf("connection.start = %+v, want version 0-9, PLAIN and AMQPLAIN, and en_US", start)
		}
		for key, want := range map[string]string{"product": "Warren", "version": mq.RabbitMQVersion, "warren_version": "1.2.3", "cluster_name": "burrow"} {
			if got, _ := start.ServerProperties.String(key); got != want {
				t.Errorf("%s: got %q want %q", key, got, want)
			}
		}
		caps, _ := start.ServerProperties.Get("capabilities")
		for _, name := range []string{"publisher_confirms", "basic.nack", "consumer_cancel_notify", "connection.blocked", "per_consumer_qos", "direct_reply_to"} {
			if enabled, _ := caps.(mq.Table).Get(name); enabled != true {
				t.Errorf("capability %s: got %v", name, enabled)
			}
		}
	}
}

// §4.2.2: the server responds to any other header with its own, and closes the socket.
func TestUnsupportedProtocolHeader(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	for _, sent := range []string{"AMQP\x00\x00\x08\x00", "AMQP\x00\x01\x00\x00", "GET / HTTP/1.1\r\n\r\n", strings.Repeat("garbage!", 50_000)} {
		c := s.Dial(t)
		_, _ = c.Conn.Write([]byte(sent)) // the server may close before it has read everything
		if got := string(c.ReadAll()); got != wire.ProtocolHeader {
			t.Errorf("%.10q: response = %q, want the protocol header", sent, got)
		}
	}
}

func TestAMQPLAINLogin(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{})
	c.Write([]byte(wire.ProtocolHeader))
	amqptest.Expect[wire.ConnectionStart](c)
	response := fieldtable.Append(nil, mq.Table{{Key: "LOGIN", Value: "guest"}, {Key: "PASSWORD", Value: "guest"}})[4:]
	c.Send(0, &wire.ConnectionStartOk{Mechanism: "AMQPLAIN", Response: string(response)})
	amqptest.Expect[wire.ConnectionTune](c)
}

// A client that announces authentication_failure_close receives 403, as in RabbitMQ.
func TestLoginFailureWithCapability(t *testing.T) {
	var event mq.Event
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{Frontend: frontend.Config{Audit: func(e mq.Event) { event = e }}})
	c := s.Dial(t)
	c.Write([]byte(wire.ProtocolHeader))
	amqptest.Expect[wire.ConnectionStart](c)
	caps := mq.Table{{Key: "authentication_failure_close", Value: true}}
	c.Send(0, &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00guest\x00wrong", ClientProperties: mq.Table{{Key: "capabilities", Value: caps}}})
	closed := c.ExpectClose(0, mq.AccessRefused)
	if want := "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details see the broker logfile."; closed.ReplyText != want {
		t.Errorf("reply text = %q, want %q", closed.ReplyText, want)
	}
	c.Send(0, &wire.ConnectionCloseOk{})
	c.ExpectEOF()
	if n := s.Stats().AuthFailures; n != 1 {
		t.Errorf("authentication failures = %d, want 1", n)
	}
	if event.Action != mq.ActionLogin || event.By.User != "guest" || event.Result != mq.EventRefused || event.Reason != "PLAIN login refused: user 'guest' - invalid credentials" {
		t.Errorf("audit event = %+v", event)
	}
}

// Without authentication_failure_close, the server closes the socket after a delay.
func TestLoginFailureWithoutCapability(t *testing.T) {
	c := amqptest.Serve(t, frontendtest.New(), amqptest.Config{AMQP: amqp.Config{RefusalDelay: 10 * time.Millisecond}}).Dial(t)
	c.Write([]byte(wire.ProtocolHeader))
	amqptest.Expect[wire.ConnectionStart](c)
	c.Send(0, &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00guest\x00wrong"})
	c.ExpectEOF()
}

func TestHandshakeErrors(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	t.Run("an unknown mechanism is 503", func(t *testing.T) {
		c := s.Dial(t)
		c.Write([]byte(wire.ProtocolHeader))
		amqptest.Expect[wire.ConnectionStart](c)
		c.Send(0, &wire.ConnectionStartOk{Mechanism: "CRAM"})
		c.ExpectClose(0, mq.CommandInvalid)
	})
	t.Run("tune-ok out of range is 530", func(t *testing.T) {
		for _, tuneOk := range []wire.ConnectionTuneOk{{FrameMax: 4096}, {FrameMax: 1 << 20}, {ChannelMax: 2048}} {
			c := s.Dial(t)
			c.Start("guest", "guest")
			c.Send(0, &tuneOk)
			closed := c.ExpectClose(0, mq.NotAllowed)
			if !strings.HasPrefix(closed.ReplyText, "NOT_ALLOWED - negotiated ") {
				t.Errorf("reply text = %q, want a negotiation error", closed.ReplyText)
			}
		}
	})
	t.Run("a missing vhost is 530", func(t *testing.T) {
		c := s.Dial(t)
		c.Start("guest", "guest")
		c.Send(0, &wire.ConnectionTuneOk{})
		c.Send(0, &wire.ConnectionOpen{VirtualHost: "nowhere"})
		closed := c.ExpectClose(0, mq.NotAllowed)
		if closed.ReplyText != "NOT_ALLOWED - vhost nowhere not found" || closed.ClassID != 10 || closed.MethodID != 40 {
			t.Errorf("reply text = %q, want a missing vhost error for connection.open", closed.ReplyText)
		}
	})
	t.Run("an unexpected method is 504", func(t *testing.T) {
		c := s.Dial(t)
		c.Write([]byte(wire.ProtocolHeader))
		amqptest.Expect[wire.ConnectionStart](c)
		c.Send(0, &wire.ConnectionOpen{VirtualHost: "/"})
		c.ExpectClose(0, mq.ChannelError)
	})
	t.Run("frames are limited to 8192 bytes before tune", func(t *testing.T) {
		c := s.Dial(t)
		c.Write([]byte(wire.ProtocolHeader))
		amqptest.Expect[wire.ConnectionStart](c)
		c.Write(wire.AppendFrame(nil, wire.Frame{Type: wire.FrameMethod, Payload: make([]byte, 9000)}))
		c.ExpectClose(0, mq.FrameError)
	})
	t.Run("FirstFrameMax allows long tokens", func(t *testing.T) {
		c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{AMQP: amqp.Config{FirstFrameMax: 65536}})
		longToken := strings.Repeat("t", 20000)
		c.Start(longToken, longToken)
	})
	t.Run("a broker panic closes only that connection", func(t *testing.T) {
		other := s.Dial(t).Open(1)
		c := s.Dial(t)
		c.Write([]byte(wire.ProtocolHeader))
		amqptest.Expect[wire.ConnectionStart](c)
		c.Send(0, &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00panic\x00panic"})
		c.ExpectEOF()
		other.ExpectNothing(1)
		if n := s.Stats().Crashes; n != 1 {
			t.Errorf("panics = %d, want 1", n)
		}
	})
}

func TestHandshakeTimeout(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{Frontend: frontend.Config{HandshakeTimeout: 20 * time.Millisecond}})
	s.Dial(t).ExpectEOF()
}

// The credentials of internal users do not expire, so connection.update-secret accepts any secret, as in
// RabbitMQ.
func TestUpdateSecretInternalUser(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(0)
	for _, secret := range []string{"guest", "stale", ""} {
		c.Send(0, &wire.ConnectionUpdateSecret{NewSecret: secret})
		amqptest.Expect[wire.ConnectionUpdateSecretOk](c)
	}
}

type allowAllRights struct{}

func (allowAllRights) Enter(string) error            { return nil }
func (allowAllRights) Use(_, _, _, _ string) error   { return nil }
func (allowAllRights) Route(_, _, _, _ string) error { return nil }
func (allowAllRights) Until() time.Time              { return time.Time{} }

func TestUpdateSecretExternalBackend(t *testing.T) {
	b := frontendtest.New()
	b.Rights = allowAllRights{}
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(0)
	c.Send(0, &wire.ConnectionUpdateSecret{NewSecret: "guest"})
	amqptest.Expect[wire.ConnectionUpdateSecretOk](c)
	if got := b.RenewalCount(); got != 1 {
		t.Errorf("the session was renewed %d times, want 1", got)
	}
	c.Send(0, &wire.ConnectionUpdateSecret{NewSecret: "stale"})
	if m := amqptest.Expect[wire.ConnectionClose](c); m.ReplyCode != mq.NotAllowed {
		t.Errorf("close after a wrong secret = %+v, want NOT_ALLOWED", m)
	}
}

// openWithHeartbeats opens a connection with heartbeats, and channel 1.
func openWithHeartbeats(c *amqptest.Client, seconds uint16) {
	c.T.Helper()
	c.Start("guest", "guest")
	c.Send(0, &wire.ConnectionTuneOk{Heartbeat: seconds})
	c.Send(0, &wire.ConnectionOpen{VirtualHost: "/"})
	amqptest.Expect[wire.ConnectionOpenOk](c)
	c.Send(1, &wire.ChannelOpen{})
	amqptest.Expect[wire.ChannelOpenOk](c)
}

// §4.2.7: heartbeats are sent at half the interval, and, as in RabbitMQ, three silent intervals close the connection.
func TestHeartbeatSendAndTimeout(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{})
		openWithHeartbeats(c, 1)
		start := time.Now()
		got := c.ReadAll() // the client sends nothing
		if took := time.Since(start); took < 3*time.Second || took > 3*time.Second+250*time.Millisecond {
			t.Errorf("dropped after %v, want 3 s to 3.25 s", took)
		}
		if want := wire.AppendHeartbeat(nil); len(got) < 3*len(want) || string(got[:len(want)]) != string(want) {
			t.Errorf("output = %q, want at least three heartbeats", got)
		}
		testwait.For(t, "the session to end", func() bool { return b.Sessions() == 0 })
	})
}

// The client's unacknowledged messages must be requeued without waiting for a TCP timeout.
func TestHeartbeatTimeoutWhileOutputIsBlocked(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Second}})
		openWithHeartbeats(c, 10)
		c.Declare(1, "q")
		const messages = 20
		var gets []byte
		for range messages {
			publish(c, "q", strings.Repeat("x", 100_000))
			gets = wire.AppendMethod(gets, 1, &wire.BasicGet{Queue: "q"})
		}
		c.Write(append(gets, wire.AppendHeartbeat(nil)...)) // the client's last write
		time.Sleep(time.Minute)
		if n := b.Sessions(); n != 0 || b.Ready("q") != messages {
			t.Errorf("after six heartbeat intervals %d sessions are left, and %d of %d messages are requeued", n, b.Ready("q"), messages)
		}
	})
}

// The server closes connections as in §1.4.2.8, with RabbitMQ's reply text.
func TestStopClosesAllConnections(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		s, connect := serveInMemory(t, b, amqptest.Config{Frontend: frontend.Config{CloseTimeout: 2 * time.Second}})
		responsiveClient, silentClient, handshakingClient := connect().Open(1), connect().Open(1), connect()
		handshakingClient.Write([]byte(wire.ProtocolHeader))
		amqptest.Expect[wire.ConnectionStart](handshakingClient)
		stopped := make(chan struct{})
		go func() { s.Stop(); close(stopped) }()
		closed := responsiveClient.ExpectClose(0, mq.ConnectionForced)
		if closed.ReplyText != "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'" {
			t.Errorf("reply text = %q, want RabbitMQ's text for a shutdown", closed.ReplyText)
		}
		responsiveClient.Send(0, &wire.ConnectionCloseOk{})
		responsiveClient.ExpectEOF()
		handshakingClient.ExpectEOF()
		<-stopped // Stop returns although silentClient never sends close-ok
		silentClient.ExpectClose(0, mq.ConnectionForced)
		if st := s.Stats(); st.Connections != 0 || st.Channels != 0 || b.Sessions() != 0 {
			t.Errorf("stats after Stop = %+v", st)
		}
	})
}

func TestBrokerForcesConnectionClose(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
	b.ForceCloseAll(mq.Errorf(mq.ConnectionForced, "node lost its session"))
	c.ExpectClose(0, mq.ConnectionForced)
}

// As in RabbitMQ, connection.blocked is sent only to clients that publish.
func TestBlockedSentOnlyToPublishers(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	c := s.Dial(t).Open(1)
	s.Block(mq.Alarm{Disk: true, Text: "low on disk"})
	c.ExpectNothing(1)
	c.Publish(1, wire.BasicPublish{RoutingKey: []byte("q")}, basic.Properties{}, "x")
	if m := amqptest.Expect[wire.ConnectionBlocked](c); m.Reason != "low on disk" {
		t.Errorf("connection.blocked = %+v, want the alarm's reason", m)
	}
	s.Unblock()
	amqptest.Expect[wire.ConnectionUnblocked](c)
	s.Block(mq.Alarm{Disk: true, Text: "again"}) // the client does not publish during this alarm
	c.ExpectNothing(1)
}

func TestWaitingPublishSendsBlockedAndUnblocked(t *testing.T) {
	b := frontendtest.New()
	resume := make(chan struct{})
	b.Alarm = func(waits func(string)) { waits("low on disk elsewhere"); <-resume }
	s := amqptest.Serve(t, b, amqptest.Config{})
	c := s.Dial(t).Open(1)
	for range 2 {
		c.Publish(1, wire.BasicPublish{RoutingKey: []byte("q")}, basic.Properties{}, "x")
		if m := amqptest.Expect[wire.ConnectionBlocked](c); m.Reason != "low on disk elsewhere" {
			t.Errorf("connection.blocked = %+v, want the alarm's reason", m)
		}
		resume <- struct{}{}
		amqptest.Expect[wire.ConnectionUnblocked](c)
	}
}

func TestTLSListener(t *testing.T) {
	https := httptest.NewTLSServer(nil) // started only for its certificate
	conf := &tls.Config{Certificates: https.TLS.Certificates}
	https.Close()
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{}, func(ln net.Listener) net.Listener { return tls.NewListener(ln, conf) })
	c, err := tls.Dial("tcp", s.Addr, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	client := amqptest.NewClient(t, c).Open(1)
	client.Declare(1, "q")
	client.Close()
}

// withFakeClock runs f with synctest. Its connections must use pipes instead of sockets.
func withFakeClock(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	simtime.Test(t, f)
}
