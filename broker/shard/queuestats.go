package shard

import (
	"maps"
	"slices"
	"time"
	"unsafe"
	"weak"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
	"warren/storage/segment"
)

// QueueStats holds a node's statistics of one queue.
type QueueStats struct {
	ID             mq.QueueID
	IsLeader       bool // this node leads the queue; the next five fields are valid only then
	Ready, Unacked uint64
	Scheduled      uint64
	Retrying       uint64
	Consumers      uint32
	Messages       mq.MessageStats // counts only what happened while this node led the queue
	Before         Sample          // the last sample of ChangedQueues, or the state when the term began
	RemovalsKnown  bool            // Removed and StoredCount are valid; see statistics.addRemovals
	Removed        mq.Removals     // replicated, so it includes removals under other leaders
	StoredCount    uint64          // Ready, Unacked, Scheduled, and the messages whose removal is not committed yet

	// The remaining fields are valid only if IsLeader is set. ChangedQueues omits them.
	Bytes         QueueBytes
	UnackedUnheld uint64    // the part of Unacked that waits for a retry or a handover
	Since         time.Time // when the node began to lead
	Memory        uint64    // bytes on this node: messages in memory, their index, and the leader's records
	Utilisation   float64   // see dispatch.Queue.Utilisation
	Waits         mq.WaitTimes
	Head          Head
	Oldest        Oldest // valid only if the queue has messages
	Changed       bool   // the queue has changed since ChangedQueues last returned it
	ChangedMs     int64  // wall clock time at which ChangedQueues last returned it; 0 if never
}

// Sample holds the values of a queue that are recorded over time.
type Sample struct {
	Depth
	Messages mq.MessageStats
}

// Head is the timestamp property of the oldest message of a queue.
type Head struct {
	Known, HasTimestamp bool // Known is false until a message that is on disk has been read
	Timestamp           int64
}

// Oldest is the age of a queue's oldest message, whether ready or unacknowledged and whatever its priority.
type Oldest struct {
	AgeMs int64
	Exact bool // otherwise AgeMs is a lower bound
}

// QueueBytes is the size of a queue's bodies. For those on disk it may be an estimate.
type QueueBytes struct {
	Ready, Unacked   uint64
	InMemory         uint64
	MessagesInMemory uint64
	UnackedInMemory  uint64 // unacknowledged part of MessagesInMemory
}

// statistics tracks the queues that have changed since the last sample, and the totals of all
// queues. Idle queues cost nothing here, however many there are.
type statistics struct {
	featureBase
	changedQueues  []*leaderQueue
	forgotten      int                        // queues that were forgotten since changedQueues was last pruned
	lastSamples    map[mq.QueueID]queueSample // the last sample of each queue that has messages or has been used
	totalDepth     Depth                      // total depth of the queues in lastSamples
	vhostDepths    map[string]Depth           // the same, for each vhost that has messages
	unackedBytes   uint64                     // total for the queues in lastSamples
	view           weak.Pointer[meta.View]    // the View from which clientQueues and internalQueues were computed
	clientQueues   uint64                     // number of clients' queues
	internalQueues []mq.QueueID               // the internal queues of exchanges
	heads          headCache
}

type queueSampling struct {
	changed  bool // the queue is in statistics.changedQueues
	reported bool // ChangedQueues has returned the queue
}

func (sc *statistics) stop() { sc.savedCounters.save(sc.l.queues) }

// forget prunes changedQueues, which would keep deleted queues in memory until the next sample.
func (sc *statistics) forget(*leaderQueue) {
	const pruneDivisor = 8 // bounds the work for each queue
	sc.forgotten++
	if sc.forgotten > len(sc.changedQueues)/pruneDivisor {
		sc.forgotten = 0
		sc.changedQueues = slices.DeleteFunc(sc.changedQueues, func(q *leaderQueue) bool { return sc.l.queues[q.id] != q })
	}
}

// Depth counts the messages in one or more queues.
type Depth struct{ Ready, Unacked uint64 }

func (d *Depth) Add(o Depth) { d.Ready, d.Unacked = d.Ready+o.Ready, d.Unacked+o.Unacked }

func (d Depth) sub(o Depth) Depth { return Depth{d.Ready - o.Ready, d.Unacked - o.Unacked} }

// queueSample is the state of a queue as it is included in the totals.
type queueSample struct {
	vhost string
	Depth
	unackedBytes uint64
	messages     mq.MessageStats
	changedMs    int64 // when it was sampled; 0 if it was only counted at the start of the term
}

