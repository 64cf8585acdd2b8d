package driver

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/job/model"
	"warren/test/sim/job/ops"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/timeline"
)

const (
	classBasic = 60
	keyHeader  = "key"

	// A worker leaves when it has been idle for so long. The last one outwaits each delay, and a node that is cut off.
	workerPatience, finalPatience = 3 * time.Second, 25 * time.Second
	jobsMax                       = 2000
	reportInterval                = ops.TimeoutMs * time.Millisecond / 4
)

// publish executes a step that publishes, and awaits each confirm.
func (p *program) publish(step ops.Step) error {
	s, err := remote.Connect(p.Clusters[0], step.Node, p.vhost, wire.ConfirmSelect{})
	if err != nil {
		return err
	}
	defer s.Close()

	for range max(1, step.Count) {
		m := p.newMessage(step)
		exchange := ""
		if m.ID != "" && p.history.HasExchange {
			exchange = delayedExchange
		}
		send(s, exchange, jobQueue, p.propertiesOf(m))

		s.SetTimeout(remote.ResponseWait)
		method, err := s.Next()
		if _, isConfirmed := method.(*wire.BasicAck); !isConfirmed {
			return fmt.Errorf("m%d got %T, %v", m.Number, method, err)
		}
		p.record(func(*model.History) { m.To = p.Now() })
	}
	return nil
}

func (p *program) newMessage(step ops.Step) *model.Message {
	m := &model.Message{Span: timeline.Span{From: p.Now(), To: model.Never}, Op: step.Op, ID: step.ID, Key: step.Key, TTL: runner.Milliseconds(step.TTLMs)}
	if step.DelayMs > 0 {
		m.Due = p.sinceEpoch(time.Now().UnixMilli() + int64(step.DelayMs))
	}

	p.record(func(h *model.History) {
		m.Number, h.Messages = len(h.Messages), append(h.Messages, m)
		if m.Key == ops.Guest {
			m.Key = model.GuestKey(m.Number)
		}
	})
	return m
}

func (p *program) sinceEpoch(ms int64) time.Duration { return time.UnixMilli(ms).Sub(p.Epoch) }

func (p *program) propertiesOf(m *model.Message) basic.Properties {
	properties := basic.Properties{Present: basic.HasMessageID | basic.HasHeaders, MessageID: strconv.Itoa(m.Number)}
	addIf := func(isPresent bool, key string, value any) {
		if isPresent {
			properties.Headers = append(properties.Headers, mq.Field{Key: key, Value: value})
		}
	}

	addIf(m.Key != "", keyHeader, m.Key)
	addIf(m.Due != 0, "x-opt-delivery-time", p.Epoch.Add(m.Due).UnixMilli())
	addIf(m.ID != "", "x-schedule-id", m.ID)
	addIf(m.Op == ops.Cancel, "x-schedule-cancel", true)
	addIf(m.Op == ops.Recur && !p.history.HasCron, "x-schedule", fmt.Sprintf("@every %dms", ops.IntervalMs))
	addIf(m.Op == ops.Recur && p.history.HasCron, "x-schedule", fmt.Sprintf("*/%d * * * * *", ops.IntervalMs/1000))
	addIf(m.Op == ops.Recur && p.history.HasCron, "x-schedule-zone", "Asia/Kathmandu")
	if m.TTL > 0 {
		properties.Present |= basic.HasExpiration
		properties.Expiration = strconv.FormatInt(m.TTL.Milliseconds(), 10)
	}
	return properties
}

// send publishes a message without a body.
func send(s *remote.Session, exchange, key string, properties basic.Properties) {
	frames := wire.AppendMethod(nil, 1, wire.BasicPublish{Exchange: []byte(exchange), RoutingKey: []byte(key)})
	s.WriteFrames(wire.AppendHeader(frames, 1, classBasic, 0, basic.Append(nil, properties)))
}

// work executes a Work step, and reports whether it has ended because no job came. It settles in transactions, so that the
// model knows which settlements took effect.
func (p *program) work(step ops.Step, patience time.Duration) (isIdle bool) {
	s, err := remote.Connect(p.Clusters[0], step.Node, p.vhost, wire.TxSelect{}, wire.BasicQos{PrefetchCount: 1}, wire.BasicConsume{Queue: jobQueue})
	if err != nil {
		return false
	}
	defer s.Close()

	w := &worker{program: p, step: step, session: s}
	p.record(func(*model.History) { p.workers, w.number = p.workers+1, p.workers })

	for tag := 1; tag <= step.Count; tag++ {
		if len(w.received) < tag {
			if err := w.awaitJob(patience); err != nil {
				return errors.Is(err, os.ErrDeadlineExceeded)
			}
		}
		if w.run(tag) != nil {
			return false
		}
	}
	return false
}

