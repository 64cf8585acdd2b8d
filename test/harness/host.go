package harness

import (
	"context"
	"net"
	"net/http"
	"testing"
)

// Host describes where a node runs: on loopback ports for most tests, or in its own network namespace for
// tests that inject network faults.
type Host struct {
	AMQP    string // host:port of the AMQP listener
	HTTP    string // host:port of the HTTP listener
	Cluster string // host:port of the cluster listener

	// Run is the command prefix that runs a command on the host. If empty, commands run locally.
	Run []string
	// Dial connects from the host itself, because the HTTP API gives loopback clients more access. If nil,
	// connections are made locally.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Loopback returns a Host with free loopback ports.
func Loopback(t testing.TB) Host {
	t.Helper()
	return Host{AMQP: ports.allocateAddress(t), HTTP: ports.allocateAddress(t), Cluster: ports.allocateAddress(t)}
}

func (h Host) httpClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: h.Dial}}
}
