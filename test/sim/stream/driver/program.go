package driver

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"warren/test/sim/runner"
	"warren/test/sim/search"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

// The objects in a program's vhost.
const (
	streamName   = "stream"
	superName    = "super" // has the stream as its last partition
	exchangeName = "fanout"
	queueName    = "queue"    // bound to the exchange, as the stream is
	expiringName = "expiring" // dead-letters into the stream
)

// program runs the clients and the operator of one stream.
type program struct {
	*workload
	ops.Program
	vhost       string
	phaseErr    error // error of a set-up or verification phase
	sequencer   runner.Sequencer
	backup      *savedBackup
	sideStreams int // how many Rejoin steps have begun
	// restoreSteps are the steps that run during the restore.
	restoreSteps []ops.Step
	// readers tracks the readers without a time limit. They run until readCtx ends.
	readers     sync.WaitGroup
	readCtx     context.Context
	cancelReads context.CancelFunc

	mu      sync.Mutex // guards the remaining fields
	history model.History
	// mayBeMissingSince is the time from which the stream may not exist, because of a recovery or a deletion
	// with an unknown outcome.
	mayBeMissingSince time.Duration
}

func newProgram(w *workload, spec ops.Program, vhost string) *program {
	p := &program{
		workload: w, Program: spec, vhost: vhost, sequencer: runner.Sequencer{},
		history: model.History{Program: spec}, mayBeMissingSince: model.Never,
	}
	p.readCtx, p.cancelReads = context.WithCancel(context.Background())
	return p
}

// withHistory calls f with the history locked.
func (p *program) withHistory(f func(*model.History)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.history)
}

func (p *program) runRecordingFailure(s ops.Step, do func() error) error {
	start := p.Now()
	err := do()
	if err != nil {
		text := fmt.Sprintf("%s %s %s on member %d: %v", s.Op, s.Route, s.Name, s.Node, err)
		p.withHistory(func(h *model.History) {
			h.Failures = append(h.Failures, model.Failure{Span: model.Span{From: start, To: p.Now()}, Text: text})
		})
	}
	return err
}

// startStep starts a step. The operator's requests run in order, as do the steps of one named publisher or
// tracked reader.
func (p *program) startStep(s ops.Step) (wait func()) {
	if s.RestoredPercent > 0 {
		p.restoreSteps = append(p.restoreSteps, s)
		return func() {}
	}
	key, group := "operator", &p.steps
	switch {
	case s.Op == ops.Publish, s.Start == ops.Tracked:
		key = s.Name
	case s.Op == ops.Read, s.Op == ops.StoreOffset, s.Op == ops.QueryOffset, s.Op == ops.ResetOffset:
		key = ""
	}
	if s.Op == ops.Read && s.LastsMs == 0 {
		group = &p.readers
	}
	return p.sequencer.Start(group, key, p.Using(&s, p.vhost, streamName, func() {
		_ = p.runRecordingFailure(s, func() error { return p.perform(s) }) // the history records the error
	}))
}

func (p *program) perform(s ops.Step) error {
	switch s.Op {
	case ops.Publish:
		if s.Route == ops.Native {
			return p.publishNative(s)
		}
		return p.publishAMQP(s)
	case ops.Read:
		ctx := p.readCtx
		if s.LastsMs > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, runner.Milliseconds(s.LastsMs))
			defer cancel()
		}
		return p.read(ctx, s, new(model.Reading))
	case ops.StoreOffset, ops.QueryOffset:
		return p.storeAndQueryOffset(s)
	case ops.ResetOffset:
		return p.resetOffset(s)
	case ops.SetPolicy, ops.ClearPolicy:
		return p.setPolicy(s.Node, s.Retention)
	case ops.Redeclare:
		return p.redeclare(s)
	case ops.Undelete:
		return p.undelete(s)
	case ops.Rejoin:
		return p.rejoin(s)
	case ops.StoreMany:
		return p.storeMany(s)
	case ops.Backup:
		return p.takeBackup(s.Node)
	}
	return fmt.Errorf("there is no step %q", s.Op)
}

// newMessage records a message that is about to be sent. first is the first message of the step, or nil.
func (p *program) newMessage(s ops.Step, first *model.Message) *model.Message {
	m := &model.Message{Span: p.beginSpan(), Route: s.Route, Filter: s.Filter, Reference: s.Name}
	p.withHistory(func(h *model.History) {
		m.ID, m.Publisher, h.Messages = len(h.Messages), len(h.Messages), append(h.Messages, m)
		m.Bytes = max(s.Bytes, len(strconv.Itoa(m.ID))+1)
		if first != nil {
			m.Publisher = first.ID
		}
	})
	return m
}

