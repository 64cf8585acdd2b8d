package shard

import (
	"warren/broker/arguments"
	"warren/fsm/meta"
)

// QueuesChanged hears that other policies count for queues of this group, and
// makes them count for what is in the queues at once. Only a message's time to
// live is its own: it is set when the message is routed, and a policy's
// message-ttl counts for what is published from then on (as RabbitMQ has it). A
// consumer's timeout its home knows, and tells (reschedule).
func (s *Replica) QueuesChanged(recs []*meta.Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead == nil {
		return // whoever leads later looks at the records as they are then
	}
	for _, rec := range recs {
		s.queueChanged(rec)
	}
	s.dispatch()
}

// queueChanged runs with mu held.
func (s *Replica) queueChanged(rec *meta.Queue) {
	st := s.state.Queue(rec.ID)
	q := s.lead.queues[rec.ID]
	if s.living(s.host.View(), rec.ID) == nil {
		return // whoever makes it looks at the record as it is then
	}
	if q == nil {
		now := arguments.RulesOf(rec)
		if now.ExpiresMs >= 0 || st != nil && st.Count() > 0 && now.Limited() {
			s.lead.touch(s.queue(rec))
		}
		return
	}
	expiredMs := q.rules.ExpiresMs
	q.rec, q.rules = rec, arguments.RulesOf(rec)
	switch now := q.rules.ExpiresMs; {
	case now < 0:
		q.idle.stop()
	case now != expiredMs:
		s.usedNow(q)
	}
	s.countBodies(q)
	s.lead.touch(q)
}
