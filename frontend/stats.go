package frontend

import "sync/atomic"

// Stats are a Server's counters, summed over all protocols.
type Stats struct {
	Connections, Channels, Consumers        int64 // open now
	ConnectionsOpened, ConnectionsClosed    uint64
	ChannelsOpened, ChannelsClosed          uint64
	Publishers                              int64  // open channels that have published
	Published, PublishedConfirm             uint64 // messages: all, and those on confirm channels
	Confirmed, Rejected                     uint64 // messages on confirm channels
	Returned, UnroutableDropped             uint64
	UnconfirmedDropped                      uint64 // publishes without a confirm that a failure dropped
	DeliveredAutoAck, DeliveredManualAck    uint64 // to consumers
	GotAutoAck, GotManualAck, GetEmpty      uint64 // basic.get
	Redelivered                             uint64 // deliveries and gets that were redeliveries
	Acked, Requeued, Discarded              uint64 // messages, not methods
	BytesReceived, BytesSent                uint64 // on sockets
	AuthFailures, ConnectionErrors, Crashes uint64
	ChannelErrors                           uint64
	Logins, LoginsFailed                    uint64 // successful and failed logins

	// PublishedSizes is a histogram of body sizes with the upper bounds SizeBounds; the last bucket counts larger
	// bodies. PublishedBytes is the sum of the sizes.
	PublishedSizes [len(SizeBounds) + 1]uint64
	PublishedBytes uint64
}

// SizeBounds are the upper bounds of the buckets in RabbitMQ's histogram of message sizes.
var SizeBounds = [...]int{100, 1000, 10_000, 100_000, 1000_000, 10_000_000, 50_000_000, 100_000_000}

// counters are the source of Stats. Any goroutine adds to them.
type counters struct {
	consumers                               atomic.Int64
	connectionsOpened, connectionsClosed    atomic.Uint64
	channelsOpened, channelsClosed          atomic.Uint64
	publishers                              atomic.Int64
	publishedConfirm, publishedBytes        atomic.Uint64
	publishedBySize                         [len(SizeBounds) + 1]atomic.Uint64
	confirmed, rejected                     atomic.Uint64
	returned, unroutableDropped             atomic.Uint64
	unconfirmedDropped                      atomic.Uint64
	deliveredAutoAck, deliveredManualAck    atomic.Uint64
	getAutoAck, getManualAck, getEmpty      atomic.Uint64
	redelivered                             atomic.Uint64
	acked, requeued, discarded              atomic.Uint64
	bytesReceived, bytesSent                atomic.Uint64
	authFailures, connectionErrors, crashes atomic.Uint64
	channelErrors                           atomic.Uint64
	logins, loginsFailed                    atomic.Uint64
}

// Stats copies the counters. It reads them one by one, not atomically.
func (s *Server) Stats() Stats {
	n := &s.counters
	// Load the closed counts before the opened counts, so that the difference is never negative.
	connClosed, chClosed := n.connectionsClosed.Load(), n.channelsClosed.Load()
	st := Stats{
		Consumers:         n.consumers.Load(),
		ConnectionsOpened: n.connectionsOpened.Load(), ConnectionsClosed: connClosed,
		ChannelsOpened: n.channelsOpened.Load(), ChannelsClosed: chClosed,
		PublishedConfirm: n.publishedConfirm.Load(), Confirmed: n.confirmed.Load(), Rejected: n.rejected.Load(),
		Returned: n.returned.Load(), UnroutableDropped: n.unroutableDropped.Load(), UnconfirmedDropped: n.unconfirmedDropped.Load(),
		DeliveredAutoAck: n.deliveredAutoAck.Load(), DeliveredManualAck: n.deliveredManualAck.Load(),
		GotAutoAck: n.getAutoAck.Load(), GotManualAck: n.getManualAck.Load(), GetEmpty: n.getEmpty.Load(),
		Redelivered: n.redelivered.Load(),
		Acked:       n.acked.Load(), Requeued: n.requeued.Load(), Discarded: n.discarded.Load(),
		BytesReceived: n.bytesReceived.Load(), BytesSent: n.bytesSent.Load(),
		AuthFailures: n.authFailures.Load(), ConnectionErrors: n.connectionErrors.Load(),
		Crashes: n.crashes.Load(), ChannelErrors: n.channelErrors.Load(),
		Logins: n.logins.Load(), LoginsFailed: n.loginsFailed.Load(),
	}
	st.Publishers, st.PublishedBytes = n.publishers.Load(), n.publishedBytes.Load()
	for i := range n.publishedBySize {
		st.PublishedSizes[i] = n.publishedBySize[i].Load()
		st.Published += st.PublishedSizes[i]
	}
	st.Connections = int64(st.ConnectionsOpened - connClosed)
	st.Channels = int64(st.ChannelsOpened - chClosed)
	return st
}

// BufferBytes returns the memory that connections use for reading and writing. It visits each one.
func (s *Server) BufferBytes() (bytes int64) {
	for _, c := range s.connections() {
		allocated, _ := c.client.Buffers()
		bytes += int64(allocated)
	}
	return bytes
}
