package streamrun

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"warren/test/sim/search"
	"warren/test/sim/streammodel"
	"warren/test/sim/streamschedule"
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
	*world
	streamschedule.Program
	vhost   string
	failure error // of the set-up or the end, when no fault lasts
	// latest has the end of the latest step of each lane.
	latest map[string]<-chan struct{}
	backup *savedBackup
	// visitors are the steps that run during the restore.
	visitors []streamschedule.Step
	// readers have no end of their own. They read until reading ends.
	readers sync.WaitGroup
	reading context.Context
	cancel  context.CancelFunc

	mu      sync.Mutex // guards the rest
	history streammodel.History
	// doubted is the time from which the stream may vanish, after a deletion with an unknown outcome or a recovery.
	doubted time.Duration
}

func newProgram(w *world, spec streamschedule.Program, vhost string) *program {
	p := &program{
		world: w, Program: spec, vhost: vhost, latest: map[string]<-chan struct{}{},
		history: streammodel.History{Program: spec}, doubted: streammodel.Never,
	}
	p.reading, p.cancel = context.WithCancel(context.Background())
	return p
}

// record gives access to the history.
func (p *program) record(use func(*streammodel.History)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	use(&p.history)
}

// attempt runs an operation, and records its failure.
func (p *program) attempt(s streamschedule.Step, do func() error) error {
	began := p.now()
	err := do()
	if err != nil {
		text := fmt.Sprintf("%s %s %s on member %d: %v", s.Op, s.Route, s.Name, s.Node, err)
		p.record(func(h *streammodel.History) {
			h.Failures = append(h.Failures, streammodel.Failure{Span: streammodel.Span{From: began, To: p.now()}, Text: text})
		})
	}
	return err
}

// enqueue returns the work of a step, after which the caller closes done. The steps of one lane follow
// each other: the operator's requests, a named publisher's messages and the tracked readers.
func (p *program) enqueue(s streamschedule.Step, done <-chan struct{}) (work func()) {
	lane := "operator"
	switch {
	case s.Op == streamschedule.Publish, s.Start == streamschedule.Tracked:
		lane = s.Name
	case s.Op == streamschedule.Read, s.Op == streamschedule.StoreOffset, s.Op == streamschedule.QueryOffset, s.Op == streamschedule.ResetOffset:
		lane = ""
	}
	previous := p.latest[lane]
	p.latest[lane] = done
	return func() {
		if lane != "" && previous != nil {
			<-previous
		}
		_ = p.attempt(s, func() error { return p.perform(s) }) // the history has the error
	}
}

func (p *program) perform(s streamschedule.Step) error {
	switch s.Op {
	case streamschedule.Publish:
		if s.Route == streamschedule.Native {
			return p.publishNative(s)
		}
		return p.publishAMQP(s)
	case streamschedule.Read:
		ctx := p.reading
		if s.LastsMs > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, milliseconds(s.LastsMs))
			defer cancel()
		}
		return p.read(ctx, s, new(streammodel.Reading))
	case streamschedule.StoreOffset, streamschedule.QueryOffset:
		return p.useOffset(s)
	case streamschedule.ResetOffset:
		return p.resetOffset(s)
	case streamschedule.SetPolicy, streamschedule.ClearPolicy:
		return p.setPolicy(s.Node, s.Retention)
	case streamschedule.Redeclare:
		return p.redeclare(s)
	case streamschedule.Backup:
		return p.takeBackup(s.Node)
	}
	return fmt.Errorf("there is no step %q", s.Op)
}

// newMessage records a message that is about to be sent. first is the first message of the step, or nil.
func (p *program) newMessage(s streamschedule.Step, first *streammodel.Message) *streammodel.Message {
	m := &streammodel.Message{Span: p.begin(), Route: s.Route, Filter: s.Filter, Reference: s.Name}
	p.record(func(h *streammodel.History) {
		m.ID, m.Publisher, h.Messages = len(h.Messages), len(h.Messages), append(h.Messages, m)
		if m.Bytes = max(s.Bytes, len(strconv.Itoa(m.ID))+1); first != nil {
			m.Publisher = first.ID
		}
	})
	return m
}

func (p *program) confirm(all ...*streammodel.Message) {
	p.record(func(*streammodel.History) {
		for _, m := range all {
			m.To = min(m.To, p.now())
		}
	})
}

