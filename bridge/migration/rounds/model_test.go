package rounds

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/format"
)

// This file models both brokers. The model runs in the session's goroutine. Each frame from the link is a
// step, at which a fault can be injected.

const (
	queueName  = "orders"
	ledgerName = Prefix + "test"
)

var errDisconnected = errors.New("cut")

type faultKind int

const (
	lostFrame     faultKind = iota // the frame does not arrive, and its connection ends
	lostResponse                   // the frame takes effect, and its connection ends
	lateFrame                      // the link's node dies; RabbitMQ gets the frame after a successor has connected
	ledgerRestart                  // the frame takes effect except on the ledger, whose process restarts, and its connection ends
	crash                          // RabbitMQ restarts, and keeps only part of the frame's effects
)

type storedMessage struct {
	content     mq.Content
	serial      uint64
	redelivered bool
	failures    int64
	requeues    int64     // requeues that did not count as failed deliveries
	dueAt       time.Time // the earliest time of its next delivery
}

type modelQueue struct {
	ready           []*storedMessage
	unacked         int
	deliveryLimit   int64 // negative for none
	capacity        int   // 0 is unlimited
	maxLength       int   // Rules.MaxLength; 0 is unlimited
	stopped         bool  // it refuses all messages
	dedupKeys       map[[16]byte]bool
	dropped         int
	consumeObstacle error
	redeliveryDelay time.Duration
	quorum          bool // a returned message waits behind those that were returned earlier
}

func (q *modelQueue) rules() Rules {
	return Rules{
		MaxLength: int64(cmp.Or(q.maxLength, -1)), MaxBytes: -1, Bounded: q.capacity > 0, TTLMs: -1,
		DeliveryLimit: q.deliveryLimit, DelayMs: q.redeliveryDelay.Milliseconds(), ConsumeObstacle: q.consumeObstacle,
	}
}

func (q *modelQueue) requeue(m *storedMessage, failed bool) {
	q.unacked--
	m.dueAt = time.Now().Add(q.redeliveryDelay)
	if m.redelivered = true; failed && q.deliveryLimit >= 0 {
		if m.failures++; m.failures > q.deliveryLimit {
			q.dropped++
			return
		}
	} else if q.deliveryLimit >= 0 {
		m.requeues++
	}
	pos, _ := slices.BinarySearchFunc(q.ready, m, func(a, b *storedMessage) int { return int(a.serial) - int(b.serial) })
	if q.quorum {
		if pos = slices.IndexFunc(q.ready, func(m *storedMessage) bool { return !m.redelivered }); pos < 0 {
			pos = len(q.ready)
		}
	}
	q.ready = slices.Insert(q.ready, pos, m)
}

type model struct {
	rabbit, warren, ledger modelQueue
	relayed                bool // see Health
	channels               []*modelChannel
	serial                 uint64
	rabbitStartedAt        time.Time
	alarm                  bool

	steps          int
	faults         map[int]faultKind // by step
	linkNodeDead   bool
	applyLateFrame func() // applies the delayed effect of a lateFrame
	onStep         func()
	startedBefore  bool
	inDoubt        int
	maxHeldBytes   int // the most bytes that the link has held at once
}

func newModel() *model {
	return &model{
		rabbit: modelQueue{deliveryLimit: -1}, warren: modelQueue{deliveryLimit: -1, dedupKeys: map[[16]byte]bool{}}, ledger: modelQueue{deliveryLimit: -1},
		rabbitStartedAt: time.Now().Add(-time.Hour),
	}
}

func (w *model) enqueue(q *modelQueue, content mq.Content) bool {
	if q.stopped || q.capacity > 0 && len(q.ready) >= q.capacity {
		return false
	}
	w.serial++
	q.ready = append(q.ready, &storedMessage{content: content, serial: w.serial})
	return true
}

func (w *model) config(wanted func() Direction) Config {
	open := func(local bool) func(context.Context) (Channel, error) {
		return func(context.Context) (Channel, error) {
			if w.linkNodeDead {
				return nil, errDisconnected
			}
			ch := &modelChannel{w: w, local: local, unacked: map[uint64]unackedMessage{}}
			w.channels = append(w.channels, ch)
			return ch, nil
		}
	}
	return Config{
		Queue: queueName, Ledger: ledgerName, Exchange: ledgerName, OpenRemote: open(false), OpenLocal: open(true),
		RemoteRules:  func(context.Context) (Rules, error) { return w.rabbit.rules(), nil },
		LocalRules:   func() Rules { return w.warren.rules() },
		AllowsUserID: func(id string) bool { return id == "link" }, WantedDirection: wanted, StartedBefore: w.startedBefore, Report: func(Progress) {},
		QueryHealth: func(context.Context) (Health, error) {
			return Health{Uptime: time.Since(w.rabbitStartedAt), Alarm: w.alarm, Relayed: w.relayed}, nil
		},
		RecordInDoubt: func(_ context.Context, inDoubt int) error {
			if w.linkNodeDead {
				return errDisconnected
			}
			w.startedBefore, w.inDoubt = true, w.inDoubt+inDoubt
			return nil
		},
	}
}

