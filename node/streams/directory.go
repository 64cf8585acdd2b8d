package streams

import (
	"cmp"
	"context"
	"sync"
	"time"

	"warren/cluster/rpc"
	"warren/frontend/stream"
	"warren/internal/remote"
	"warren/node/peers"
)

const (
	// callTimeout is how long a client waits for a node that does not respond.
	callTimeout = time.Second
	// cacheTTL is how long responses are reused, and so how long clients may be sent to a failed node.
	cacheTTL = time.Second
)

var addressesCall = remote.JSON[struct{}, Advertised](peers.StreamAddresses)

// Advertised holds the addresses of one node. An address is zero unless the node advertises a host and has a
// listener of that kind.
type Advertised struct {
	Name  string         `json:"name"`
	Plain stream.Address `json:"plain"`
	TLS   stream.Address `json:"tls"`
}

// Add adds a listener. The first listener of each kind provides the port, unless a port is configured.
func (n *Advertised) Add(c stream.Config, tls bool, port int) {
	address, configured := &n.Plain, c.Advertised
	if tls {
		address, configured = &n.TLS, c.AdvertisedTLS
	}
	if host := cmp.Or(configured.Host, c.Advertised.Host); host != "" && address.Host == "" {
		*address = stream.Address{Host: host, Port: cmp.Or(configured.Port, port)}
	}
}

// Directory fetches the addresses of other nodes on demand. It has no goroutine.
type Directory struct {
	Transport peers.Transport
	Own       func() Advertised

	mu        sync.Mutex
	nodes     []Advertised
	fetchedAt time.Time
}

// HandlePeers registers the handler for the other nodes' directories.
func (d *Directory) HandlePeers() {
	addressesCall.Handle(d.Transport, func(context.Context, string, struct{}) (Advertised, error) { return d.Own(), nil })
}

// Peers implements stream.Peers. It omits the nodes that do not respond.
func (d *Directory) Peers(ctx context.Context, tls bool) map[string]stream.Address {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.fetchedAt) > cacheTTL {
		d.nodes = d.fetch(ctx)
		d.fetchedAt = time.Now()
	}
	addresses := map[string]stream.Address{}
	for _, n := range d.nodes {
		address := n.Plain
		if tls {
			address = n.TLS
		}
		if address != (stream.Address{}) {
			addresses[n.Name] = address
		}
	}
	return addresses
}

func (d *Directory) fetch(ctx context.Context) (nodes []Advertised) {
	// Other clients use the result too, so it must not depend on this client's connection.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	peers.CallAll(d.Transport, func(peer string) (Advertised, error) {
		return addressesCall.Send(ctx, rpc.To(d.Transport, peer), struct{}{})
	}, func(_ string, n Advertised, err error) {
		if err == nil {
			nodes = append(nodes, n)
		}
	})
	return nodes
}
