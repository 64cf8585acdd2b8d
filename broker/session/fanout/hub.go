package fanout

import (
	"context"
	"sync"
	"sync/atomic"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/mq/mqtt"
)

// Metadata is the node's replica of the metadata.
type Metadata interface {
	View() *meta.View
	// Propose returns when every live node has applied the operations.
	Propose(ctx context.Context, ops ...meta.Op) ([]meta.Result, error)
}

// Shard is the replica of a node's in-memory group; see shard.Replica.
type Shard interface {
	TakeFanout(id mq.QueueID, dst []mq.Content) (_ []mq.Content, first mq.Seq)
	LastSeq(id mq.QueueID) mq.Seq
}

// Options are the dependencies of a Hub.
type Options struct {
	Peers *peer.Peers
	Meta  Metadata
	// Shard returns the replica of an in-memory group, or nil if its incarnation has ended.
	Shard  func(mq.GroupID) Shard
	Clock  wallclock.Clock
	Budget *budget.Budget // nil is unlimited
}

// Hub holds the transient subscriptions of a node, and its copies of the other nodes' filters.
type Hub struct {
	Copies
	options   Options
	memory    budget.Meter    // the buffers, with each shared message counted once
	share     *budget.Account // its limit bounds memory
	declaring chan struct{}   // a semaphore for the declaration of a queue
	closed    atomic.Bool
	wakeups   sync.Map // mq.QueueID to *table, for Wake

	queuedMessages                 atomic.Int64
	spooledBytes                   atomic.Int64 // see spooledBytesMax
	dropped, expired, disconnected atomic.Uint64

	mu            sync.Mutex
	tables        map[exchangeName]*table
	subscribers   map[*Subscriber]struct{} // those that have a table
	subscriptions int
	replication
	stalls stallWatch
}

type exchangeName struct{ vhost, name string }

// table holds the filters of this node's subscribers to one exchange.
type table struct {
	queue       *meta.Queue
	wakeups     atomic.Int32 // the calls of Wake that the table's goroutine has not handled
	distributor distributor  // owned by that goroutine

	// Guarded by Hub.mu.
	filters mqtt.Trie[*filterEntry]
	visible bool // every live node has the queue in its View
}

// filterEntry lists the subscriptions with one filter.
type filterEntry struct {
	subscriptions []*subscription
	version       uint64 // of the change that added it; see replication
}

// New returns a Hub without subscribers.
func New(o Options) *Hub {
	h := &Hub{
		options: o, share: o.Budget.Account(budget.Deliveries), declaring: make(chan struct{}, 1),
		tables: map[exchangeName]*table{}, subscribers: map[*Subscriber]struct{}{},
	}
	h.Copies.byQueue = map[mq.QueueID]filterCopy{}
	h.acknowledged, h.progress = map[mq.NodeID]uint64{}, make(chan struct{})
	// The buffers are in-memory queues. In the account of deliveries, stalled clients would delay all consumers.
	h.memory.Account = o.Budget.Account(budget.MemoryQueues)
	return h
}

// Close stops the fan-out.
func (h *Hub) Close() { h.closed.Store(true) }

// openTable returns the table of an exchange. The first call for an exchange declares the table's queue.
func (h *Hub) openTable(ctx context.Context, x exchangeName) (*table, error) {
	if t := h.visibleTable(x); t != nil {
		return t, nil
	}
	select {
	case h.declaring <- struct{}{}:
		defer func() { <-h.declaring }()
	case <-ctx.Done():
		return nil, h.options.Peers.ClientError(ctx, mq.MetadataGroup, ctx.Err())
	}
	if t := h.visibleTable(x); t != nil {
		return t, nil
	}
	results, err := h.options.Meta.Propose(ctx, meta.FanoutDeclare{VHost: x.vhost, Exchange: x.name, Owner: h.options.Peers.IncarnationID()})
	if err == nil {
		err = results[0].Error()
	}
	if err != nil {
		return nil, err
	}
	q := results[0].Value.(meta.Declared).Queue
	t := h.addTable(q, true)
	if t == nil {
		return nil, h.endedError(q)
	}
	return t, nil
}

func (h *Hub) visibleTable(x exchangeName) *table {
	h.mu.Lock()
	defer h.mu.Unlock()
	if t := h.tables[x]; t != nil && t.visible && h.exists(t.queue) {
		return t
	}
	return nil
}

