package session

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

type consumers struct {
	keyLease keyLease

	mu      sync.RWMutex
	lastID  mq.ConsumerID
	byID    map[mq.ConsumerID]*consumer
	byGroup consumerIndex[mq.GroupID]
	byQueue consumerIndex[mq.QueueID]

	byAutoDeleteQueue consumerIndex[mq.QueueID] // only durable ones
}

type consumerIndex[Key comparable] map[Key]map[mq.ConsumerID]*consumer

func (x consumerIndex[Key]) add(key Key, c *consumer) {
	if x[key] == nil {
		x[key] = map[mq.ConsumerID]*consumer{}
	}
	x[key][c.id] = c
}

func (x consumerIndex[Key]) remove(key Key, c *consumer) {
	delete(x[key], c.id)
	if len(x[key]) == 0 {
		delete(x, key)
	}
}

func (r *consumers) nextID() mq.ConsumerID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastID++
	return r.lastID
}

// add assigns the consumer an ID and indexes it. q is the current record of its queue.
func (r *consumers) add(c *consumer, q *meta.Queue) {
	c.id = r.nextID()
	if arguments.AtomicTransactions(q.Args) && q.Durable && !q.IsStream() { // an older build may have stored the argument for any queue
		c.id |= mq.AtomicConsumerBit
	}
	if arguments.RulesOf(q).GroupHeader != "" && !q.Exclusive {
		r.keyLease.add(c)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byID[c.id] = c
	r.byQueue.add(c.queue.ID, c)
	r.joinGroupLocked(c, q)
}

func (r *consumers) remove(c *consumer) {
	r.keyLease.remove(c)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byID, c.id)
	r.byQueue.remove(c.queue.ID, c)
	r.byAutoDeleteQueue.remove(c.queue.ID, c)
	r.byGroup.remove(c.group(), c)
}

func (r *consumers) joinGroupLocked(c *consumer, q *meta.Queue) {
	c.groupID.Store(uint64(q.Group))
	c.queueArrivalIndex.Store(q.Arrived)
	r.byGroup.add(q.Group, c)
	if q.Durable && q.AutoDelete { // a move may have made it durable
		r.byAutoDeleteQueue.add(q.ID, c)
	}
}

// relocateQueue moves a queue's consumers to its new group, and returns them, the oldest first.
func (r *consumers) relocateQueue(q *meta.Queue) []*consumer {
	r.mu.Lock()
	defer r.mu.Unlock()
	moved := sortOldestFirst(r.byQueue[q.ID], nil)
	for _, c := range moved {
		r.byGroup.remove(c.group(), c)
		r.joinGroupLocked(c, q)
	}
	return moved
}

func (r *consumers) get(id mq.ConsumerID) *consumer {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.byID[id]
}

func (r *consumers) count() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return uint64(len(r.byID))
}

// listMatching lists the consumers that match. A nil match selects all.
func (r *consumers) listMatching(match func(*consumer) bool) []*consumer {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return sortOldestFirst(r.byID, match)
}

// listByGroup lists the consumers of one group's queues that match. A nil match selects all.
func (r *consumers) listByGroup(g mq.GroupID, match func(*consumer) bool) []*consumer {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return sortOldestFirst(r.byGroup[g], match)
}

func (r *consumers) listByQueue(id mq.QueueID) []*consumer {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return sortOldestFirst(r.byQueue[id], nil)
}

// sortOldestFirst returns the matching consumers, sorted by age. A resume lists them in this order, so a new
// leader also picks the oldest one as the next single active consumer.
func sortOldestFirst(all map[mq.ConsumerID]*consumer, match func(*consumer) bool) (sorted []*consumer) {
	for _, c := range all {
		if match == nil || match(c) {
			sorted = append(sorted, c)
		}
	}
	slices.SortFunc(sorted, func(a, b *consumer) int { return cmp.Compare(a.id, b.id) })
	return sorted
}

// Consumer describes a consumer for operators.
type Consumer struct {
	ID       mq.ConsumerID
	Queue    *meta.Queue
	NoAck    bool
	Prefetch uint32
	Args     mq.Table
	Unacked  int
	Waiting  int  // deliveries that wait for a large body
	Active   bool // false while another consumer is the single active one

	Exclusive bool
	Single    bool   // the queue has x-single-active-consumer set
	TimedOut  bool   // it has settled nothing since a delivery timed out
	TimeoutMs uint64 // 0 means no timeout
}

// Consumers lists this node's consumers in a vhost, sorted by ID. If queue is not empty, it lists only that
// queue's consumers. It asks the leaders which single active consumers are active; if a leader does not
// respond, its consumers are reported as inactive.
func (h *Home) Consumers(ctx context.Context, vhost, queue string) (list []Consumer) {
	matching := h.consumers.listMatching(func(c *consumer) bool { return c.queue.VHost == vhost && (queue == "" || c.queue.Name == queue) })
	list = slices.Grow(list, len(matching))
	for _, c := range matching {
		singleActive := h.hasSingleActive(c)
		c.mu.Lock()
		if c.isActiveLocked() && !c.paused {
			list = append(list, Consumer{
				ID: c.id, Queue: c.queue, NoAck: c.spec.NoAck, Prefetch: c.prefetch, Args: c.spec.Args, Waiting: c.pending.Len(),
				Active: !singleActive, Exclusive: c.spec.Exclusive, Single: singleActive, TimeoutMs: c.timeoutMs, Unacked: c.unsettledCountLocked(),
				TimedOut: c.timeouts.timedOut.Load() && !c.timeouts.settlesLate,
			})
		}
		c.mu.Unlock()
	}
	singleActive := map[mq.QueueID]*meta.Queue{}
	for _, c := range list {
		if c.Single {
			singleActive[c.Queue.ID] = c.Queue
		}
	}
	incarnation, stats := h.peers.IncarnationID(), h.Queues.Survey(ctx, slices.Collect(maps.Values(singleActive)))
	for i, c := range list {
		if st := stats[c.Queue.ID]; c.Single {
			list[i].Active = st.Active(incarnation, c.ID)
		}
	}
	return list
}

// hasSingleActive reports whether a consumer's queue has a single active consumer now. c.queue may predate a change.
func (h *Home) hasSingleActive(c *consumer) bool {
	return arguments.SingleActive(cmp.Or(h.meta.View().QueueByID(c.queue.ID), c.queue))
}
