package frontend

import (
	"context"
	"sync/atomic"

	"warren/mq"
)

// Channel publishes and consumes messages, and keeps the message counters that operators see. A protocol
// without channels opens one with the number 1.
type Channel struct {
	// Returner returns the mandatory messages without a confirm whose queues are deleted after routing. A
	// protocol with mandatory messages sets it before the first publish.
	Returner mq.Returner
	// Origin does not change.
	Origin mq.Origin

	conn           *Conn
	serverCounters *counters
	number         uint16
	fillState      func(*ChannelState)

	consumers map[mq.ConsumerID]consumerEntry // conn.mu guards consumers and closed
	closed    bool

	transactions map[*Transaction]struct{} // the transactions that hold messages or metadata
	stagedCount  atomic.Uint64             // the part of published that was in transactions

	sampled                                 atomic.Bool // EachTraffic has sampled the channel
	published, confirmed, returned, dropped atomic.Uint64
	delivered, deliveredNoAck, redelivered  atomic.Uint64
	getManualAck, getNoAck, getEmpty, acked atomic.Uint64
}

type consumerEntry struct{ tag, queue string }

// ErrNoMemoryForChannel is an error of OpenChannel that must not end the other channels.
var ErrNoMemoryForChannel = mq.NoMemoryFor("channel")

// OpenChannel opens and registers a channel, unless the user or the node is at its channel limit. The number
// must not be in use. fillState supplies the protocol's part of the channel's state, and may be called from
// any goroutine.
func (c *Conn) OpenChannel(number uint16, fillState func(*ChannelState)) (*Channel, error) {
	if !c.hasMemoryForChannel() {
		return nil, ErrNoMemoryForChannel
	}
	if err := c.session.OpenChannel(c.ctx); err != nil {
		return nil, err
	}
	ch := &Channel{conn: c, serverCounters: c.counters, number: number, fillState: fillState}
	ch.Origin = mq.Origin{Connection: c.info.Name, Channel: number}
	ch.serverCounters.channelsOpened.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.channels == nil {
		c.channels = map[uint16]*Channel{}
	}
	c.channels[number] = ch
	c.observeLocked(Activity{Kind: ChannelOpened, Channel: number})
	return ch, nil
}

// ChannelCount returns the number of open channels.
func (c *Conn) ChannelCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.channels)
}

// Close unregisters the channel and its consumers. The protocol must still cancel the consumers and settle
// their deliveries.
func (ch *Channel) Close() {
	if !ch.markClosed() {
		return
	}
	c := ch.conn
	c.session.CloseChannel()
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.channels, ch.number)
	c.closedChannelStats.Add(new(ch.stats()))
}

// markClosed records the end of the channel and its consumers, and discards its transactions. It returns
// false if the channel was already closed.
func (ch *Channel) markClosed() bool {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	if ch.closed {
		return false
	}
	ch.serverCounters.consumers.Add(-int64(len(ch.consumers)))
	for _, entry := range ch.consumers {
		ch.observeConsumerLocked(ConsumerEnded, entry.tag, mq.ConsumeSpec{Queue: entry.queue})
	}
	ch.conn.observeLocked(Activity{Kind: ChannelClosed, Channel: ch.number})
	ch.closed, ch.consumers = true, nil
	for t := range ch.transactions {
		t.Discard()
	}
	ch.serverCounters.channelsClosed.Add(1)
	if ch.published.Load() > 0 {
		ch.serverCounters.publishers.Add(-1)
	}
	return true
}

// Consume starts a consumer and registers it under the client's tag; see BrokerSession.Consume.
func (ch *Channel) Consume(ctx context.Context, tag string, spec mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error) {
	spec.Origin = &ch.Origin
	if err := ch.conn.AdmitConsumers(ctx, 1); err != nil {
		return 0, err
	}
	spec.Tag, spec.MaxMessageBytes = tag, int(ch.conn.Config.MaxMessageBytes)
	return ch.addConsumer(tag, spec, func() (mq.ConsumerID, error) { return ch.conn.session.Consume(ctx, spec, sink) })
}

// ConsumeReplies starts and registers a consumer of direct replies; see BrokerSession.Replies.
func (ch *Channel) ConsumeReplies(tag string, sink mq.Sink) (id mq.ConsumerID, name string, err error) {
	id, err = ch.addConsumer(tag, mq.ConsumeSpec{}, func() (id mq.ConsumerID, err error) {
		id, name, err = ch.conn.session.Replies(sink)
		return id, err
	})
	return id, name, err
}

