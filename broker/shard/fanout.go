package shard

import (
	"slices"

	"warren/mq"
)

// A queue with meta.RoleFanout has no consumers. Its node takes the messages directly, and shares them among its
// MQTT clients; see package fanout.

// TakeFanout removes the oldest messages of a fan-out queue, and appends them to dst up to its capacity. It returns
// the seq of the first one; the others follow without gaps. If the oldest is on disk, it returns none, and
// Options.WakeFanout is called once it is loaded.
func (s *Replica) TakeFanout(id mq.QueueID, dst []mq.Content) (_ []mq.Content, first mq.Seq) {
	s.withLeader(func(l *leader) {
		q, st := l.findQueue(id), l.state.Queue(id)
		if q == nil || st == nil {
			return
		}
		for size, next := 0, mq.Seq(0); len(dst) < cap(dst) && size < fanoutBytesMax; {
			seq, ok := q.dispatcher.First(st)
			if next == 0 {
				first, next = seq, seq
			}
			followsGap := seq != next // a damaged file has lost messages
			if !ok || followsGap || !l.bodies.ResidentOrPrefetch(uint64(id), uint64(seq)) {
				break
			}
			next++

			rec, _ := l.bodies.Peek(uint64(id), uint64(seq))
			if len(rec.Body) > fanoutBytesMax {
				rec = l.loadRecord(q, seq) // too large to copy under the lock
			} else {
				rec.Body = slices.Clone(rec.Body) // otherwise a small message would pin its neighbours
			}
			dst, size = append(dst, rec.Body), size+len(rec.Body)
			q.dispatcher.Withdraw(seq)
			q.remove(seq, mq.AutoAcked)
		}
		q.dispatcher.Trim(st)
		l.policies.commitExits(q)
	})
	return dst, first
}

// fanoutBytesMax bounds the bytes that TakeFanout copies.
const fanoutBytesMax = 256 << 10

// LastSeq returns the seq of the latest message that a queue has received, or 0.
func (s *Replica) LastSeq(id mq.QueueID) mq.Seq {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st := s.state.Queue(id); st != nil {
		return st.Last()
	}
	return 0
}
