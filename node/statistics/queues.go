package statistics

import (
	"maps"
	"slices"
	"time"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// A queue is sampled by its leader. A stream is read from any replica, so each node samples the deliveries to
// its own clients, under a key of the kind objectStreamReads.
const objectStreamReads api.ObjectKind = 0x80

var streamReadNames = []string{"deliver", "deliver_no_ack", "redeliver", "ack"}

func queueKey(id mq.QueueID) key { return key{Kind: byte(api.ObjectQueue), ID: uint64(id)} }

func streamReadsKey(id mq.QueueID) key { return key{Kind: byte(objectStreamReads), ID: uint64(id)} }

func streamReadsRow(n *mq.MessageStats) []int64 {
	return []int64{int64(n.Deliver), int64(n.DeliverNoAck), int64(n.Redeliver), int64(n.Ack)}
}

// recordQueues adds a row for each queue that has changed, or that this node has started to lead.
func (s *Sampler) recordQueues(state *clusterState) {
	v := s.src.Broker.View()
	s.metadataIndexes.add(s.tick, []int64{int64(v.Index())})
	s.metadataIndexes.trim(s.tick - queueTicks)
	var previous map[mq.GroupID]uint64
	if len(s.states) > 0 {
		previous = s.states[len(s.states)-1].terms
	}
	s.src.Broker.EachChangedQueue(queueBatchSize, func(q *shard.QueueStats) {
		if s.src.OnActivity != nil {
			s.src.OnActivity()
		}
		g := mq.MetadataGroup
		if record := v.QueueByID(q.ID); record != nil {
			g = record.Group
		}
		switch {
		case q.IsLeader && s.led[g] && (previous[g] == 0 || previous[g] != state.terms[g]): // the earlier rows belong to an earlier term
			s.addQueueRow(q.ID, s.withLength(q.ID, queueRowBefore(q)), queueRow(q))
		case q.IsLeader:
			s.addQueueRow(q.ID, queueRowBefore(q), queueRow(q))
		case state.terms[g] == 0: // this node no longer leads the queue, and records a length of 0
			s.addQueueRow(q.ID, s.withLength(q.ID, queueRow(q)), queueRow(q))
		}
	})
	for g, term := range state.terms {
		if term != previous[g] {
			s.recordNewTerm(v, g)
			s.led[g] = true
		}
	}
	s.src.Broker.Streams.EachChangedReads(func(id mq.QueueID, before, now mq.MessageStats) {
		s.objects.add(streamReadsKey(id), s.tick, streamReadsRow(&before), streamReadsRow(&now))
	})
}

// recordNewTerm records the lengths of the idle queues in a group that this node has started to lead. Only a
// queue whose length differs from an earlier term's needs a row.
func (s *Sampler) recordNewTerm(v *meta.View, g mq.GroupID) {
	replica := s.src.Broker.Shard(g)
	if replica == nil {
		return
	}
	depths := replica.SampledDepths()
	var changed []mq.QueueID
	for q := range v.QueuesOf(g) {
		if !s.led[g] && s.objects.get(queueKey(q.ID)) == nil {
			s.setLength(q.ID, depths[q.ID])
		} else if s.lengths[q.ID] != depths[q.ID] {
			changed = append(changed, q.ID)
		}
	}
	for batch := range slices.Chunk(changed, queueBatchSize) {
		for id, q := range s.src.Broker.QueueStats(batch) {
			s.addQueueRow(id, s.withLength(id, queueRow(&q)), queueRow(&q))
		}
	}
}

// addQueueRow adds a row of a queue, which begins with its ready and its unacknowledged messages.
func (s *Sampler) addQueueRow(id mq.QueueID, before, row []int64) {
	s.objects.add(queueKey(id), s.tick, before, row)
	s.setLength(id, shard.Depth{Ready: uint64(row[0]), Unacked: uint64(row[1])})
}

func (s *Sampler) setLength(id mq.QueueID, d shard.Depth) {
	if d == (shard.Depth{}) {
		delete(s.lengths, id)
	} else {
		s.lengths[id] = d
	}
}

// withLength replaces the lengths in the row of a queue by the latest recorded ones.
func (s *Sampler) withLength(id mq.QueueID, row []int64) []int64 {
	row[0], row[1] = int64(s.lengths[id].Ready), int64(s.lengths[id].Unacked)
	return row
}

// pruneLengths discards the lengths of deleted queues.
func (s *Sampler) pruneLengths(v *meta.View) {
	maps.DeleteFunc(s.lengths, func(id mq.QueueID, _ shard.Depth) bool { return v.IsDeleted(id) })
}

// queueTrends returns this node's part of a queue's statistics. stats is nil unless the node leads the queue,
// or has counted messages as its leader.
func (s *Sampler) queueTrends(q *meta.Queue, stats *shard.QueueStats, r *api.Ranges) (all api.Trends) {
	if stats != nil {
		all = s.leaderTrends(q, stats, r)
		s.addQueueState(all, stats, r)
	} else {
		all = s.formerLeaderTrends(q, r)
	}
	if q.IsStream() && !r.LengthsOnly {
		before, now := s.src.Broker.Streams.Reads(q.ID)
		all = all.Add(s.streamReadTrends(q.ID, &before, &now, r))
	}
	return all
}

func (s *Sampler) addQueueState(all api.Trends, q *shard.QueueStats, r *api.Ranges) {
	if q.IsLeader { // its presence also tells the merging node that the leader has responded
		all["consumers"] = api.Trend{Now: int64(q.Consumers)}
	}
	if r.LengthsOnly {
		return
	}

	if q.IsLeader {
		for name, value := range queueGauges {
			all[name] = api.Trend{Now: int64(value(q))}
		}
		state := StateOf(q)
		state.Backlog = s.Backlog(q)
		state.IdleSinceMs = s.src.Broker.IdleSinceMs(q, tickSeconds*time.Second)
		all["consumers"] = api.Trend{Now: int64(q.Consumers), State: &state}
	}
	if q.RemovalsKnown {
		all[api.RemovalsName] = api.Trend{Removals: &api.Removals{Present: q.StoredCount, Removed: q.Removed}}
	}
}

// leaderTrends returns a queue's current values, and its samples from the ticks at which the node led it.
func (s *Sampler) leaderTrends(q *meta.Queue, stats *shard.QueueStats, r *api.Ranges) api.Trends {
	names := queueNames
	if r.LengthsOnly {
		names = queueNames[:2]
	}

	k, from, idleRow := queueKey(q.ID), s.arrivalTick(q), queueRowBefore(stats)
	if _, isLocal := q.Group.Local(); isLocal {
		from = max(from, (stats.Since.Unix()+tickSeconds-1)/tickSeconds)
		return s.buildTrends(s.finderFor(k, from, idleRow, r.Idle && stats.IsLeader), names, queueRow(stats), r)
	}
	s.mu.Lock()
	s.withLength(q.ID, idleRow)
	s.mu.Unlock()
	all := s.buildTrends(s.finderFor(k, from, idleRow, r.Idle), names, queueRow(stats), r)
	s.mu.Lock()
	defer s.mu.Unlock()
	until, step, _ := ticksOf(r, r.Lengths)
	for i := range all["messages_ready"].Past {
		if j := indexAt(s.states, until-int64(i)*step); j < 0 || !slices.Contains(s.states[j].Led, q.Group) {
			for _, name := range queueNames[:2] {
				if past := all[name].Past; i < len(past) {
					past[i] = 0 // another node's samples cover that tick
				}
			}
		}
	}
	return all
}

// formerLeaderTrends returns the samples of a queue that the node has led, or nil.
func (s *Sampler) formerLeaderTrends(q *meta.Queue, r *api.Ranges) api.Trends {
	s.mu.Lock()
	hasSamples := s.led[q.Group] && (r.Idle || slices.ContainsFunc(s.stores(), func(st *store) bool { return st.get(queueKey(q.ID)) != nil }))
	s.mu.Unlock()
	if _, wantsPast := firstTickOf(r); !wantsPast || !hasSamples {
		return nil
	}
	all := s.leaderTrends(q, &shard.QueueStats{}, r)
	for name, trend := range all {
		all[name] = api.Trend{Past: trend.Past}
	}
	return all
}

// streamReadTrends returns the deliveries of a stream to the node's clients. before is the latest sample.
func (s *Sampler) streamReadTrends(id mq.QueueID, before, now *mq.MessageStats, r *api.Ranges) api.Trends {
	return s.buildTrends(s.finderFor(streamReadsKey(id), 0, streamReadsRow(before), r.Idle), streamReadNames, streamReadsRow(now), r)
}

// arrivalTick returns the tick at which a queue moved to its current group, or 0 if the queue has not moved
// since the oldest sample.
func (s *Sampler) arrivalTick(q *meta.Queue) int64 {
	if q.Arrived == 0 {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.metadataIndexes.empty() || s.metadataIndexes.oldestRow[0] >= int64(q.Arrived) {
		return 0
	}
	return min(s.tick+1, s.metadataIndexes.firstTickReaching(int64(q.Arrived)))
}
