package frontend

import (
	"crypto/tls"
	"log/slog"
	"net"
	"testing"
	"time"

	"warren/internal/socket"
	"warren/internal/testwait"
)

// unreadConnection returns a Conn with a TLS layer that nobody reads, and its client's socket.
func unreadConnection(t *testing.T) (*Conn, net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	nc, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	s := New(nil, Config{}, slog.New(slog.DiscardHandler))
	c := newConn(t.Context(), s, s.config.Load(), tls.Server(nc, &tls.Config{}), "test", time.Time{})
	t.Cleanup(c.stopStallTimers)
	return c, client
}

func TestHangUpIsNoticedBehindUnreadInput(t *testing.T) {
	c, client := unreadConnection(t)
	c.StartHeartbeats(Heartbeats{Probe: func() { t.Error("a socket with space was probed") }})
	_, _ = client.Write([]byte("unread"))
	for range 2 * checksBeforeProbe {
		c.checkUnread()
	}
	if c.checkDeparted() {
		t.Fatal("a client that is still there counts as gone")
	}
	client.Close()
	testwait.For(t, "the hang-up", c.checkDeparted)
}

func TestProbeRevealsHangUpBehindFullSocket(t *testing.T) {
	c, client := unreadConnection(t)
	raw := rawSocket(c.nc)
	c.StartHeartbeats(Heartbeats{Probe: func() { _, _ = raw.Write([]byte{0}) }})
	go func() { _, _ = client.Write(make([]byte, 16<<20)) }()
	testwait.For(t, "unread input", func() bool { return socket.MayHideHangUp(raw) })
	client.Close()
	for range checksBeforeProbe {
		c.checkUnread()
	}
	testwait.For(t, "the hang-up", c.checkDeparted)
	c.ReportWriteFailure()
	if _, err := raw.Read(make([]byte, 1)); err != nil {
		t.Errorf("the input that had arrived is lost: %v", err)
	}
}

type ownerSession struct {
	BrokerSession
	ownsQueue bool
}

func (s ownerSession) OwnsNamedQueue() bool { return s.ownsQueue }

func TestBlockedPublisherIsProbedOnlyIfItOwnsANamedQueue(t *testing.T) {
	for _, ownsQueue := range []bool{false, true} {
		c, client := unreadConnection(t)
		c.session = ownerSession{ownsQueue: ownsQueue}
		c.blockedByAlarm.Store(true)
		probed := false
		c.StartHeartbeats(Heartbeats{Probe: func() { probed = true }})
		go func() { _, _ = client.Write(make([]byte, 16<<20)) }()
		testwait.For(t, "unread input", func() bool { return socket.MayHideHangUp(rawSocket(c.nc)) })

		for range checksBeforeProbe {
			c.checkUnread()
		}
		if probed != ownsQueue {
			t.Errorf("with a named queue: %v; probed: %v", ownsQueue, probed)
		}
	}
}
