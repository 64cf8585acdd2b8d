package broker

import (
	"warren/broker/compacted"
	"warren/broker/compacted/retained"
	"warren/fsm/meta"
)

// openCompactedQueues creates the clients of compacted queues.
func (b *Broker) openCompactedQueues(o *Options) {
	b.Compacted = compacted.New(compacted.Options{
		Peers: b.peers, Meta: b.meta, Outboxes: b.Outboxes, Log: o.Log, Place: b.Placer.GroupFor, LeadOf: b.leadOf,
	})
	b.Retained = retained.New(b.Compacted, o.NowMs, o.RetainedMaxBytes)
}

func (b *Broker) leadOf(q *meta.Queue) (compacted.Lead, bool) {
	if s := b.Shard(q.Group); s != nil {
		return s.LeadOf(q)
	}
	return compacted.Lead{}, false
}
