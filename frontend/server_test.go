package frontend_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/mq"
)

func TestListsAndCountersCoverAnyProtocol(t *testing.T) {
	s, b := serve(t, frontend.Config{})
	dial(t, s).mustRun("login guest:guest") // stays in its handshake
	c := dial(t, s).loginAndOpen().mustRun("consume tag", "publish hello")
	name := c.LocalAddr().String() + " -> " + s.Addr
	if got := s.Connections(); len(got) != 1 || got[0].Name != name || got[0].Protocol != "LINES 1" || got[0].User != "guest" ||
		got[0].Channels != 1 || got[0].BytesReceived == 0 || got[0].BytesSent == 0 {
		t.Errorf("Connections() = %+v, want only the open connection", got)
	}
	if got := s.Channels(); len(got) != 1 || got[0].Number != 1 || got[0].Consumers != 1 {
		t.Errorf("Channels() = %+v, want channel 1 with one consumer", got)
	}
	if got := s.Consumers(); len(got) != 1 || got[0].Tag != "tag" || got[0].Connection != name {
		t.Errorf("Consumers() = %+v, want the client's consumer", got)
	}
	if got := s.Stats(); got.Logins != 2 || got.Published != 1 || got.PublishedBytes != 5 || got.Publishers != 1 || got.Consumers != 1 {
		t.Errorf("Stats() = %+v, want 2 logins, 1 publish of 5 bytes and 1 consumer", got)
	}
	c.Close()
	testwait.For(t, "the connection to end", func() bool { return s.Stats().ConnectionsClosed == 1 })
	if got := s.Stats(); got.Channels != 0 || got.Consumers != 0 || got.Publishers != 0 || b.Sessions() != 0 || len(s.Connections()) != 0 {
		t.Errorf("%d sessions are left, and the counters are %+v", b.Sessions(), got)
	}
}

func TestLimitsApplyToAnyProtocol(t *testing.T) {
	t.Run("address", func(t *testing.T) {
		s, _ := serve(t, frontend.Config{Entrance: frontend.AcceptLimits{PerAddress: 1}})
		first := dial(t, s).loginAndOpen()
		dial(t, s).expectEOF()
		first.mustRun("publish x")
	})
	t.Run("handshake timeout", func(t *testing.T) {
		s, _ := serve(t, frontend.Config{HandshakeTimeout: 20 * time.Millisecond})
		dial(t, s).expectEOF()
	})
	t.Run("message size", func(t *testing.T) {
		s, _ := serve(t, frontend.Config{MaxMessageBytes: 3})
		dial(t, s).loginAndOpen().mustRun("publish abc").expectFailure("publish abcd", "PRECONDITION_FAILED - message size 4")
	})
	t.Run("consumers", func(t *testing.T) {
		s, _ := serve(t, frontend.Config{ConsumerMax: 1})
		dial(t, s).loginAndOpen().mustRun("consume a").expectFailure("consume b", "NOT_ALLOWED - reached maximum (1)")
	})
}

func TestSessionRequiresLogin(t *testing.T) {
	s, b := serve(t, frontend.Config{})
	dial(t, s).expectFailure("open /", "INTERNAL_ERROR")
	dial(t, s).expectFailure("external guest", "ACCESS_REFUSED") // without a certificate
	if n := b.Sessions(); n != 0 {
		t.Errorf("sessions = %d, want 0", n)
	}
}

func TestLoginAuditIncludesProtocol(t *testing.T) {
	events := make(chan mq.Event, 10)
	s, _ := serve(t, frontend.Config{Audit: func(e mq.Event) { events <- e }})
	dial(t, s).expectFailure("login guest:wrong", "ACCESS_REFUSED")
	dial(t, s).loginAndOpen()
	if len(events) != 2 {
		t.Fatalf("%d events, want 2", len(events))
	}
	for _, e := range []mq.Event{{Result: mq.EventRefused}, {Result: mq.EventDone}} {
		if got := <-events; got.Action != mq.ActionLogin || got.Result != e.Result || got.By.User != "guest" || got.By.Via != "lines" {
			t.Errorf("got %+v, want a login with result %s", got, e.Result)
		}
	}
	if got := s.Stats(); got.AuthFailures != 1 || got.LoginsFailed != 1 || got.Logins != 1 {
		t.Errorf("Stats() = %+v, want 1 failed and 1 successful login", got)
	}
}

func TestAlarmBlocksPublishersOfAnyProtocol(t *testing.T) {
	b, cleared := frontendtest.New(), make(chan struct{})
	b.Alarm = func(waits func(string)) { waits("low on disk"); <-cleared }
	s := frontendtest.Serve(t, b, frontend.Config{}, lineProtocol{})
	c := dial(t, s).loginAndOpen()
	fmt.Fprintln(c, "publish x")
	testwait.For(t, "the connection to be blocked", func() bool { return s.Connections()[0].State == "blocked" })
	close(cleared)
	c.expect("ok")
	if got := s.Connections()[0].State; got != "running" {
		t.Errorf("state after the alarm = %s, want running", got)
	}
}