// lastReported returns the last sample that ChangedQueues returned for q, possibly in an earlier term.
func (c queueSample) lastReported(q *leaderQueue) Sample {
	if c.changedMs == 0 && q.sampling.reported {
		return Sample{c.Depth, q.stats}
	}
	return Sample{c.Depth, c.messages}
}

// start counts the messages that are present when the term begins.
func (sc *statistics) start() { sc.countStored(sc.state.Queues()) }

// countStored samples queues for which the leader has no state.
func (sc *statistics) countStored(ids []mq.QueueID) {
	view := sc.host.View()
	for _, id := range ids {
		var sample queueSample
		depth := Depth{Ready: sc.countMessages(id, nil).Ready}
		switch rec := view.QueueByID(id); {
		case depth.Ready == 0 || id.IsTransactionQueue():
		case rec == nil:
			sample = queueSample{Depth: depth}
		case rec.Role == meta.ClientQueue && rec.Group == sc.group:
			sample = queueSample{vhost: rec.VHost, Depth: depth}
		}
		sc.replaceSample(id, sample)
	}
}

// replaceSample stores a queue's new sample, and updates the totals by its difference from the previous one.
func (sc *statistics) replaceSample(id mq.QueueID, sample queueSample) {
	old := sc.lastSamples[id]
	sc.addDepth(old.vhost, Depth{}.sub(old.Depth))
	sc.addDepth(sample.vhost, sample.Depth)
	sc.unackedBytes += sample.unackedBytes - old.unackedBytes
	sc.l.stalls.noteUnacked(id, sample.Unacked)
	if sample.Depth == (Depth{}) {
		delete(sc.heads.byQueue, id)
	}
	if sample == (queueSample{}) {
		delete(sc.lastSamples, id)
		return
	}
	sc.lastSamples[id] = sample
}

func (sc *statistics) addDepth(vhost string, delta Depth) {
	sc.totalDepth.Add(delta)
	depth := sc.vhostDepths[vhost]
	depth.Add(delta)
	if depth == (Depth{}) {
		delete(sc.vhostDepths, vhost)
		return
	}
	sc.vhostDepths[vhost] = depth
}

// markChanged adds a queue to the next sample.
func (sc *statistics) markChanged(q *leaderQueue) {
	if !q.sampling.changed && q.rec.Role == meta.ClientQueue {
		q.sampling.changed = true
		sc.changedQueues = append(sc.changedQueues, q)
	}
}

// sampleChanged updates the totals for at most max changed queues, and calls visit for each.
func (sc *statistics) sampleChanged(max int, visit func(q *leaderQueue, before Sample, now Depth)) {
	n, nowMs := min(max, len(sc.changedQueues)), sc.nowMs()
	for _, q := range sc.changedQueues[:n] {
		q.sampling.changed = false
		if sc.l.queues[q.id] != q {
			continue // deleted; forgetQueue has removed it from the totals
		}
		st := sc.l.queueCounts(q.id)
		before, now := sc.lastSamples[q.id].lastReported(q), Depth{st.Ready, st.Unacked}
		sc.replaceSample(q.id, queueSample{q.rec.VHost, now, sc.unackedBytesOf(q.id, st), q.stats, nowMs})
		visit(q, before, now)
	}
	clear(sc.changedQueues[:n])
	sc.changedQueues = sc.changedQueues[n:]
	if len(sc.changedQueues) == 0 {
		sc.changedQueues = nil
	}
}

// ChangedQueues returns at most max queues that have changed since their last sample. A queue is also
// returned once after this node has stopped leading it.
func (s *Replica) ChangedQueues(max int) (all []QueueStats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; len(s.savedCounters.unreportedIDs) > 0 && len(all) < max; s.savedCounters.unreportedIDs = s.savedCounters.unreportedIDs[1:] {
		id := s.savedCounters.unreportedIDs[0]
		if saved, ok := s.savedCounters.byID[id]; ok {
			x := QueueStats{ID: id, Messages: saved.stats}
			if saved.reported {
				x.Before.Messages = saved.stats
			}
			all = append(all, x)
			s.savedCounters.byID[id] = savedQueueCounters{saved.stats, true}
		}
	}
	if s.leader == nil || len(all) == max {
		return all
	}
	s.leader.statistics.sampleChanged(max-len(all), func(q *leaderQueue, before Sample, now Depth) {
		all = append(all, QueueStats{ID: q.id, IsLeader: true, Ready: now.Ready, Unacked: now.Unacked, Messages: q.stats, Before: before})
		q.sampling.reported = true
	})
	return all
}

