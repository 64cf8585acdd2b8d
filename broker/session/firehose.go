package session

import (
	"log/slog"
	"sync"

	"warren/broker/outbox/forward"
	"warren/broker/route"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

const traceExchange = "amq.rabbitmq.trace"

// Limits on the events that wait to be published. Further events are dropped, so that tracing never blocks.
const (
	maxTraceEvents = 4096
	maxTraceBytes  = 16 << 20
)

// traceEvent is a publish or a delivery.
type traceEvent struct {
	VHost, User string
	Origin      *mq.Origin     // may be nil
	Queue       string         // set for a delivery; "" for a publish
	Targets     []route.Target // set for a publish
	Redelivered bool
	Content     mq.Content
}

// firehoseTracer publishes a copy of each traced message to amq.rabbitmq.trace, with its metadata in the
// headers (RabbitMQ, "Firehose"). The caller decides which vhosts are traced. Events are published in order
// by a separate goroutine, because a delivery holds locks that publishing needs.
type firehoseTracer struct {
	View      func() *meta.View
	NodeName  func() string
	Forwarder *forward.Forwarder
	Log       *slog.Logger
	Account   *budget.Account // events take at most half of it, so that they do not stop handovers
	// LowOnMemory reports whether a group's leader has a memory alarm.
	LowOnMemory func(mq.GroupID) bool
	IsBlocked   func(mq.QueueID) bool

	mu           sync.Mutex
	pending      []traceEvent
	bytes        int // size of the events that are pending or being published
	running      bool
	droppedCount uint64
}

// Trace queues an event. It does not block.
func (t *firehoseTracer) Trace(e traceEvent) {
	if string(e.Content.Exchange()) == traceExchange {
		return // do not trace the copies themselves
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.pending) >= maxTraceEvents || int64(t.bytes) >= min(maxTraceBytes, t.Account.Share()/2) {
		t.droppedCount++
		return
	}
	t.pending = append(t.pending, e)
	t.bytes += len(e.Content)
	t.Account.Add(int64(len(e.Content)))
	if !t.running {
		t.running = true
		go t.publishPending() // ends when no event waits
	}
}

func (t *firehoseTracer) publishPending() {
	for {
		t.mu.Lock()
		batch, dropped := t.pending, t.droppedCount
		t.pending, t.droppedCount = nil, 0
		t.running = len(batch) > 0
		t.mu.Unlock()
		if dropped > 0 {
			t.Log.Warn("dropped trace messages that arrived faster than they could be published", "messages", dropped)
		}
		if len(batch) == 0 {
			return
		}
		for i := range batch {
			if err := t.publish(&batch[i]); err != nil {
				t.Log.Debug("traced message not published", "vhost", batch[i].VHost, "err", err)
			}
			t.releaseEvent(&batch[i])
		}
	}
}

func (t *firehoseTracer) releaseEvent(e *traceEvent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes -= len(e.Content)
	t.Account.Release(int64(len(e.Content)))
	e.Content = nil
}

// lacksSpace reports whether a queue is blocked, or is in the memory of a node with a memory alarm. The traced clients
// continue, so their trace copies would grow that queue without bound.
func (t *firehoseTracer) lacksSpace(g mq.GroupID, id mq.QueueID) bool {
	_, inMemory := g.Local()
	return inMemory && t.LowOnMemory(g) || t.IsBlocked(id)
}

func (t *firehoseTracer) publish(e *traceEvent) error {
	v := t.View()
	x := v.Exchange(e.VHost, traceExchange)
	if x == nil {
		return nil
	}
	p, err := format.Decode(e.Content)
	if err != nil {
		return err
	}
	var keys []any
	for _, k := range format.RoutingKeys(e.Content, p.Headers) {
		keys = append(keys, string(k))
	}
	exchange := string(e.Content.Exchange())
	headers := mq.Table{
		{Key: "exchange_name", Value: exchange}, {Key: "routing_keys", Value: keys},
		{Key: "properties", Value: p.Table()}, {Key: "node", Value: t.NodeName()},
		{Key: "vhost", Value: e.VHost}, {Key: "user", Value: e.User},
	}
	if o := e.Origin; o != nil {
		headers = append(headers, mq.Field{Key: "connection", Value: o.Connection}, mq.Field{Key: "channel", Value: int32(o.Channel)})
	}
	key := "publish." + exchange
	if e.Queue == "" {
		headers = append(headers, mq.Field{Key: "routed_queues", Value: queueNames(v, e.Targets)})
	} else {
		key = "deliver." + e.Queue
		redelivered := int32(0)
		if e.Redelivered {
			redelivered = 1
		}
		headers = append(headers, mq.Field{Key: "redelivered", Value: redelivered})
	}
	key = key[:min(len(key), arguments.ShortStringMax)]
	return t.Forwarder.OfferExcept(t.lacksSpace, v, x, format.Encode(traceExchange, key, basic.Properties{Present: basic.HasHeaders, Headers: headers}, e.Content.Body()), 0)
}

func queueNames(v *meta.View, targets []route.Target) []any {
	names := []any{}
	for i := range targets {
		for _, id := range targets[i].Queues {
			if q := v.QueueByID(id); q != nil {
				names = append(names, q.Name)
			}
		}
	}
	return names
}
