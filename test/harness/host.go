package harness

import (
	"context"
	"net"
	"net/http"
	"testing"
)

// Host is where a node runs: on ports of loopback for most tests, on a machine
// of its own for those that hurt the network between nodes.
type Host struct {
	AMQP    string // host:port that the node listens on, like the next two
	HTTP    string
	Cluster string

	// Run are the words before a command that run it on the host; none run it here.
	Run []string
	// Dial connects from the host itself, which the node's HTTP side trusts
	// more than others; nil connects from here.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Loopback is a host with ports of this machine that are free.
func Loopback(t testing.TB) Host {
	t.Helper()
	return Host{AMQP: ports.address(t), HTTP: ports.address(t), Cluster: ports.address(t)}
}

// client asks the HTTP side of a node on the host.
func (h Host) client() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: h.Dial}}
}