// ActiveQueueIDs returns the IDs of the queues that clients used while this node led the group. If this node
// is the leader, the result also includes the queues that hold messages.
func (s *Replica) ActiveQueueIDs() (all []mq.QueueID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.savedCounters.byID {
		all = append(all, id)
	}
	if s.leader == nil {
		return all
	}
	for id := range s.leader.queues {
		all = append(all, id)
	}
	for id := range s.leader.statistics.lastSamples {
		if _, ledBefore := s.savedCounters.byID[id]; !ledBefore && s.leader.queues[id] == nil {
			all = append(all, id)
		}
	}
	return all
}

// KeepNonEmpty removes from ids all but the queues that this node leads and that hold messages.
func (s *Replica) KeepNonEmpty(ids []mq.QueueID) (kept []mq.QueueID) {
	s.withLeader(func(l *leader) {
		kept = slices.DeleteFunc(ids, func(id mq.QueueID) bool {
			st := l.queueCounts(id)
			return st.Ready+st.Unacked == 0
		})
	})
	return kept
}

// SampledDepths returns the depths in the last samples of the queues, or nil if this node is not the leader. It
// may omit empty queues.
func (s *Replica) SampledDepths() (all map[mq.QueueID]Depth) {
	s.withLeader(func(l *leader) {
		all = make(map[mq.QueueID]Depth, len(l.statistics.lastSamples))
		for id, sample := range l.statistics.lastSamples {
			all[id] = sample.Depth
		}
	})
	return all
}

// QueueStats returns the statistics of those queues that this node leads, or has led.
func (s *Replica) QueueStats(ids []mq.QueueID) (all []QueueStats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	nowMs := s.nowMs()
	for _, id := range ids {
		if s.leader == nil {
			if saved, ok := s.savedCounters.byID[id]; ok {
				all = append(all, QueueStats{ID: id, Messages: saved.stats})
			}
			continue
		}
		x := s.leader.statistics.queueStats(id, nowMs)
		s.leader.statistics.addRemovals(&x)
		all = append(all, x)
	}
	if s.leader != nil {
		s.leader.statistics.readHeads()
	}
	return all
}

func (sc *statistics) queueStats(id mq.QueueID, nowMs int64) QueueStats {
	st, last := sc.l.queueCounts(id), sc.lastSamples[id]
	x := QueueStats{
		ID: id, IsLeader: true, Ready: st.Ready, Unacked: st.Unacked, Scheduled: st.Scheduled, Retrying: st.Retrying, Consumers: st.Consumers, Bytes: sc.bytesOf(id, st, sizeSampleMax),
		Since: time.UnixMilli(sc.l.termStartMs), ChangedMs: last.changedMs, Head: Head{Known: true},
		Memory: uint64(unsafe.Sizeof(meta.Queue{})) + uint64(sc.bodies.Memory(uint64(id))),
	}
	q := sc.l.queues[id]
	if st.Ready+st.Unacked > 0 {
		seq, _ := sc.state.Queue(id).Next(1)
		if st.Scheduled > 0 {
			seq, _ = q.dispatcher.FirstUnscheduled(sc.state.Queue(id))
		}
		enqueuedMs, exact := sc.enqueueTimes.At(id, seq)
		x.Head, x.Oldest = sc.headOf(id, seq), Oldest{max(0, nowMs-enqueuedMs), exact}
	}
	if q == nil {
		x.Messages = sc.savedCounters.byID[id].stats
		x.Before = Sample{last.Depth, x.Messages}
		return x
	}
	x.Messages, x.Before, x.Changed, x.Utilisation = q.stats, last.lastReported(q), q.sampling.changed, q.dispatcher.Utilisation(nowMs)
	x.Waits = q.waits
	x.UnackedUnheld = min(x.Unacked, uint64(q.dispatcher.Withdrawn()-q.dispatcher.Expired()+q.dispatcher.Deferred()))
	x.Memory += uint64(unsafe.Sizeof(*q) + unsafe.Sizeof(*q.dispatcher))
	return x
}

// addRemovals fills in a queue's removal counters. They are unknown while the queue moves between groups,
// because the counters move with it.
func (sc *statistics) addRemovals(x *QueueStats) {
	q := sc.state.Queue(x.ID)
	x.RemovalsKnown = q == nil || !q.IsFrozen() && !q.IsArriving()
	if x.RemovalsKnown && q != nil {
		x.Removed, x.StoredCount = sc.state.Removals(x.ID), q.Count()
	}
}