type unackedMessage struct {
	*storedMessage
	queue    *modelQueue
	consumer *consumer
}

type consumer struct {
	queue             *modelQueue
	prefetch, unacked int
}

type modelChannel struct {
	w                          *model
	local                      bool
	disconnected, openAtBroker bool
	transactional              bool
	consumers                  []*consumer
	unacked                    map[uint64]unackedMessage
	tag, seq                   uint64
	publishes                  []func() // uncommitted
	settlements                []func()
	confirms                   []client.Confirm
	unconfirmed                []*storedMessage // in RabbitMQ's queue, but not confirmed
}

// sendFrame applies the effect of a frame, subject to the fault of this step.
func (ch *modelChannel) sendFrame(effect func()) error {
	w := ch.w
	if ch.disconnected {
		return errDisconnected
	}
	if w.steps++; w.onStep != nil {
		w.onStep()
	}
	kind, injected := w.faults[w.steps]
	switch {
	case !injected:
		effect()
		return nil
	case kind == lostResponse:
		effect()
	case kind == lateFrame:
		w.linkNodeDead = true
		for _, other := range w.channels {
			if other.disconnected = true; !other.local && !other.openAtBroker && w.applyLateFrame == nil && len(other.consumers) > 0 {
				other.openAtBroker, w.applyLateFrame = true, func() {
					if other == ch {
						effect()
					}
					other.openAtBroker = false
					other.Disconnect()
				}
			}
		}
	case kind == ledgerRestart:
		ch.restartLedger(effect)
	case kind == crash:
		w.crash(ch, effect)
		return errDisconnected
	}
	ch.Disconnect()
	return errDisconnected
}

// restartLedger leaves the ledger with the persistent messages that it had before a frame.
func (ch *modelChannel) restartLedger(effect func()) {
	w, kept := ch.w, slices.Clone(ch.w.ledger.ready)
	for _, other := range w.channels {
		for _, h := range other.unacked {
			if h.queue == &w.ledger {
				kept = append(kept, h.storedMessage)
			}
		}
	}
	effect()
	for _, other := range w.channels {
		other.Disconnect()
	}
	slices.SortFunc(kept, func(a, b *storedMessage) int { return int(a.serial) - int(b.serial) })
	w.ledger.ready = slices.DeleteFunc(kept, func(m *storedMessage) bool {
		p, _ := format.Decode(m.content)
		return p.DeliveryMode == 1
	})
}

// crash restarts RabbitMQ, and keeps the most dangerous partial effects: half of a transaction's
// acknowledgements without its manifest, and receipts without their messages. It marks all messages as
// redelivered.
func (w *model) crash(current *modelChannel, effect func()) {
	if !current.local {
		current.publishes, current.settlements = nil, current.settlements[:len(current.settlements)/2]
	}
	effect()
	for _, ch := range w.channels {
		if !ch.local {
			w.rabbit.ready = slices.DeleteFunc(w.rabbit.ready, func(m *storedMessage) bool { return slices.Contains(ch.unconfirmed, m) })
			ch.Disconnect()
		}
	}
	current.Disconnect()
	for _, m := range w.rabbit.ready {
		m.redelivered = true
	}
	w.rabbitStartedAt = time.Now()
}

func (ch *modelChannel) queue(name string) *modelQueue {
	switch {
	case ch.local:
		return &ch.w.warren
	case name == ledgerName:
		return &ch.w.ledger
	}
	return &ch.w.rabbit
}

func (ch *modelChannel) Change(_ context.Context, op mq.Op) (reply mq.Reply, _ error) {
	err := ch.sendFrame(func() {
		declare, _ := op.(mq.QueueDeclare)
		q := ch.queue(declare.Name)
		reply.Messages = uint32(len(q.ready))
		for _, other := range ch.w.channels {
			if slices.ContainsFunc(other.consumers, func(c *consumer) bool { return c.queue == q }) {
				reply.Consumers++
			}
		}
	})
	return reply, err
}

func (ch *modelChannel) Consume(_ context.Context, _ string, spec mq.ConsumeSpec) error {
	return ch.sendFrame(func() {
		ch.consumers = append(ch.consumers, &consumer{queue: ch.queue(spec.Queue), prefetch: int(spec.Prefetch)})
	})
}

func (ch *modelChannel) Cancel(context.Context) error {
	return ch.sendFrame(func() { ch.consumers = ch.consumers[:len(ch.consumers)-1] })
}

func (ch *modelChannel) Ack(tag uint64, _ bool) {
	ch.settle(tag, func(h unackedMessage) { h.queue.unacked-- })
}

