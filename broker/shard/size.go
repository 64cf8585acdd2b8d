package shard

import (
	"warren/broker/peer"
	"warren/mq"
)

// QueueSize is the space that one queue or stream takes in a replica.
type QueueSize struct {
	Queue mq.QueueID
	Group mq.GroupID
	Bytes int64 // of its messages as they are stored, with their properties
	// OnlyHandovers is set if all its messages are on their way to other queues, so that consumers cannot shorten it.
	OnlyHandovers bool
}

// AppendSizes appends the sizes of the queues that have messages. Its time is proportional to their number.
func (s *Replica) AppendSizes(sizes []QueueSize) []QueueSize {
	if s.streams != nil {
		v := s.host.View()
		s.streams.EachSize(func(id mq.QueueID, bytes int64) {
			if !v.KeepsStream(id) {
				sizes = append(sizes, QueueSize{Queue: id, Group: s.group, Bytes: bytes})
			}
		})
		return sizes
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for key, bytes := range s.bodies.Sizes() {
		id := mq.QueueID(key)
		q := s.state.Queue(id)
		if q == nil || id.IsTransactionQueue() {
			continue
		}

		onlyHandovers := q.Count() == uint64(q.HandoverCount())
		sizes = append(sizes, QueueSize{Queue: id, Group: s.group, Bytes: bytes, OnlyHandovers: onlyHandovers})
	}
	return sizes
}

// QueueBytes returns the size of one queue that is not a stream.
func (s *Replica) QueueBytes(id mq.QueueID) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bodies.Bytes(uint64(id))
}

// CopyBytes returns the size of what a move of a queue copies from seq on, which includes its kept messages.
func (s *Replica) CopyBytes(id mq.QueueID, seq mq.Seq) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bodies.BytesFrom(uint64(id), uint64(seq))
}

// DispatchingTerm is like Leading, but false until the nodes have reported their consumers to a new leader.
func (s *Replica) DispatchingTerm() (term uint64, ok bool) {
	s.withLeader(func(l *leader) { term, ok = l.term, l.opened })
	return term, ok
}

// ConsumedSizes returns the sizes of the queues that have consumers, also of empty ones. Only a leader knows them.
// Streams are left out, because consuming does not shorten them.
func (s *Replica) ConsumedSizes() (sizes []QueueSize) {
	if s.streams != nil {
		return nil
	}

	s.withLeader(func(l *leader) {
		for id, q := range l.queues {
			if q.dispatcher.Consumers() > 0 {
				sizes = append(sizes, QueueSize{Queue: id, Group: s.group, Bytes: s.bodies.Bytes(uint64(id))})
			}
		}
	})
	return sizes
}

// queuedBytes returns the size of the bodies that count against quotas.
func (c *core) queuedBytes() int64 { return c.bodies.Total() - c.bodies.KeptTotal() }

// countGrowthLocked tells the quotas what the group has gained by a batch. bytesBefore is the earlier queuedBytes.
func (s *Replica) countGrowthLocked(batch []peer.LogEntry, bytesBefore int64) {
	if s.leader == nil || !s.blocked.CountsGrowth() {
		return
	}

	growth := s.queuedBytes() - bytesBefore
	if s.streams != nil { // their exact size is a sum over all streams
		for i := range batch {
			growth += int64(len(batch[i].Data))
		}
	}
	if growth > 0 {
		s.blocked.CountGrowth(growth)
	}
}
