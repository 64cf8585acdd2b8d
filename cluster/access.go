package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
)

const secretBytesMin = 16

// Access configures who may use the cluster port. The zero value admits loopback, members, the hosts of the
// join list, and the hosts passed to AllowJoin.
type Access struct {
	// Secret is shared by the nodes of a cluster. It enables mutual TLS and encrypts gossip. At least 16
	// bytes, unless it is a cookie. Default: none.
	Secret []byte
	// SecretIsCookie is true if Secret is RabbitMQ's Erlang cookie.
	SecretIsCookie bool
	// PreviousSecret is used with the nodes that do not have Secret yet. Default: none.
	PreviousSecret []byte
	// PreviouslyNone lets a node with a secret also accept nodes that have none. Default: false.
	PreviouslyNone bool
	// AdmitAnyHost makes a node without a secret admit every host. Default: false.
	AdmitAnyHost bool
}

// Validate checks the settings. A previous secret may be short, since it may have been a cookie.
func (a *Access) Validate() error {
	switch n := len(a.Secret); {
	case n > 0 && n < secretBytesMin && !a.SecretIsCookie:
		return fmt.Errorf("cluster secret: %d bytes long, the minimum is %d", n, secretBytesMin)
	case n == 0 && (len(a.PreviousSecret) > 0 || a.PreviouslyNone):
		return errors.New("cluster.previous_secret: needs cluster.secret")
	case n > 0 && bytes.Equal(a.Secret, a.PreviousSecret):
		return errors.New("cluster.previous_secret: is the same as cluster.secret; remove it")
	}
	return nil
}

// secrets returns the current and the previous secret, which may be empty.
func (a *Access) secrets() [][]byte { return [][]byte{a.Secret, a.PreviousSecret} }

// Warnings returns a message for each setting that leaves the cluster port at listen less protected than a
// strong secret would.
func (a *Access) Warnings(listen string) (warnings []string) {
	if isLoopback(listen) {
		return nil
	}
	const remedy = "set cluster.secret_file on all nodes, or set cluster.listen = 127.0.0.1:25672 on a standalone node"
	switch n := len(a.Secret); {
	case n == 0 && a.AdmitAnyHost:
		warnings = append(warnings, fmt.Sprintf("the cluster port %s has no secret and admits any host, which can then read all messages and add administrators: %s", listen, remedy))
	case n == 0:
		warnings = append(warnings, fmt.Sprintf("the cluster port %s has no secret, so peers are trusted by IP address and traffic is not encrypted: %s", listen, remedy))
	case n < secretBytesMin:
		warnings = append(warnings, fmt.Sprintf("the cluster secret is an Erlang cookie of %d bytes, which can be guessed: use at least %d random bytes", n, secretBytesMin))
	}
	if a.PreviouslyNone {
		warnings = append(warnings, "the cluster port also admits nodes without a secret: remove cluster.previous_secret when all nodes have cluster.secret")
	} else if len(a.PreviousSecret) > 0 {
		warnings = append(warnings, "the cluster port also accepts the previous secret: remove cluster.previous_secret when all nodes have cluster.secret")
	}
	return warnings
}

// isLoopback reports whether only this machine can reach a listener's address.
func isLoopback(listen string) bool {
	host, _, _ := net.SplitHostPort(listen)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
