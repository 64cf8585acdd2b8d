package streamclient

import (
	"sync/atomic"

	"warren/mq"
)

// readCounters counts the deliveries of one stream to this node's clients. A stream's leader does not see them.
type readCounters struct {
	delivered, deliveredNoAck, redelivered, acked atomic.Uint64

	sampled mq.MessageStats // at the last EachChangedReads; guarded by Client.mu
}

func (r *readCounters) load() mq.MessageStats {
	return mq.MessageStats{Deliver: r.delivered.Load(), DeliverNoAck: r.deliveredNoAck.Load(), Redeliver: r.redelivered.Load(), Ack: r.acked.Load()}
}

// CountDelivery counts a message that is sent to a consumer.
func (s *Stream) CountDelivery(noAck, redelivered bool) {
	if noAck {
		s.reads.deliveredNoAck.Add(1)
	} else {
		s.reads.delivered.Add(1)
	}
	if redelivered {
		s.reads.redelivered.Add(1)
	}
}

// CountStreamed counts messages that are sent as a chunk, and need no acknowledgement.
func (s *Stream) CountStreamed(n int) { s.reads.deliveredNoAck.Add(uint64(n)) }

// CountAcks counts acknowledged deliveries.
func (s *Stream) CountAcks(n int) { s.reads.acked.Add(uint64(n)) }

// Reads returns the deliveries of a stream at the last EachChangedReads, and now.
func (c *Client) Reads(id mq.QueueID) (sampled, now mq.MessageStats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.reads[id]; r != nil {
		return r.sampled, r.load()
	}
	return sampled, now
}

// AllReads returns the deliveries of the streams that this node has opened.
func (c *Client) AllReads() map[mq.QueueID]mq.MessageStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make(map[mq.QueueID]mq.MessageStats, len(c.reads))
	for id, r := range c.reads {
		all[id] = r.load()
	}
	return all
}

// EachChangedReads visits the streams whose deliveries have changed since the last call, and forgets deleted
// streams. visit must not block or call c.
func (c *Client) EachChangedReads(visit func(id mq.QueueID, before, now mq.MessageStats)) {
	v := c.Meta.View()
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, r := range c.reads {
		if now := r.load(); now != r.sampled {
			visit(id, r.sampled, now)
			r.sampled = now
		} else if v.IsDeleted(id) || now == (mq.MessageStats{}) && c.openStreams[id] == nil {
			delete(c.reads, id)
		}
	}
}
