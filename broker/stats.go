package broker

import (
	"context"
	"slices"

	"warren/broker/peer/consistency"
	"warren/broker/shard"
	"warren/mq"
)

// comparedGroups returns the groups whose replicas are compared, with their members.
func (b *Broker) comparedGroups() []consistency.Group {
	v := b.View()
	all := []consistency.Group{{ID: mq.MetadataGroup}}
	for _, n := range v.Nodes() {
		all[0].Members = append(all[0].Members, n.ID)
	}
	for _, g := range v.Groups() {
		all = append(all, consistency.Group{ID: g.ID, Members: g.Replicas})
	}
	return all
}

// replica returns this node's replica of a group, or nil.
func (b *Broker) replica(g mq.GroupID) consistency.Replica {
	if g == mq.MetadataGroup {
		return b.meta
	}
	if s := b.Shard(g); s != nil {
		return s
	}
	return nil
}

// CompareReplicas compares the state of this node's replicas with those of other nodes. Call it about once a second;
// it takes at most a few seconds.
func (b *Broker) CompareReplicas(ctx context.Context) {
	b.meta.HashDigests()
	b.checker.Compare(ctx)
}

// LastComparedIndex returns the newest log index at which the local replica of g was compared, or 0.
func (b *Broker) LastComparedIndex(g mq.GroupID) (index uint64) {
	return b.checker.LastComparedIndex(g)
}

// Mismatches returns how often a local replica was found to differ from another.
func (b *Broker) Mismatches() uint64 { return b.checker.Mismatches() }

// NodeStats holds the statistics of one node's broker.
type NodeStats struct {
	Sessions, Consumers uint64
	Led                 uint64      // queues that this node leads
	Held                shard.Depth // messages in those queues
	Bytes               uint64      // body size of the messages in Held
	UnackedBytes        uint64      // unacknowledged part of Bytes
	// Persistent and PersistentBytes are the parts of Held and Bytes that are in replicated groups.
	Persistent, PersistentBytes uint64
	Shards                      shard.Stats
	RepliesDropped              uint64 // direct replies that were not delivered
	// Declared counts the queue declarations by this node's clients. Created and Deleted count the queues of
	// the whole cluster, but only while this node is the metadata leader.
	Declared, Created, Deleted uint64
}

// Stats returns this node's statistics.
func (b *Broker) Stats() (n NodeStats) {
	clients := b.Home.Stats()
	n.Sessions, n.Consumers, n.RepliesDropped = clients.Sessions, clients.Consumers, clients.RepliesDropped
	n.Declared = clients.QueuesDeclared
	n.Created, n.Deleted = b.churn.counts()
	v := b.View()
	for _, s := range b.allShards() {
		nQueues, depth, bytes := s.Load(v)
		n.Led, n.Bytes = n.Led+nQueues, n.Bytes+bytes
		n.Held.Add(depth)
		n.UnackedBytes += min(s.UnackedBytes(), bytes)
		if _, local := s.Group().Local(); !local {
			n.Persistent += depth.Ready + depth.Unacked
			n.PersistentBytes += bytes
		}
		n.Shards.Add(s.Stats())
	}
	return n
}

// Stalls returns the work that makes no progress in the queues that this node leads. See shard.Replica.Stalls.
func (b *Broker) Stalls() (all []shard.Stall) {
	for _, s := range b.allShards() {
		all = append(all, s.Stalls()...)
	}
	return all
}

// HoldsNoMessages reports whether the durable queues of a single node are certainly empty. A stream counts as
// holding messages. It may be called after Close.
func (b *Broker) HoldsNoMessages() bool {
	v := b.View()
	for q := range v.AllQueues() {
		if q.Owner != 0 {
			continue
		}
		if s := b.Shard(q.Group); s == nil || q.IsStream() || q.Leaving != nil || !s.IsEmpty(q.ID) {
			return false
		}
	}
	return v.Initialized()
}

// TransientBytes returns the size of the messages in this node's transient queues, in memory and on disk.
func (b *Broker) TransientBytes() int64 {
	if s := b.Shard(mq.LocalGroup(b.peers.IncarnationID())); s != nil {
		return s.ContentBytes()
	}
	return 0
}

// VHostDepths returns the depth of the queues that this node leads, for each vhost with messages.
func (b *Broker) VHostDepths() map[string]shard.Depth {
	all := map[string]shard.Depth{}
	for _, s := range b.allShards() {
		s.VHostDepths(func(vhost string, delta shard.Depth) {
			sum := all[vhost]
			sum.Add(delta)
			all[vhost] = sum
		})
	}
	return all
}

// EachChangedQueue calls visit for the queues led here that have changed since the last call. It reads
// batchSize queues at a time.
func (b *Broker) EachChangedQueue(batchSize int, visit func(*shard.QueueStats)) {
	for _, s := range b.allShards() {
		for more := true; more; {
			batch := s.ChangedQueues(batchSize)
			for i := range batch {
				visit(&batch[i])
			}
			more = len(batch) == batchSize
		}
	}
}

// EachBusyQueue calls visit for the queues led here that hold messages or have been used. It reads batchSize
// queues at a time.
func (b *Broker) EachBusyQueue(batchSize int, visit func(*shard.QueueStats)) {
	for _, s := range b.allShards() {
		for ids := range slices.Chunk(s.ActiveQueueIDs(), batchSize) {
			batch := s.QueueStats(ids)
			for i := range batch {
				visit(&batch[i])
			}
		}
	}
}

// EachNonEmptyQueue is like EachBusyQueue, but computes no statistics for empty queues.
func (b *Broker) EachNonEmptyQueue(batchSize int, visit func(*shard.QueueStats)) {
	for _, s := range b.allShards() {
		for ids := range slices.Chunk(s.ActiveQueueIDs(), batchSize) {
			batch := s.QueueStats(s.KeepNonEmpty(ids))
			for i := range batch {
				visit(&batch[i])
			}
		}
	}
}

// QueueStats returns the statistics of the given queues, omitting those that this node does not lead.
func (b *Broker) QueueStats(ids []mq.QueueID) map[mq.QueueID]shard.QueueStats {
	v, byGroup := b.View(), map[mq.GroupID][]mq.QueueID{}
	for _, id := range ids {
		if q := v.QueueByID(id); q != nil {
			byGroup[q.Group] = append(byGroup[q.Group], id)
		}
	}
	all := map[mq.QueueID]shard.QueueStats{}
	for g, groupIDs := range byGroup {
		s := b.Shard(g)
		if s == nil {
			continue
		}
		for _, q := range s.QueueStats(groupIDs) {
			all[q.ID] = q
		}
	}
	return all
}
