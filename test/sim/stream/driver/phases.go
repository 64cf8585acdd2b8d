package driver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"warren/amqp/wire"
	"warren/test/sim/remote"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

const (
	pollInterval = 250 * time.Millisecond
	// awaitTimeout is how long a healthy cluster may take to reach an expected state. It is longer than the
	// interval of the nodes' periodic cleanup, which completes an interrupted deletion.
	awaitTimeout = 75 * time.Second
)

// errMessagesMissing is returned by readAll if the model still reports lost messages.
var errMessagesMissing = errors.New("messages are missing")

// pollUntilSuccess calls try until it returns nil. After awaitTimeout, it returns the last error.
func pollUntilSuccess(try func() error) error {
	for start := time.Now(); ; time.Sleep(max(pollInterval, time.Since(start)/5)) {
		if err := try(); err == nil || time.Since(start) > awaitTimeout {
			return err
		}
	}
}

func (p *program) setUp() error {
	err := errors.Join(
		remote.Request(p.cluster, 0, http.MethodPut, "/api/vhosts/"+p.vhost, object{}, nil),
		remote.Request(p.cluster, 0, http.MethodPut, "/api/permissions/"+p.vhost+"/guest", object{"configure": ".*", "write": ".*", "read": ".*"}, nil),
	)
	if p.Partition > 0 {
		err = errors.Join(err, p.createSuperStream())
	} else {
		err = errors.Join(err, p.declare(0, ops.Direct))
	}
	if err == nil && p.Witness {
		p.followStream([]ops.Route{ops.Native, ops.Direct}[len(p.programs)%2], 1)
	}
	return err
}

// verify checks that the healed cluster serves the whole stream, and that new messages reach every reader.
func (p *program) verify() error {
	if err := errors.Join(pollUntilSuccess(p.redeclareIfMissing), pollUntilSuccess(p.drainQueue)); err != nil {
		return err
	}
	for _, name := range []string{"offset-a", "offset-b"} {
		s := ops.Step{Op: ops.QueryOffset, Name: name}
		_ = p.runRecordingFailure(s, func() error { return p.perform(s) }) // the history records the error
	}
	return p.readAll()
}

// redeclareIfMissing declares the stream again if a recovery or a delayed deletion may have removed it.
func (p *program) redeclareIfMissing() error {
	if p.mayBeMissingSince == model.Never {
		return nil
	}
	err := remote.CallOnce(p.cluster, 0, p.vhost, wire.QueueDeclare{Queue: streamName, Passive: true})
	if err != nil && !strings.Contains(err.Error(), "NOT_FOUND") {
		return err
	}
	if err != nil {
		b := &model.Break{Span: model.Span{From: p.mayBeMissingSince, To: model.Never}}
		p.withHistory(func(h *model.History) { h.Breaks = append(h.Breaks, b) })
		defer p.withHistory(func(*model.History) { b.To = p.Now() })
	}
	return p.declare(0, ops.Native)
}

// readAll starts a stream protocol reader, an AMQP reader and a single active consumer. It then publishes
// until every reader has reached the end of the stream and no dead letter is missing.
func (p *program) readAll() error {
	defer p.stopReaders()
	time.Sleep(time.Microsecond)
	start, firstNewID := p.Now(), 0
	p.withHistory(func(h *model.History) { firstNewID, h.Complete = len(h.Messages), true })
	p.followStream(ops.Native, 0)
	p.followStream(ops.Direct, 2)
	singleActive := ops.Step{Op: ops.Read, Route: ops.Native, Node: 1, Start: ops.Active, Name: "active", Credit: 10}
	p.readers.Go(func() { _ = p.runRecordingFailure(singleActive, func() error { return p.perform(singleActive) }) })
	routes, tries := []ops.Route{ops.Native, ops.Direct}, 0
	return pollUntilSuccess(func() error {
		tries++
		err := p.perform(ops.Step{Op: ops.Publish, Route: routes[tries%2], Node: tries, Count: 1, Batch: 1})
		time.Sleep(pollInterval)
		p.withHistory(func(h *model.History) {
			if err == nil {
				err = checkReadersCaughtUp(h, start, firstNewID)
			}
			if err == nil && slices.ContainsFunc(model.Check(h), func(v model.Violation) bool { return v.Property == model.Conservation }) {
				err = errMessagesMissing
			}
		})
		return err
	})
}

// checkReadersCaughtUp requires that each reader without a filter has received a message with an ID of at least
// firstNewID, and that three readers have started since the given time.
func checkReadersCaughtUp(h *model.History, since time.Duration, firstNewID int) error {
	newReaders := 0
	for i, r := range h.Readings {
		if r.EndedAt != model.Never || r.Step.Filter != "" {
			continue
		}
		if !slices.ContainsFunc(r.Deliveries, func(d model.Delivery) bool { return d.ID >= firstNewID }) {
			return fmt.Errorf("reader %d gets no new message", i)
		}
		if r.From >= since {
			newReaders++
		}
	}
	if newReaders < 3 {
		return fmt.Errorf("only %d of 3 new readers have begun", newReaders)
	}
	return nil
}

// checkRetention checks that a retention policy removes the old segments.
func (p *program) checkRetention() error {
	const messageBytes = 5000
	if !p.Trimmed || p.SegmentBytes == 0 || p.SegmentBytes > messageBytes {
		return nil
	}
	firstNewID := 0
	p.withHistory(func(h *model.History) { firstNewID = len(h.Messages) })
	if err := p.setPolicy(0, ops.Retention{Bytes: 1}); err != nil {
		return err
	}
	return pollUntilSuccess(func() error {
		err := p.perform(ops.Step{Op: ops.Publish, Route: ops.Direct, Count: 2, Batch: 1, GapMs: 1, Bytes: messageBytes})
		ctx, cancel := context.WithTimeout(p.readCtx, time.Second)
		defer cancel()
		r := new(model.Reading)
		err = errors.Join(err, p.read(ctx, ops.Step{Route: ops.Native, Start: ops.First, Credit: 100}, r))
		if len(r.Deliveries) == 0 || r.Deliveries[0].ID < firstNewID {
			return errors.Join(err, errors.New("the policy does not remove the old segments"))
		}
		return err
	})
}

// deleteVHost also erases what the trash has of the vhost, so that no file of a stream remains.
func (p *program) deleteVHost() error {
	return pollUntilSuccess(func() error { return remote.Remove(p.cluster, 0, "/api/vhosts/"+p.vhost+"?permanent=true") })
}
