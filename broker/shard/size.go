package shard

import "warren/mq"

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
		s.streams.EachSize(func(id mq.QueueID, bytes int64) {
			sizes = append(sizes, QueueSize{Queue: id, Group: s.group, Bytes: bytes})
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