type worker struct {
	*program
	step     ops.Step
	session  *remote.Session
	number   int
	received []*model.Delivery // the index is one less than the delivery tag
}

func (w *worker) awaitJob(patience time.Duration) error {
	from := w.Now()
	w.session.SetTimeout(patience)
	_, err := w.next()
	w.record(func(h *model.History) { h.Idle = append(h.Idle, timeline.Span{From: from, To: w.Now()}) })
	return err
}

// next reads a delivery, or the response to a commit.
func (w *worker) next() (isCommitted bool, _ error) {
	switch method, err := w.session.Next(); method := method.(type) {
	case *wire.TxCommitOk:
		return true, nil
	case *wire.BasicDeliver:
		w.session.SetTimeout(remote.ResponseWait)
		return false, w.receive(method.Redelivered)
	default:
		return false, cmp.Or(err, fmt.Errorf("a worker got %T", method))
	}
}

func (w *worker) receive(redelivered bool) error {
	m, headers, err := w.readMessage(w.session)
	if err != nil {
		return err
	}

	failures, _ := headers.Int("x-delivery-count")
	d := &model.Delivery{
		Job:         model.Job{Message: m},
		Key:         m.Key,
		Worker:      w.number,
		At:          w.Now(),
		Redelivered: redelivered,
		Failures:    int(failures),
		Settled:     timeline.Span{From: model.Never, To: model.Never},
		Fails:       w.step.Fails,
		Reports:     w.step.Reports,
	}
	if dueMs, _ := headers.Int("x-schedule-due"); m.Op == ops.Recur {
		d.Job = model.Job{Due: w.sinceEpoch(dueMs)}
	}

	w.received = append(w.received, d)
	w.record(func(h *model.History) { h.Deliveries = append(h.Deliveries, d) })
	return nil
}

func (p *program) readMessage(s *remote.Session) (m *model.Message, headers mq.Table, _ error) {
	properties, _, err := s.ReadContent()
	if err != nil {
		return nil, nil, err
	}

	number, err := strconv.Atoi(properties.MessageID)
	p.record(func(h *model.History) { m = h.Messages[number] })
	return m, properties.Headers, err
}

// run holds a job, and then settles it. It reads meanwhile, so that each delivery is recorded when it arrives.
func (w *worker) run(tag int) error {
	d := w.received[tag-1]
	for end := time.Now().Add(runner.Milliseconds(w.step.HoldMs)); time.Now().Before(end); {
		w.session.SetTimeout(min(time.Until(end), reportInterval))
		if _, err := w.next(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		if w.session.SetTimeout(remote.ResponseWait); w.step.Reports {
			send(w.session, "", "amq.warren.progress", basic.Properties{})
		}
	}

	var settlement wire.Method = wire.BasicAck{DeliveryTag: uint64(tag)}
	if d.Fails {
		settlement = wire.BasicReject{DeliveryTag: uint64(tag), Requeue: true}
	}
	w.record(func(*model.History) { d.Settled.From = w.Now() })
	w.session.SetTimeout(remote.ResponseWait)
	w.session.WriteFrames(wire.AppendMethod(wire.AppendMethod(nil, 1, settlement), 1, wire.TxCommit{}))

	for {
		isCommitted, err := w.next()
		if isCommitted {
			w.record(func(*model.History) { d.Settled.To = w.Now() })
		}
		if isCommitted || err != nil {
			return err
		}
	}
}

// readAll reads the messages of a queue, and leaves them there.
func (p *program) readAll(node int, queue string, record func(*model.History, *model.Message, mq.Table)) error {
	s, err := remote.Connect(p.Clusters[0], node, p.vhost, wire.BasicConsume{Queue: queue})
	if err != nil {
		return err
	}
	defer s.Close()

	for {
		s.SetTimeout(workerPatience)
		if _, err := s.Next(); errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}

		m, headers, err := p.readMessage(s)
		if err != nil {
			return err
		}
		p.record(func(h *model.History) { record(h, m, headers) })
	}
}

func (p *program) recordDeath(h *model.History, m *model.Message, headers mq.Table) {
	deaths, _ := headers.Get("x-death")
	at, _ := deaths.([]any)[0].(mq.Table).Get("time")
	h.Deaths = append(h.Deaths, model.Death{Message: m, At: at.(time.Time).Sub(p.Epoch)})
}
