package frontend

import (
	"cmp"
	"slices"
)

// ActiveConnection is a snapshot of a connection that has published messages or has consumers.
type ActiveConnection struct {
	ConnectionInfo
	Exchanges         []string       // the exchanges that the connection has published to
	ActiveChannels    []uint16       // the open channels that have published or have consumers
	PublishedOnClosed bool           // the connection has published on a channel that has since closed
	Streams           []StreamClient // the publishers and subscriptions of the stream protocol
}

// ActiveConnections returns the publishers and consumers of a vhost, oldest first.
func (s *Server) ActiveConnections(vhost string) (all []ActiveConnection) {
	for _, c := range s.listedConnections() {
		if c.VHost() != vhost {
			continue
		}
		openChannels, closedStats := c.listChannels()
		a := ActiveConnection{ConnectionInfo: c.info, Exchanges: c.session.Exchanges(), PublishedOnClosed: closedStats.Publish > 0}
		if lister, ok := c.client.(StreamLister); ok {
			a.Streams = lister.StreamClients()
		}
		for _, ch := range openChannels {
			if ch.published.Load() > 0 || ch.consumerCount() > 0 || len(a.Streams) > 0 {
				a.ActiveChannels = append(a.ActiveChannels, ch.number)
			}
		}
		if len(a.Exchanges) > 0 || len(a.ActiveChannels) > 0 {
			all = append(all, a)
		}
	}
	slices.SortFunc(all, func(a, b ActiveConnection) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