// The size of the unacknowledged messages is estimated from a sample. sizeSampleMax limits the sample for one
// queue's statistics, and sizeSampleForSumMax limits each queue's sample for the total over all queues.
const (
	sizeSampleMax       = 1000
	sizeSampleForSumMax = 16
)

// bytesOf returns the size of a queue's bodies. st has the queue's message counts. In sc.bodies, the weight
// of a message is the size of its body in bytes.
func (sc *statistics) bytesOf(id mq.QueueID, st peer.QueueStat, sampleSize int) (b QueueBytes) {
	if st.Ready+st.Unacked == 0 {
		return b
	}
	totalBytes, bytesInMemory, messagesInMemory := sc.bodies.Weight(uint64(id))
	b.InMemory, b.MessagesInMemory = uint64(bytesInMemory), uint64(messagesInMemory)
	if q := sc.l.queues[id]; q != nil && st.Unacked > 0 && st.Ready > 0 {
		sample := q.dispatcher.FirstHeld(sampleSize)
		for _, seq := range sample {
			b.Unacked += uint64(sc.bodies.WeightOf(uint64(id), uint64(seq)))
			if _, pagedOut := sc.bodies.PagedOutSize(uint64(id), uint64(seq)); !pagedOut {
				b.UnackedInMemory++
			}
		}
		n := uint64(max(1, len(sample)))
		b.Unacked = min(b.Unacked*st.Unacked/n, uint64(totalBytes))
		b.UnackedInMemory = min(b.UnackedInMemory*st.Unacked/n, b.MessagesInMemory)
	} else if st.Unacked > 0 {
		b.Unacked, b.UnackedInMemory = uint64(totalBytes), min(st.Unacked, b.MessagesInMemory)
	}
	b.Ready = uint64(totalBytes) - b.Unacked
	return b
}

func (sc *statistics) unackedBytesOf(id mq.QueueID, st peer.QueueStat) uint64 {
	if st.Unacked == 0 {
		return 0
	}
	return sc.bytesOf(id, st, sizeSampleForSumMax).Unacked
}

// UnackedBytes returns the size of the unacknowledged bodies in the queues that this node leads.
func (s *Replica) UnackedBytes() (sum uint64) {
	s.withLeader(func(l *leader) { sum = l.statistics.sumUnackedBytes() })
	return sum
}

func (sc *statistics) sumUnackedBytes() uint64 {
	sum := sc.unackedBytes
	for _, q := range sc.changedQueues {
		if sc.l.queues[q.id] == q {
			sum += sc.unackedBytesOf(q.id, sc.l.queueCounts(q.id)) - sc.lastSamples[q.id].unackedBytes
		}
	}
	return sum
}

// Load returns how many queues of v this node leads, their depth, and the size of their bodies. Exchanges'
// internal queues are excluded.
func (s *Replica) Load(v *meta.View) (queues uint64, depth Depth, bytes uint64) {
	s.withLeader(func(l *leader) { queues, depth, bytes = l.statistics.load(v) })
	return queues, depth, bytes
}

func (sc *statistics) load(v *meta.View) (queues uint64, depth Depth, bytes uint64) {
	if sc.view.Value() != v {
		sc.view, sc.clientQueues, sc.internalQueues = weak.Make(v), 0, sc.internalQueues[:0]
		for q := range v.QueuesOf(sc.group) {
			if q.Role == meta.ClientQueue {
				sc.clientQueues++
			} else {
				sc.internalQueues = append(sc.internalQueues, q.ID)
			}
		}
	}
	depth = sc.totalDepth
	sc.eachUnsampledDelta(func(_ string, delta Depth) { depth.Add(delta) })
	// In sc.bodies, the weight of a message is the size of its body in bytes.
	bodyBytes := sc.bodies.TotalWeight()
	for _, id := range sc.internalQueues {
		queueBytes, _, _ := sc.bodies.Weight(uint64(id))
		bodyBytes -= queueBytes
	}
	return sc.clientQueues, depth, uint64(max(0, bodyBytes))
}

// eachUnsampledDelta calls visit with each queue's change in depth since its last sample. The totals do not
// include these changes yet.
func (sc *statistics) eachUnsampledDelta(visit func(vhost string, delta Depth)) {
	for _, q := range sc.changedQueues {
		if sc.l.queues[q.id] == q {
			st := sc.l.queueCounts(q.id)
			visit(q.rec.VHost, Depth{st.Ready, st.Unacked}.sub(sc.lastSamples[q.id].Depth))
		}
	}
}

