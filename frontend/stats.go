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

	// Alternative is the part of the counters that is due to protocols that ChooseByHeader chose as its alternative.
	// It has no counts of connections.
	Alternative *Stats
	// Parts has the parts of the counters that are due to each label of Conn.CountAs, likewise.
	Parts map[string]*Stats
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
	var alternative Stats
	s.alternativeCounters.addTo(&alternative)
	total := alternative
	s.counters.addTo(&total)
	total.Alternative = &alternative
	for label, n := range s.partCounters.Range {
		if total.Parts == nil {
			total.Parts = map[string]*Stats{}
		}
		part := new(Stats)
		n.(*counters).addTo(part)
		n.(*counters).addTo(&total) // second, so that the total is never less than a part
		total.Parts[label.(string)] = part
	}
	return total
}

// CountAs counts the connection's login, channels and messages in Stats.Parts. It must precede the login.
func (c *Conn) CountAs(label string) {
	n, ok := c.server.partCounters.Load(label)
	if !ok {
		n, _ = c.server.partCounters.LoadOrStore(label, new(counters))
	}
	c.counters = n.(*counters)
}

func (n *counters) addTo(st *Stats) {
	for _, c := range [...]struct {
		sum     *uint64
		counter *atomic.Uint64
	}{ // the closed counts precede the opened counts, so that the difference is never negative
		{&st.ConnectionsClosed, &n.connectionsClosed}, {&st.ChannelsClosed, &n.channelsClosed},
		{&st.ConnectionsOpened, &n.connectionsOpened}, {&st.ChannelsOpened, &n.channelsOpened},
		{&st.PublishedConfirm, &n.publishedConfirm}, {&st.PublishedBytes, &n.publishedBytes}, {&st.Confirmed, &n.confirmed}, {&st.Rejected, &n.rejected},
		{&st.Returned, &n.returned}, {&st.UnroutableDropped, &n.unroutableDropped}, {&st.UnconfirmedDropped, &n.unconfirmedDropped},
		{&st.DeliveredAutoAck, &n.deliveredAutoAck}, {&st.DeliveredManualAck, &n.deliveredManualAck}, {&st.Redelivered, &n.redelivered},
		{&st.GotAutoAck, &n.getAutoAck}, {&st.GotManualAck, &n.getManualAck}, {&st.GetEmpty, &n.getEmpty},
		{&st.Acked, &n.acked}, {&st.Requeued, &n.requeued}, {&st.Discarded, &n.discarded},
		{&st.BytesReceived, &n.bytesReceived}, {&st.BytesSent, &n.bytesSent},
		{&st.AuthFailures, &n.authFailures}, {&st.ConnectionErrors, &n.connectionErrors}, {&st.Crashes, &n.crashes}, {&st.ChannelErrors, &n.channelErrors},
		{&st.Logins, &n.logins}, {&st.LoginsFailed, &n.loginsFailed},
	} {
		*c.sum += c.counter.Load()
	}
	for i := range n.publishedBySize {
		published := n.publishedBySize[i].Load()
		st.PublishedSizes[i] += published
		st.Published += published
	}
	st.Consumers += n.consumers.Load()
	st.Publishers += n.publishers.Load()
	st.Connections, st.Channels = int64(st.ConnectionsOpened-st.ConnectionsClosed), int64(st.ChannelsOpened-st.ChannelsClosed)
}

// BufferBytes returns the memory that connections use for reading and writing. It visits each one.
func (s *Server) BufferBytes() (bytes int64) {
	for _, c := range s.connections() {
		allocated, _ := c.client.Buffers()
		bytes += int64(allocated)
	}
	return bytes
}