func TestForcedClose(t *testing.T) {
	for name, force := range map[string]func(*frontendtest.Server, *frontendtest.Broker){
		"drain": func(s *frontendtest.Server, _ *frontendtest.Broker) { s.Drain("maintenance") },
		"operator": func(s *frontendtest.Server, _ *frontendtest.Broker) {
			s.CloseConnection(s.Connections()[0].Name, "by request")
		},
		"broker": func(_ *frontendtest.Server, b *frontendtest.Broker) {
			b.ForceCloseAll(mq.Errorf(mq.ConnectionForced, "user deleted"))
		},
		"shutdown": func(s *frontendtest.Server, _ *frontendtest.Broker) { s.Stop() },
	} {
		t.Run(name, func(t *testing.T) {
			s, b := serve(t, frontend.Config{})
			c := dial(t, s).loginAndOpen()
			force(s, b)
			c.expect("CONNECTION_FORCED")
			c.expectEOF()
			if n := b.Sessions(); n != 0 {
				t.Errorf("%d sessions are left", n)
			}
		})
	}
}

func TestDrainClosesHandshakesAndRefusesUntilRevive(t *testing.T) {
	s, _ := serve(t, frontend.Config{})
	c := dial(t, s).mustRun("login guest:guest")
	s.Drain("maintenance")
	c.mustRun("open /").expect("CONNECTION_FORCED - maintenance")
	dial(t, s).expectEOF()
	s.Revive()
	dial(t, s).loginAndOpen()
}

func TestPanicEndsOnlyItsConnection(t *testing.T) {
	s, b := serve(t, frontend.Config{})
	c, other := dial(t, s).loginAndOpen(), dial(t, s).loginAndOpen()
	fmt.Fprintln(c, "unknown")
	c.expectEOF()
	other.mustRun("publish x")
	if got := s.Stats().Crashes; got != 1 || b.Sessions() != 1 {
		t.Errorf("%d crashes and %d sessions, want 1 of each", got, b.Sessions())
	}
}

func TestHeartbeatTimeoutWithoutInterval(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := newClient(t, frontendtest.Pipe(t, frontendtest.New(), frontend.Config{}, lineProtocol{})).loginAndOpen().mustRun("heartbeats")
		time.Sleep(900 * time.Millisecond)
		c.mustRun("publish x")
		begin := time.Now()
		c.expectEOF()
		if took := time.Since(begin); took < time.Second || took > 1250*time.Millisecond {
			t.Errorf("closed after %v of silence, want 1 s", took)
		}
	})
}

func TestAlarmSuspendsHeartbeatTimeout(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		s := frontend.New(frontendtest.New(), frontend.Config{}, slog.New(slog.DiscardHandler))
		server, conn := net.Pipe()
		go s.ServeConn(t.Context(), server, lineProtocol{})
		c := newClient(t, conn).loginAndOpen().mustRun("heartbeats")
		s.Block(mq.Alarm{Disk: true, Text: "low on disk"})
		c.mustRun("publish x")
		time.Sleep(10 * time.Second)
		s.Unblock()
		begin := time.Now()
		c.expectEOF()
		if took := time.Since(begin); took < time.Second || took > 1250*time.Millisecond {
			t.Errorf("closed %v after the alarm, want 1 s", took)
		}
	})
}

// pingConn is a transport in which the byte '.' is a frame without data.
type pingConn struct{ net.Conn }

func (c pingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if string(b[:n]) == "." {
		return 0, err
	}
	return n, err
}

func TestTransportFramesCountAsHeartbeats(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		server, conn := net.Pipe()
		go frontend.New(frontendtest.New(), frontend.Config{}, slog.New(slog.DiscardHandler)).ServeConn(t.Context(), pingConn{server}, lineProtocol{})
		c := newClient(t, conn).loginAndOpen().mustRun("heartbeats")
		for range 10 {
			time.Sleep(900 * time.Millisecond)
			fmt.Fprint(c, ".")
		}
		c.mustRun("publish x").expectEOF()
	})
}

func TestLoginHasOwnTimeoutAfterTransport(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		server, conn := net.Pipe()
		go frontend.New(frontendtest.New(), frontend.Config{}, slog.New(slog.DiscardHandler)).ServeConn(t.Context(), tunnel{server}, lineProtocol{})
		c := newClient(t, conn)
		time.Sleep(9 * time.Second)
		fmt.Fprint(c, "!")
		time.Sleep(9 * time.Second)
		c.loginAndOpen().Close()
	})
}

// tunnel is a transport whose handshake is one byte, and which supplies a login.
type tunnel struct{ net.Conn }

func (c tunnel) NetConn() net.Conn                 { return c.Conn }
func (tunnel) TransportName() string               { return "Tunnel" }
func (tunnel) Credentials() (string, string, bool) { return "ann", "ann", true }

func (c tunnel) Handshake(context.Context) error {
	var b [1]byte
	if _, err := c.Read(b[:]); err != nil || b[0] != '!' {
		return errors.New("not a tunnel")
	}
	return nil
}

type tunnelListener struct{ net.Listener }

func (l tunnelListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return tunnel{nc}, err
}

func TestTransportSuppliesHandshakeNameAndLogin(t *testing.T) {
	s := frontendtest.Serve(t, frontendtest.New(), frontend.Config{}, lineProtocol{}, func(ln net.Listener) net.Listener { return tunnelListener{ln} })
	dial(t, s).mustRun("!transport-login", "open /")
	if got := s.Connections()[0]; got.Protocol != "Tunnel LINES 1" || got.User != "ann" {
		t.Errorf("connection = %+v, want the transport's name and user", got)
	}
	refusedClient := dial(t, s)
	fmt.Fprint(refusedClient, "?")
	refusedClient.expectEOF()
}