func (ch *modelChannel) Requeue(tag uint64, _ bool) {
	ch.settle(tag, func(h unackedMessage) { h.queue.requeue(h.storedMessage, false) })
}

func (ch *modelChannel) settle(tag uint64, do func(unackedMessage)) {
	_ = ch.sendFrame(func() {
		ch.atCommit(&ch.settlements, func() {
			h := ch.unacked[tag]
			delete(ch.unacked, tag)
			h.consumer.unacked-- // panics for an unknown tag
			do(h)
		})
	})
}

func (ch *modelChannel) atCommit(list *[]func(), effect func()) {
	if ch.transactional {
		*list = append(*list, effect)
	} else {
		effect()
	}
}

func (ch *modelChannel) SelectTx(context.Context) error {
	return ch.sendFrame(func() { ch.transactional = true })
}

func (ch *modelChannel) Commit(context.Context) error {
	return ch.sendFrame(func() {
		for _, effect := range slices.Concat(ch.publishes, ch.settlements) {
			effect()
		}
		ch.publishes, ch.settlements = nil, nil
	})
}

func (ch *modelChannel) Publish(_ context.Context, p client.Publishing) (uint64, error) {
	w := ch.w
	if w.alarm && !ch.local {
		panic("a publish during an alarm blocks the connection")
	}
	ch.seq++
	return ch.seq, ch.sendFrame(func() {
		ch.atCommit(&ch.publishes, func() {
			accepted := true
			switch {
			case ch.local:
				accepted = w.warren.dedupKeys[p.Key] || w.enqueue(&w.warren, p.Content)
				w.warren.dedupKeys[p.Key] = accepted
			case len(p.Content.Exchange()) > 0:
				if accepted = w.enqueue(&w.rabbit, p.Content); accepted {
					ch.unconfirmed = append(ch.unconfirmed, w.rabbit.ready[len(w.rabbit.ready)-1])
				}
				fallthrough
			default:
				w.enqueue(&w.ledger, p.Content)
			}
			ch.confirms = append(ch.confirms, client.Confirm{Seq: ch.seq, Outcome: map[bool]mq.Outcome{true: mq.Confirmed, false: mq.Rejected}[accepted]})
		})
	})
}

func (ch *modelChannel) Receive(ctx context.Context, wait time.Duration) (deliveries []client.Delivery, confirms []client.Confirm, _ error) {
	err := ch.sendFrame(func() {
		for _, c := range ch.consumers {
			for len(c.queue.ready) > 0 && !c.queue.ready[0].dueAt.After(time.Now()) && (c.prefetch == 0 || c.unacked < c.prefetch) {
				deliveries = append(deliveries, ch.deliver(c))
			}
		}
	})
	if err != nil {
		return nil, nil, err
	}
	confirms, ch.confirms, ch.unconfirmed = ch.confirms, nil, nil
	if len(deliveries)+len(confirms) == 0 && wait > 0 {
		err = sleep(ctx, wait)
	}
	return deliveries, confirms, err
}

func (ch *modelChannel) deliver(c *consumer) client.Delivery {
	m := c.queue.ready[0]
	c.queue.ready, c.queue.unacked, c.unacked, ch.tag = c.queue.ready[1:], c.queue.unacked+1, c.unacked+1, ch.tag+1
	ch.unacked[ch.tag] = unackedMessage{m, c.queue, c}
	ch.w.maxHeldBytes = max(ch.w.maxHeldBytes, c.unacked*len(m.content))
	d := client.Delivery{Tag: ch.tag, Redelivered: m.redelivered || m.failures > 0, Content: m.content}
	if ch.local {
		binary.BigEndian.PutUint64(d.Identity[:], m.serial)
	} else if m.failures > 0 {
		d.Content = format.WithCounts(m.content, uint32(m.failures), uint32(m.failures+m.requeues))
	} else if m.requeues > 0 { // RabbitMQ 4.3 keeps the publisher's delivery count
		d.Content = format.WithHeader(m.content, acquiredCount, m.requeues)
	}
	return d
}

func (*modelChannel) Share() int { return math.MaxInt }

func (ch *modelChannel) Disconnect() {
	if ch.disconnected = true; ch.openAtBroker {
		return
	}
	for _, tag := range slices.Sorted(maps.Keys(ch.unacked)) {
		ch.unacked[tag].queue.requeue(ch.unacked[tag].storedMessage, true)
	}
	ch.unacked, ch.consumers, ch.unconfirmed = nil, nil, nil
}

func (ch *modelChannel) Extended() bool                          { return ch.local }
func (ch *modelChannel) SelectConfirms(context.Context) error    { return ch.sendFrame(func() {}) }
func (ch *modelChannel) RequestIdentities(context.Context) error { return ch.sendFrame(func() {}) }
func (ch *modelChannel) Deduplicate(context.Context, uint64, uint64, uint32) error {
	return ch.sendFrame(func() {})
}
