package listener

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestUnixSocketAcceptsOnceClientsAreAdmitted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	s, err := Open([]Endpoint{{Use: AMQP, Address: "unix:" + path + ":0"}}, slog.New(slog.DiscardHandler))
	must(t, err)
	defer s.Close()
	if _, err := net.Dial("unix", path); err == nil {
		t.Error("the socket accepts before the node is ready")
	}

	must(t, s.Admit())
	accepted := acceptOne(s.For(AMQP)[0])
	conn, err := net.Dial("unix", path)
	must(t, err)
	defer conn.Close()
	must(t, <-accepted)
}

func TestOnlyAnAbandonedSocketIsReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	first, err := listenUnix(path)
	must(t, err)
	if _, err := listenUnix(path); err == nil {
		t.Error("a socket in use was replaced")
	}

	first.(*net.UnixListener).SetUnlinkOnClose(false)
	first.Close()
	second, err := listenUnix(path)
	must(t, err)
	second.Close()

	must(t, os.WriteFile(path, nil, 0o600))
	if _, err := listenUnix(path); err == nil {
		t.Error("a file was replaced")
	}
}