// exists reports whether a queue is in the View. If so, and mu is held, QueueDeleted has not handled it yet.
func (h *Hub) exists(q *meta.Queue) bool { return h.options.Meta.View().QueueByID(q.ID) != nil }

// addTable returns the table of one of this node's queues, and creates it if necessary. It returns nil if the
// queue is deleted.
func (h *Hub) addTable(q *meta.Queue, visible bool) *table {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.exists(q) {
		return nil
	}
	x := exchangeName{q.VHost, q.Name}
	t := h.tables[x]
	if t == nil || t.queue.ID != q.ID {
		t = &table{queue: q}
		t.distributor.hub, t.distributor.table = h, t
		h.tables[x] = t
		h.wakeups.Store(q.ID, t)
		h.recordLocked(t, opBegin, "")
		h.recordLocked(t, opEnd, "")
		h.Wake(q.ID)
	}
	t.visible = t.visible || visible
	return t
}

// QueueCreated handles a new queue of any kind. A fan-out queue needs its table even if its declaration has timed
// out, because the peers would otherwise fill it.
func (h *Hub) QueueCreated(q *meta.Queue) {
	if q.Role == meta.RoleFanout && q.Owner == h.options.Peers.IncarnationID() {
		h.addTable(q, false)
	}
}

// QueueDeleted handles the deletion of a queue of any kind. It ends the subscribers of a fan-out queue.
func (h *Hub) QueueDeleted(q *meta.Queue) {
	if q.Role != meta.RoleFanout {
		return
	}
	var ended []*Subscriber
	h.mu.Lock()
	if x := (exchangeName{q.VHost, q.Name}); h.tables[x] != nil && h.tables[x].queue.ID == q.ID {
		delete(h.tables, x)
	}
	h.wakeups.Delete(q.ID)
	h.Copies.remove(q.ID)
	for s := range h.subscribers {
		if s.table.queue.ID == q.ID {
			ended = append(ended, s)
		}
	}
	h.mu.Unlock()
	if len(ended) > 0 {
		err := h.endedError(q)
		go func() { // the caller must not block
			for _, s := range ended {
				s.end(err)
			}
		}()
	}
}

// endedError explains why a fan-out queue was deleted.
func (h *Hub) endedError(q *meta.Queue) error {
	if running, _ := h.options.Meta.View().Incarnation(h.options.Peers.Self()); running != q.Owner {
		return mq.Errorf(mq.ConnectionForced, "the cluster declared this node down, so its subscriptions have ended; connect again")
	}
	return mq.Errorf(mq.NotFound, "exchange '%s' in vhost '%s' was deleted", q.Name, q.VHost)
}

// Listed is a subscription of a transient session.
type Listed struct {
	VHost, ClientID string
	Conn            uint64 // the ID of the connection's session
	mqtt.Subscription
}

// Subscriptions returns this node's subscriptions in a vhost, or in all vhosts for "", in no particular order.
func (h *Hub) Subscriptions(vhost string) (all []Listed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.subscribers {
		if vhost == "" || vhost == s.vhost {
			for _, sub := range s.subscriptions {
				all = append(all, Listed{s.vhost, s.spec.ClientID, s.connID, sub.Subscription})
			}
		}
	}
	return all
}

// Stats holds the statistics of a node's transient sessions.
type Stats struct {
	Subscribers, Subscriptions  uint64
	QueuedMessages, QueuedBytes uint64 // in the buffers; the bytes of a shared message count once
	Dropped                     uint64 // messages with QoS 0, for a full buffer or an unresponsive node
	Expired                     uint64
	Disconnected                uint64 // subscribers that were ended with mqtt.ErrQuotaExceeded
}

// Stats returns the current statistics.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return Stats{
		Subscribers: uint64(len(h.subscribers)), Subscriptions: uint64(h.subscriptions),
		QueuedMessages: uint64(h.queuedMessages.Load()), QueuedBytes: uint64(h.memory.Bytes()),
		Dropped: h.dropped.Load(), Expired: h.expired.Load(), Disconnected: h.disconnected.Load(),
	}
}

// CountDropped counts a message with QoS 0 that was not sent to an unresponsive node.
func (h *Hub) CountDropped() { h.dropped.Add(1) }
