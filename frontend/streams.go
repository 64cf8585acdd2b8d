package frontend

import (
	"cmp"
	"slices"
)

// StreamClient is a snapshot of a publisher or a subscription of the stream protocol.
type StreamClient struct {
	Connection          string // the connection's name
	Conn                uint64 // the connection's ID
	User, VHost, Stream string
	ID                  uint8 // the client's number for the publisher or subscription
	Publisher           bool
	Reference           string // a publisher's reference, or a subscription's property "name"

	Published, Confirmed, Errored uint64 // entries of a publisher

	Credits    int
	Consumed   uint64 // messages
	Offset     uint64 // the offset of the next message to deliver
	Active     bool
	Status     string // up; for a single active consumer, single_active or waiting
	Properties map[string]string
}

// StreamLister is a Client that has publishers and subscriptions of streams.
type StreamLister interface {
	// StreamClients returns the publishers and subscriptions, without the fields that describe the
	// connection.
	StreamClients() []StreamClient
}

// StreamClients returns the publishers and subscriptions of all connections, oldest connection first.
func (s *Server) StreamClients() (all []StreamClient) {
	for _, c := range s.listedConnections() {
		if lister, ok := c.client.(StreamLister); ok {
			for _, client := range lister.StreamClients() {
				client.Connection, client.Conn, client.User, client.VHost = c.info.Name, c.info.ID, c.User(), c.VHost()
				all = append(all, client)
			}
		}
	}
	slices.SortFunc(all, func(a, b StreamClient) int { return cmp.Or(cmp.Compare(a.Conn, b.Conn), cmp.Compare(a.ID, b.ID)) })
	return all
}
