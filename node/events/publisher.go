// Package events publishes cluster changes and client activity to the exchange amq.rabbitmq.event, with
// RabbitMQ's routing keys and headers.
//
// Each event has one publisher: the node of the client or the alarm, or the metadata leader that proposed the
// change. An event is published at most once, and publishing never blocks the caller.
package events

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/metadata"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/loglimit"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/node/settings"
)

const (
	// pendingBytesMax bounds the events that wait to be routed. Further events are dropped.
	pendingBytesMax = 8 << 20
	dropLogInterval = time.Minute
)

var errTooManyEvents = errors.New("events arrive faster than they can be published")

// Broker is the part of the broker that a Publisher uses.
type Broker interface {
	View() *meta.View
	Current(context.Context) (meta.Current, error)
	Propose(context.Context, ...meta.Op) ([]meta.Result, error)
	Metadata() *metadata.Replica
	Operator() *topology.Operator
}

// Publisher publishes the events of one node. It is safe for concurrent use.
type Publisher struct {
	Broker  Broker
	Offer   func(v *meta.View, x *meta.Exchange, c mq.Content, flags uint8) error // routes an event
	Config  func() *settings.Config
	Clock   wallclock.Reading
	Started time.Time // distinguishes the connections of this process from those of earlier ones
	Log     *slog.Logger

	dropped  atomic.Uint64
	throttle loglimit.Limiter

	mu           sync.Mutex
	pending      []mq.Content
	pendingBytes int
	draining     bool            // a goroutine is running drain
	alarms       map[string]bool // whether each alarm is raised, by source
}

// Enabled reports whether the configuration turns events on.
func (p *Publisher) Enabled() bool { return p.Config().Events }

// Dropped returns the number of events that were not sent to at least one bound queue.
func (p *Publisher) Dropped() uint64 { return p.dropped.Load() }

// hasSubscribers reports whether events are enabled and their exchange has a binding.
func (p *Publisher) hasSubscribers() bool {
	if p.Enabled() {
		for range p.Broker.View().BindingsFrom(p.vhost(), meta.EventExchange) {
			return true
		}
	}
	return false
}

// SetAlarms publishes the changes of this node's alarms.
func (p *Publisher) SetAlarms(memory, disk bool) {
	current := map[string]bool{"memory": memory, "disk": disk}
	p.mu.Lock()
	previous := p.alarms
	p.alarms = current
	p.mu.Unlock()
	for source, raised := range current {
		if raised == previous[source] || !p.hasSubscribers() {
			continue
		}
		key := "alarm.cleared"
		if raised {
			key = "alarm.set"
		}
		p.publish(key, headers{"source": source, "node": p.Config().Name})
	}
}

// publish queues an event, which a separate goroutine routes. Routing it here could deadlock, because the
// callers hold locks that routing needs.
func (p *Publisher) publish(key string, h headers) {
	event := encode(key, h, p.Clock.Now())
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pendingBytes+len(event) > pendingBytesMax {
		p.dropped.Add(1)
		return
	}
	p.pending, p.pendingBytes = append(p.pending, event), p.pendingBytes+len(event)
	if !p.draining {
		p.draining = true
		go p.drain()
	}
}

// drain routes the pending events in order, and returns when there are none.
func (p *Publisher) drain() {
	dropped := p.Dropped()
	cause := errTooManyEvents
	for batch := p.takePending(); len(batch) > 0; batch = p.takePending() {
		for _, event := range batch {
			if err := p.route(event); err != nil {
				p.dropped.Add(1)
				cause = err
			}
		}
		if total := p.Dropped(); total > dropped && p.throttle.Due("dropped", dropLogInterval) {
			p.Log.Warn("dropped events of "+meta.EventExchange, "total", total, "err", cause)
			dropped = total
		}
	}
}

func (p *Publisher) takePending() (batch []mq.Content) {
	p.mu.Lock()
	defer p.mu.Unlock()
	batch, p.pending, p.pendingBytes = p.pending, nil, 0
	p.draining = len(batch) > 0
	return batch
}

func (p *Publisher) route(event mq.Content) error {
	v := p.Broker.View()
	x := v.Exchange(p.vhost(), meta.EventExchange)
	if x == nil {
		return nil // its vhost was deleted
	}
	return p.Offer(v, x, event, queue.Persistent)
}