func (ch *Channel) addConsumer(tag string, spec mq.ConsumeSpec, start func() (mq.ConsumerID, error)) (mq.ConsumerID, error) {
	if limit := ch.conn.Config.ConsumerMax; limit > 0 && ch.consumerCount() >= limit {
		return 0, mq.Errorf(mq.NotAllowed, "reached maximum (%d) of consumers per channel", limit).WithCause(mq.ClientLimit)
	}
	id, err := start()
	if err != nil {
		return 0, err
	}
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	if ch.closed {
		return id, nil
	}
	if ch.consumers == nil {
		ch.consumers = map[mq.ConsumerID]consumerEntry{}
	}
	ch.consumers[id] = consumerEntry{tag, spec.Queue}
	ch.observeConsumerLocked(ConsumerStarted, tag, spec)
	ch.serverCounters.consumers.Add(1)
	return id, nil
}

// RemoveConsumer unregisters a consumer after Session.Cancel or Sink.Cancelled. A Sink may call it, and a
// second call has no effect.
func (ch *Channel) RemoveConsumer(id mq.ConsumerID) {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	if entry, ok := ch.consumers[id]; ok {
		ch.observeConsumerLocked(ConsumerEnded, entry.tag, mq.ConsumeSpec{Queue: entry.queue})
		delete(ch.consumers, id)
		ch.serverCounters.consumers.Add(-1)
	}
}

func (ch *Channel) consumerCount() int {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	return len(ch.consumers)
}

// CountDelivery counts a message that is sent to a consumer.
func (ch *Channel) CountDelivery(noAck, redelivered bool) {
	if noAck {
		addToCounters(1, &ch.deliveredNoAck, &ch.serverCounters.deliveredAutoAck)
	} else {
		addToCounters(1, &ch.delivered, &ch.serverCounters.deliveredManualAck)
	}
	if redelivered {
		addToCounters(1, &ch.redelivered, &ch.serverCounters.redelivered)
	}
}

// CountStreamed counts messages that are sent to a reader of a stream, and need no acknowledgement.
func (ch *Channel) CountStreamed(n int) {
	addToCounters(n, &ch.deliveredNoAck, &ch.serverCounters.deliveredAutoAck)
}

// CountGet counts a message that Session.Get returned.
func (ch *Channel) CountGet(noAck, redelivered bool) {
	if noAck {
		addToCounters(1, &ch.getNoAck, &ch.serverCounters.getAutoAck)
	} else {
		addToCounters(1, &ch.getManualAck, &ch.serverCounters.getManualAck)
	}
	if redelivered {
		addToCounters(1, &ch.redelivered, &ch.serverCounters.redelivered)
	}
}

// CountEmptyGet counts a Session.Get on an empty queue.
func (ch *Channel) CountEmptyGet() { addToCounters(1, &ch.getEmpty, &ch.serverCounters.getEmpty) }

// CountReturn counts an unroutable message that is returned to its publisher.
func (ch *Channel) CountReturn() { addToCounters(1, &ch.returned, &ch.serverCounters.returned) }

// CountConfirms counts publishes that are confirmed to the client, or rejected.
func (ch *Channel) CountConfirms(confirmed bool, n int) {
	if confirmed {
		addToCounters(n, &ch.confirmed, &ch.serverCounters.confirmed)
	} else {
		ch.serverCounters.rejected.Add(uint64(n))
	}
}

// CountSettled counts deliveries that the client has settled.
func (ch *Channel) CountSettled(v mq.Verdict, n int) {
	switch v {
	case mq.Ack:
		addToCounters(n, &ch.acked, &ch.serverCounters.acked)
	case mq.Requeue, mq.Fail:
		ch.serverCounters.requeued.Add(uint64(n))
	case mq.Discard:
		ch.serverCounters.discarded.Add(uint64(n))
	}
}

// CountError counts an error that closes only the channel.
func (ch *Channel) CountError() { ch.serverCounters.channelErrors.Add(1) }

func addToCounters(n int, channelCounter, serverCounter *atomic.Uint64) {
	channelCounter.Add(uint64(n))
	serverCounter.Add(uint64(n))
}

func (ch *Channel) stats() mq.MessageStats {
	return mq.MessageStats{
		Publish: ch.published.Load(), Confirm: ch.confirmed.Load(), ReturnUnroutable: ch.returned.Load(), DropUnroutable: ch.dropped.Load(),
		Deliver: ch.delivered.Load(), DeliverNoAck: ch.deliveredNoAck.Load(), Redeliver: ch.redelivered.Load(),
		Get: ch.getManualAck.Load(), GetNoAck: ch.getNoAck.Load(), GetEmpty: ch.getEmpty.Load(), Ack: ch.acked.Load(),
	}
}