// body repeats the ID of a message.
func body(m *streammodel.Message) []byte {
	unit := fmt.Appendf(nil, "%d;", m.ID)
	return bytes.Repeat(unit, m.Bytes/len(unit)+1)[:m.Bytes]
}

// identify returns the ID of the message with a body, or -1.
func identify(h *streammodel.History, received []byte) int {
	number, _, _ := bytes.Cut(received, []byte(";"))
	id, err := strconv.Atoi(string(number))
	if err != nil || id < 0 || id >= len(h.Messages) || !bytes.Equal(received, body(h.Messages[id])) {
		return -1
	}
	return id
}

// read records one subscription in r, until ctx or the subscription ends.
func (p *program) read(ctx context.Context, s streamschedule.Step, r *streammodel.Reading) error {
	*r = streammodel.Reading{Span: p.begin(), Step: s, Ended: streammodel.Never}
	since := time.Now().Add(-milliseconds(s.AgoMs))
	subscribe := p.readNative
	switch s.Route {
	case streamschedule.Direct:
		subscribe, since = p.readAMQP, since.Truncate(time.Second)
	case streamschedule.STOMP:
		subscribe, since = p.readSTOMP, since.Truncate(time.Second)
	}
	r.Since = since.Sub(p.start)
	err := subscribe(ctx, r)
	if p.end(r); ctx.Err() != nil {
		return nil
	}
	return err
}

// accept records that a subscription has begun.
func (p *program) accept(r *streammodel.Reading) {
	p.record(func(h *streammodel.History) { r.To, h.Readings = p.now(), append(h.Readings, r) })
}

func (p *program) end(r *streammodel.Reading) {
	p.record(func(*streammodel.History) { r.Ended = min(r.Ended, p.now()) })
}

func (p *program) deliver(r *streammodel.Reading, offset int, body []byte) {
	p.record(func(h *streammodel.History) {
		if len(r.Deliveries) == 0 && r.Step.Start == streamschedule.Active {
			r.To = p.now()
		}
		r.Deliveries = append(r.Deliveries, streammodel.Delivery{At: p.now(), Offset: offset, ID: identify(h, body)})
	})
}

// acknowledge calls send for the latest delivery, unless the reader has ended or withholds that one.
func (p *program) acknowledge(ctx context.Context, r *streammodel.Reading, send func()) {
	p.record(func(*streammodel.History) { // the lock keeps the acknowledgement before the close
		count := len(r.Deliveries)
		if ctx.Err() != nil || count == r.Step.Count {
			return
		}
		if send(); r.Step.Count == 0 || count < r.Step.Count {
			r.Acked = r.Deliveries[count-1].Offset + 1
		}
	})
}

// follow reads the stream from its start until stopReaders. After a failure it resumes on the next member.
func (p *program) follow(route streamschedule.Route, node int) {
	ctx, s := p.reading, streamschedule.Step{Op: streamschedule.Read, Route: route, Node: node, Start: streamschedule.First, Credit: 50}
	p.readers.Go(func() {
		for breaks := 0; ctx.Err() == nil; s.Node++ {
			r := new(streammodel.Reading)
			_ = p.attempt(s, func() error { return p.read(ctx, s, r) })
			p.record(func(h *streammodel.History) {
				if n := len(r.Deliveries); len(h.Breaks) != breaks {
					s.Start, s.Offset, breaks = streamschedule.First, 0, len(h.Breaks)
				} else if n > 0 {
					s.Start, s.Offset = streamschedule.Offset, r.Deliveries[n-1].Offset+1
				}
			})
			time.Sleep(pollEvery)
		}
	})
}

// stopReaders ends the readers that have no end of their own.
func (p *program) stopReaders() {
	p.cancel()
	p.readers.Wait()
	p.reading, p.cancel = context.WithCancel(context.Background())
}

// report adds the messages and the violations of the program to a result, and its history if it has any.
func (p *program) report(result *search.Result) {
	p.record(func(h *streammodel.History) {
		found := streammodel.Check(h)
		if p.failure != nil && (p.failure != errMissing || len(found) == 0) {
			found = slices.Insert(found, 0, streammodel.Violation{Property: streammodel.Progress, Text: p.failure.Error()})
		}
		for _, v := range found {
			result.Violations = append(result.Violations, search.Violation{Property: v.Property, Text: p.vhost + ": " + v.Text})
		}
		if result.Messages += len(h.Messages); len(found) > 0 {
			result.Log += fmt.Sprintf("history of %s, %+v:\n%s\n", p.vhost, p.Program, h.Timeline())
		}
	})
}