func (p *program) recordConfirms(messages ...*model.Message) {
	p.withHistory(func(*model.History) {
		for _, m := range messages {
			m.To = min(m.To, p.Now())
		}
	})
}

// messageBody returns the message's ID, repeated to fill its size.
func messageBody(m *model.Message) []byte {
	unit := fmt.Appendf(nil, "%d;", m.ID)
	return bytes.Repeat(unit, m.Bytes/len(unit)+1)[:m.Bytes]
}

// identifyMessage returns the ID of the published message that has the received body, or -1.
func identifyMessage(h *model.History, received []byte) int {
	number, _, _ := bytes.Cut(received, []byte(";"))
	id, err := strconv.Atoi(string(number))
	if err != nil || id < 0 || id >= len(h.Messages) || !bytes.Equal(received, messageBody(h.Messages[id])) {
		return -1
	}
	return id
}

// read subscribes to the stream and records the deliveries in r, until ctx is done or the subscription ends.
func (p *program) read(ctx context.Context, s ops.Step, r *model.Reading) error {
	*r = model.Reading{Span: p.beginSpan(), Step: s, EndedAt: model.Never}
	since := time.Now().Add(-runner.Milliseconds(s.AgoMs))
	subscribe := p.readNative
	switch s.Route {
	case ops.Direct:
		subscribe, since = p.readAMQP, since.Truncate(time.Second)
	case ops.STOMP:
		subscribe, since = p.readSTOMP, since.Truncate(time.Second)
	}
	r.StartTimestamp = since.Sub(p.Epoch)
	err := subscribe(ctx, r)
	p.recordEnded(r)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (p *program) recordSubscribed(r *model.Reading) {
	p.withHistory(func(h *model.History) { r.To, h.Readings = p.Now(), append(h.Readings, r) })
}

func (p *program) recordEnded(r *model.Reading) {
	p.withHistory(func(*model.History) { r.EndedAt = min(r.EndedAt, p.Now()) })
}

func (p *program) recordDelivery(r *model.Reading, offset int, body []byte) {
	p.withHistory(func(h *model.History) {
		if len(r.Deliveries) == 0 && r.Step.Start == ops.Active {
			r.To = p.Now()
		}
		r.Deliveries = append(r.Deliveries, model.Delivery{At: p.Now(), Offset: offset, ID: identifyMessage(h, body)})
	})
}

// acknowledge calls send to settle the latest delivery, unless the reader has ended or deliberately
// leaves that delivery unacknowledged.
func (p *program) acknowledge(ctx context.Context, r *model.Reading, send func()) {
	p.withHistory(func(*model.History) { // the lock orders the acknowledgement before the close
		count := len(r.Deliveries)
		if ctx.Err() != nil || count == r.Step.Count {
			return
		}
		send()
		d := &r.Deliveries[count-1]
		d.Requeued = r.Step.ResponseTo(count - 1).Requeues()
		d.Finished = !d.Requeued
	})
}

// followStream reads the stream from its start until stopReaders. After a failure it resumes on the next member.
func (p *program) followStream(route ops.Route, node int) {
	ctx, s := p.readCtx, ops.Step{Op: ops.Read, Route: route, Node: node, Start: ops.First, Credit: 50}
	p.readers.Go(func() {
		for breaks := 0; ctx.Err() == nil; s.Node++ {
			r := new(model.Reading)
			_ = p.runRecordingFailure(s, func() error { return p.read(ctx, s, r) })
			p.withHistory(func(h *model.History) {
				if n := len(r.Deliveries); len(h.Breaks) != breaks {
					s.Start, s.Offset, breaks = ops.First, 0, len(h.Breaks)
				} else if n > 0 {
					s.Start, s.Offset = ops.Offset, r.Deliveries[n-1].Offset+1
				}
			})
			time.Sleep(pollInterval)
		}
	})
}

// stopReaders ends the readers without a time limit.
func (p *program) stopReaders() {
	p.cancelReads()
	p.readers.Wait()
	p.readCtx, p.cancelReads = context.WithCancel(context.Background())
}

// report adds the program's message count and violations to a result. If there are violations, it also adds
// the history.
func (p *program) report(result *search.Result) {
	p.withHistory(func(h *model.History) {
		violations := model.Check(h)
		if p.phaseErr != nil && (p.phaseErr != errMessagesMissing || len(violations) == 0) {
			violations = slices.Insert(violations, 0, model.Violation{Property: model.Progress, Text: p.phaseErr.Error()})
		}
		for _, v := range violations {
			result.Add(v.Property, p.vhost+": "+v.Text)
		}
		result.Messages += len(h.Messages)
		if len(violations) > 0 {
			result.Log += fmt.Sprintf("history of %s, %+v:\n%s\n", p.vhost, p.Program, h.Timeline())
		}
	})
}
