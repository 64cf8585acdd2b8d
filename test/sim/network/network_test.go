package network

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/test/harness/fault"
)

const testWindow = 8

// newConnPair returns a connection from machine 1 to machine 2, and the host of the latter.
func newConnPair(t *testing.T, n *Network) (client, server net.Conn, host *Host) {
	t.Helper()
	host = n.Host(2)
	host.SetWindow(1, testWindow)
	ln, err := host.Listen(t.Context(), "192.0.2.2:1")
	if err != nil {
		t.Fatal(err)
	}
	if client, err = n.Host(1).Dial(t.Context(), "192.0.2.2:1"); err != nil {
		t.Fatal(err)
	}
	if server, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	return client, server, host
}

func TestOrderedDeliveryAfterRepair(t *testing.T) {
	for _, c := range []struct {
		Impairment
		duration time.Duration
	}{{Impairment{Cut: true}, userTimeout / 2}, {Impairment{Held: true}, 2 * userTimeout}} {
		simtime.Test(t, func(t *testing.T) {
			n := New(1)
			client, server, _ := newConnPair(t, n)
			link := []fault.Link{{From: 1, To: 2}}
			time.AfterFunc(c.duration/2, n.Impair(link, c.Impairment))
			time.AfterFunc(c.duration, n.Impair(link, c.Impairment))
			for _, part := range []string{"one ", "two ", "three"} {
				if _, err := io.WriteString(client, part); err != nil {
					t.Fatal(err)
				}
			}
			start := time.Now()
			client.Close()
			got, err := io.ReadAll(server)
			if elapsed := time.Since(start); string(got) != "one two three" || err != nil || elapsed < c.duration || elapsed > c.duration+time.Second {
				t.Errorf("%+v: got %q, %v after %v", c, got, err, elapsed)
			}
		})
	}
}

// Nodes treat the end of a stream as proof of a crash.
func TestEOFOnlyAfterProcessExit(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(n *Network, server *Host)
		want error
	}{
		{"kill", func(_ *Network, server *Host) { server.Kill() }, io.EOF},
		{"power off", func(_ *Network, server *Host) { server.PowerOff() }, syscall.ETIMEDOUT},
		{"cut", func(n *Network, _ *Host) { n.Impair([]fault.Link{{From: 2, To: 1}}, Impairment{Cut: true}) }, syscall.ETIMEDOUT},
	} {
		simtime.Test(t, func(t *testing.T) {
			n := New(1)
			client, _, host := newConnPair(t, n)
			c.do(n, host)
			if _, err := client.Read(make([]byte, 1)); !errors.Is(err, c.want) {
				t.Errorf("%s: the peer reads %v, want %v", c.name, err, c.want)
			}
		})
	}
}

func TestWriteBlocksOnFullWindow(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		client, server, _ := newConnPair(t, New(1))
		if err := server.SetWriteDeadline(time.Now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		const readBytes = 3 * testWindow
		go io.CopyN(io.Discard, client, readBytes)
		if n, err := server.Write(make([]byte, 10*testWindow)); n != readBytes+testWindow || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes, %v; want %d and a timeout", n, err, readBytes+testWindow)
		}
	})
}

func TestResetLosesWrite(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		n := New(1)
		client, server, _ := newConnPair(t, n)
		n.Impair([]fault.Link{{From: 1, To: 2}}, Impairment{Reset: 1})
		if _, err := io.WriteString(client, "lost"); err != nil {
			t.Fatal(err)
		}
		for _, end := range []net.Conn{client, server} {
			if got, err := io.ReadAll(end); len(got) > 0 || !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("ReadAll = %q, %v; want no data and ECONNRESET", got, err)
			}
		}
	})
}
