package stream

import (
	"context"
	"slices"

	"warren/frontend/stream/wire"
)

// buildMetadataResponse builds the response that tells a client where to publish and consume. Every node
// serves every stream, so this node's address is used for any node without an advertised host. By default the
// response therefore names this node as the leader and lists no replicas, and the client needs only the
// address that it is already connected to.
func (c *connection) buildMetadataResponse(ctx context.Context, m *wire.Metadata) *wire.MetadataResponse {
	r := &wire.MetadataResponse{Correlation: m.Correlation}
	self, peers := c.advertisedAddress(), c.peerAddresses(ctx)
	for _, name := range m.Streams {
		nodes, err := c.session.FindStream(ctx, name)
		if err != nil {
			r.Streams = append(r.Streams, wire.StreamMetadata{Name: name, Code: c.reportError(err), Leader: wire.NoLeader})
			continue
		}
		var brokers []uint16
		for _, address := range addressesOf(nodes, self, peers) {
			brokers = append(brokers, brokerReference(r, address))
		}
		r.Streams = append(r.Streams, wire.StreamMetadata{Name: name, Code: wire.OK, Leader: brokers[0], Replicas: brokers[1:]})
	}
	return r
}

// peerAddresses returns the addresses of the other nodes, if the operator has given this node a host to advertise.
func (c *connection) peerAddresses(ctx context.Context) map[string]Address {
	advertised, usesTLS := c.config.Advertised, c.conn.TLS() != nil
	if usesTLS {
		advertised = c.config.AdvertisedTLS
	}
	if advertised.Host == "" || c.peers == nil {
		return nil
	}
	return c.peers(ctx, usesTLS)
}

// addressesOf returns at least one address for the nodes of a stream, in their order. Nodes that
// share an address, such as that of a load balancer, count as one.
func addressesOf(nodes []string, self Address, peers map[string]Address) (addresses []Address) {
	for _, node := range nodes {
		address, known := peers[node]
		if !known {
			address = self
		}
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	if addresses == nil {
		return []Address{self}
	}
	return addresses
}

// brokerReference returns the number of an address in a response, and adds the address if it is new.
func brokerReference(r *wire.MetadataResponse, a Address) uint16 {
	i := slices.IndexFunc(r.Brokers, func(b wire.Broker) bool { return b.Host == a.Host && b.Port == uint32(a.Port) })
	if i < 0 {
		i = len(r.Brokers)
		r.Brokers = append(r.Brokers, wire.Broker{Reference: uint16(i), Host: a.Host, Port: uint32(a.Port)})
	}
	return uint16(i)
}
