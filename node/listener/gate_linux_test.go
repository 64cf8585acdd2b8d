package listener

import (
	"errors"
	"log/slog"
	"net"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"warren/test/harness"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openClientPort(t *testing.T) (*Set, *Listener) {
	s, err := Open([]Endpoint{{Use: AMQP, Address: harness.FreeAddress(t)}}, slog.New(slog.DiscardHandler))
	must(t, err)
	t.Cleanup(s.Close)
	return s, s.For(AMQP)[0]
}

func probe(l *Listener) error {
	conn, err := net.Dial("tcp", l.Address)
	if err != nil {
		return err
	}
	return conn.Close()
}

func wantRefusal(t *testing.T, l *Listener) {
	t.Helper()
	if err := probe(l); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("a probe of the port for %s: %v, want a refusal", l.Use, err)
	}
}

func acceptOne(l *Listener) <-chan error {
	result := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			conn.Close()
		}
		result <- err
	}()
	return result
}

func TestAcceptOutlastsSuspension(t *testing.T) {
	s, l := openClientPort(t)
	must(t, s.Admit())
	for range 50 {
		accepted := acceptOne(l)
		must(t, s.SetSuspended(true))
		wantRefusal(t, l)
		must(t, s.SetSuspended(false))
		must(t, probe(l))
		must(t, <-accepted)
	}
}

func TestCloseEndsAcceptOfRefusingPort(t *testing.T) {
	s, l := openClientPort(t)
	accepted := acceptOne(l)
	s.Close()
	if err := <-accepted; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept = %v", err)
	}
}

func TestPortsOpenOnlyWhenAdmittedAndNotSuspended(t *testing.T) {
	s, l := openClientPort(t)
	must(t, s.SetSuspended(false))
	wantRefusal(t, l)
	must(t, s.SetSuspended(true))
	must(t, s.Admit())
	wantRefusal(t, l)
	must(t, s.Add([]Endpoint{{Use: STOMP, Address: harness.FreeAddress(t)}}, l.log))
	wantRefusal(t, s.For(STOMP)[0])
}

func TestTakenPortIsReportedAndTriedAgain(t *testing.T) {
	s, l := openClientPort(t)
	must(t, s.Admit())
	must(t, s.SetSuspended(true))
	if _, err := net.Listen("tcp", l.Address); !PortTaken(err) {
		t.Fatalf("a second listener on a suspended port: %v", err)
	}
	// Other systems do not reserve the port.
	must(t, withSocketFD(l.gate.socket, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) }))
	other, err := net.Listen("tcp", l.Address)
	must(t, err)
	if err := s.SetSuspended(false); !PortTaken(err) {
		t.Errorf("SetSuspended = %v, want that the port is taken", err)
	}
	other.Close()
	must(t, s.SetSuspended(false))
	must(t, probe(l))
}