// VHostDepths calls add with the depths of the queues that this node leads. It may call add several times for
// one vhost; the caller must sum the values.
func (s *Replica) VHostDepths(add func(vhost string, delta Depth)) {
	s.withLeader(func(l *leader) {
		for vhost, depth := range l.statistics.vhostDepths {
			add(vhost, depth)
		}
		l.statistics.eachUnsampledDelta(add)
	})
}

// savedCounters keeps the counters of queues that this node has led. A queue's total is the sum over all
// nodes.
type savedCounters struct {
	byID          map[mq.QueueID]savedQueueCounters
	unreportedIDs []mq.QueueID // queues that ChangedQueues has not returned since the term ended
}

type savedQueueCounters struct {
	stats    mq.MessageStats
	reported bool
}

// save keeps the counters at the end of a term.
func (f *savedCounters) save(queues map[mq.QueueID]*leaderQueue) {
	for id, q := range queues {
		if !q.sampling.reported && q.stats == (mq.MessageStats{}) {
			continue
		}
		if f.byID == nil {
			f.byID = map[mq.QueueID]savedQueueCounters{}
		}
		f.byID[id] = savedQueueCounters{q.stats, q.sampling.reported}
		f.unreportedIDs = append(f.unreportedIDs, id)
	}
}

// forgetDeleted drops the queues that are not in v. It covers deletions that this node received in a
// snapshot.
func (f *savedCounters) forgetDeleted(v *meta.View) {
	maps.DeleteFunc(f.byID, func(id mq.QueueID, _ savedQueueCounters) bool { return v.QueueByID(id) == nil })
}

// restore continues a queue's counters from an earlier term.
func (f *savedCounters) restore(q *leaderQueue) {
	if saved, ok := f.byID[q.id]; ok {
		q.stats, q.sampling.reported = saved.stats, saved.reported
		delete(f.byID, q.id)
	}
}

// headCache caches the timestamps of oldest messages that are on disk. Each is read once, and one at a time, so
// that listing queues does not delay consumers' reads.
type headCache struct {
	byQueue map[mq.QueueID]storedHead
	toRead  []mq.QueueID // queues whose oldest message must be read from disk, each at most once
	reading bool
}

type storedHead struct {
	Head
	seq        mq.Seq
	readQueued bool
}

func readTimestamp(c mq.Content) Head {
	seconds, ok := format.Timestamp(c)
	return Head{Known: true, HasTimestamp: ok, Timestamp: seconds}
}

// headOf returns the Head of a queue whose oldest message is seq. If that message is on disk and is not
// cached, headOf returns an unknown Head, and queues the message for readHeads.
func (sc *statistics) headOf(id mq.QueueID, seq mq.Seq) Head {
	if rec, ok := sc.bodies.PeekNoTouch(uint64(id), uint64(seq)); ok {
		return readTimestamp(rec.Body)
	}
	h := &sc.heads
	cached := h.byQueue[id]
	if cached.seq == seq {
		return cached.Head
	}
	if h.byQueue == nil {
		h.byQueue = map[mq.QueueID]storedHead{}
	}
	if !cached.readQueued {
		h.toRead = append(h.toRead, id)
	}
	h.byQueue[id] = storedHead{seq: seq, readQueued: true}
	return Head{}
}

// readHeads reads the oldest message of each queue in toRead from disk, one at a time and asynchronously.
func (sc *statistics) readHeads() {
	for h := &sc.heads; !h.reading && len(h.toRead) > 0; h.toRead = h.toRead[1:] {
		id := h.toRead[0]
		seq := h.byQueue[id].seq
		if _, pagedOut := sc.bodies.PagedOutSize(uint64(id), uint64(seq)); !pagedOut {
			delete(h.byQueue, id)
			continue
		}
		h.byQueue[id], h.reading = storedHead{seq: seq}, true
		sc.bodies.Fetch(uint64(id), uint64(seq), func(rec segment.Record) {
			h.reading = false
			if h.byQueue[id].seq == seq {
				h.byQueue[id] = storedHead{Head: readTimestamp(rec.Body), seq: seq}
			}
			if !sc.l.termEnded {
				sc.readHeads()
			}
		})
	}
}

// IsEmpty reports whether a queue has no messages, including those on their way to other queues. It is false
// until this replica has led its group, because the log may have entries that it has not applied.
func (s *Replica) IsEmpty(id mq.QueueID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.state.Queue(id)
	return s.lastLedTerm > 0 && s.damageErr == nil && (q == nil || q.Count() == 0 && !q.HasHandovers() && q.Index().Len() == 0)
}
