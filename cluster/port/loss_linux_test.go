package port

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
)

// startDiscardServer returns the address of a server that discards the input of one connection.
func startDiscardServer(t *testing.T) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	clustertest.Must(t, err)
	var wg sync.WaitGroup
	wg.Go(func() {
		if c, err := ln.Accept(); err == nil {
			go io.Copy(io.Discard, c) // until the test closes one of the ends
			<-t.Context().Done()
			c.Close()
		}
	})
	t.Cleanup(func() {
		ln.Close()
		wg.Wait()
	})
	return ln.Addr().String()
}

func dialDiscardServer(t *testing.T) net.Conn {
	c, err := net.Dial("tcp", startDiscardServer(t))
	clustertest.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// setCongestionControl sets a socket's congestion control, or skips the test.
func setCongestionControl(t *testing.T, socket any, name string) {
	var err error
	withSocket(socket, func(fd int) { err = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, name) })
	if err != nil {
		t.Skipf("%s is not available: %v", name, err)
	}
}

// writeThrottled writes bytes at a pacing rate like BBR's after heavy loss.
func writeThrottled(t *testing.T, c net.Conn, bytes int) {
	withSocket(c, func(fd int) {
		clustertest.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, 3000))
	})
	go c.Write(make([]byte, bytes)) // ends with the connection
	clustertest.Eventually(t, "the pacing rate throttles the write", func() (throttled bool) {
		withSocket(c, func(fd int) {
			info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
			throttled = err == nil && info.Pacing_rate <= 3000 && (bytes == 0 || info.Notsent_bytes > 0)
		})
		return throttled
	})
}

const backlogBytes = 8 << 20

func TestThrottledBBRRestarted(t *testing.T) {
	id, err := identity.Open(t.TempDir())
	clustertest.Must(t, err)
	defer id.Close()
	var logBuffer clustertest.LogBuffer
	log := slog.New(slog.NewTextHandler(&logBuffer, &slog.HandlerOptions{Level: slog.LevelDebug}))
	p, err := Listen(t.Context(), System{}, "127.0.0.1:0", id, nil, admitAllGate{}, func(err error) { t.Errorf("fatal: %v", err) }, log)
	clustertest.Must(t, err)
	defer p.Stop()
	setCongestionControl(t, p.listener, "bbr")
	p.Serve(t.Context())
	c, err := p.dialTracked(t.Context(), startDiscardServer(t))
	clustertest.Must(t, err)
	setCongestionControl(t, c, "bbr")
	writeThrottled(t, c, backlogBytes)
	clustertest.Eventually(t, "BBR is restarted", func() bool { return logBuffer.Has("restarting congestion control") })
}

func TestIdleBBRNotRestarted(t *testing.T) {
	c := dialDiscardServer(t)
	setCongestionControl(t, c, "bbr")
	writeThrottled(t, c, 0)
	if restartBBR(c) {
		t.Error("BBR was restarted on an idle connection")
	}
}

func TestRenoNotRestarted(t *testing.T) {
	c := dialDiscardServer(t)
	setCongestionControl(t, c, "reno")
	writeThrottled(t, c, backlogBytes)
	if restartBBR(c) {
		t.Error("restartBBR = true with Reno")
	}
}

func TestRetransmitBackoffLimited(t *testing.T) {
	c := dialDiscardServer(t)
	configureSocket(c, RoleData)
	withSocket(c, func(fd int) {
		if linear, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS); linear != 1 {
			t.Errorf("TCP_THIN_LINEAR_TIMEOUTS is not set: %v", err)
		}
		ms, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, tcpRTOMaxMs)
		if ms != 1000 && !errors.Is(err, unix.ENOPROTOOPT) { // an older kernel
			t.Errorf("TCP_RTO_MAX_MS = %d, want 1000: %v", ms, err)
		}
	})
}
