package shovel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/mq"
)

// shovel is a valid definition with its name.
type shovel struct {
	id   bridge.ID
	user string
	*definition
}

// run implements bridge.Link.Run.
func (s *shovel) run(ctx context.Context, h bridge.Host) error {
	st, err := s.loadState(ctx, h)
	if err != nil {
		return err
	}
	if !st.Deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, st.Deadline.Sub(time.UnixMilli(h.Clock().EarliestMs())), bridge.ErrFinished)
		defer cancel()
	}
	if st.Remaining == 0 {
		return bridge.ErrFinished
	}
	err = s.forward(ctx, h, st)
	if errors.Is(context.Cause(ctx), bridge.ErrFinished) {
		return bridge.ErrFinished
	}
	return err
}

// forward binds the buffer, retires former buffers, and then forwards the messages of the source.
func (s *shovel) forward(ctx context.Context, h bridge.Host, st *state) error {
	if err := s.bindBuffer(ctx, h, st); err != nil {
		return err
	}
	if err := s.storeStartOffsetEarly(ctx, h, st); err != nil {
		return err
	}
	var helpers sync.WaitGroup
	defer helpers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if b := st.Buffer; b != nil {
		helpers.Go(func() { s.rebindPeriodically(ctx, h, b) })
	}
	for retryFailed := false; ; retryFailed = true {
		if err := s.retireFormerBuffers(ctx, h, st, retryFailed); err != nil {
			return err
		}
		readCtx, interrupt := context.WithCancelCause(ctx)
		if former := slices.Clone(st.FormerBuffers); len(former) > 0 {
			helpers.Go(func() {
				if s.awaitFormerBroker(readCtx, h, former) {
					interrupt(errRetire)
				}
			})
		}
		err := s.pumpSource(readCtx, h, st, len(st.FormerBuffers) > 0)
		if err == errUnkeyedForwarded || err == errSourceIsStream {
			err = s.pumpSource(readCtx, h, st, false)
		}
		interrupt(nil)
		if context.Cause(readCtx) != errRetire || !errors.Is(err, context.Canceled) {
			return err
		}
		if st.Remaining == 0 {
			return bridge.ErrFinished
		}
	}
}

// pumpSource forwards the current source's messages. mayPoll allows basic.get for an auto-delete src-queue.
func (s *shovel) pumpSource(ctx context.Context, h bridge.Host, st *state, mayPoll bool) error {
	ends, err := s.connect(ctx, h, s.endpoint(h, &s.source))
	if err != nil {
		return err
	}
	defer ends.Close()
	if err := s.source.ensureQueue(ctx, ends.Source); err != nil {
		return err
	}
	if err := s.storeStartOffset(ctx, h, st, ends.Source); err != nil {
		return err
	}
	cfg := s.pumpConfig(h, ends)
	if cfg.Check, err = s.loopCheck(ctx, h, ends); err != nil {
		return err
	}
	cfg.Checkpoint = func(ctx context.Context, remaining int64) error {
		st.Remaining = remaining
		return st.save(ctx, h)
	}
	if st.Buffer == nil {
		// Messages may expire or go to other consumers, so the count alone might never be reached.
		cfg.Queue, cfg.UntilEmpty = s.source.queue, s.deleteAfter == deleteAfterQueueLength
		cfg.Resumed = st.StartedSourceHash == s.sourceHash()
	} else {
		// Leave UntilEmpty unset: a buffer has no other consumers, and looks empty while messages await a
		// retry.
		cfg.Queue, cfg.Buffer = st.Buffer.Queue, true
	}
	if cfg.Buffer && s.deleteAfter != deleteNever {
		if _, err := countIfUnused(ctx, ends.Source, cfg.PassiveDeclare(h, ends.Source)); err != nil {
			return err
		}
	}
	if st.Remaining == deleteAfterQueueLength {
		reply, err := pump.Change(ctx, ends.Source, cfg.PassiveDeclare(h, ends.Source))
		if err != nil {
			return fmt.Errorf("cannot read the length of the source queue: %w", err)
		}
		if reply.Messages == 0 {
			return bridge.ErrFinished
		}
		if err := cfg.Checkpoint(ctx, int64(reply.Messages)); err != nil {
			return err
		}
	}
	cfg.Limit = max(st.Remaining, 0)
	if cfg.Buffer && s.dedupKey != st.Buffer.DedupKey && !ends.Source.Extended() {
		return s.forwardUnkeyed(ctx, h, st, ends, cfg)
	}
	if s.source.queue != "" && mayPoll {
		// Each attempt to retire a former buffer interrupts the pump. If the source is auto-delete, ending a
		// consumer would delete it, so the pump polls instead.
		if cfg.Poll, err = s.source.isAutoDelete(ctx, ends.Source); err != nil {
			return fmt.Errorf("cannot inspect src-queue: %w", err)
		}
	}
	err = pump.Run(ctx, h, ends, cfg)
	if cfg.Poll && errors.Is(err, pump.ErrSource) && pump.HasCode(err, mq.NotImplemented) {
		return errSourceIsStream
	}
	return err
}

// errSourceIsStream ends pumpSource if the source rejects basic.get. Such a source is a stream, which cannot be
// auto-delete.
var errSourceIsStream = errors.New("src-queue is a stream")

// errUnkeyedForwarded ends pumpSource once the dedup-key applies to the buffer.
var errUnkeyedForwarded = errors.New("the messages that precede dedup-key have been forwarded")

// forwardUnkeyed forwards the messages that entered the buffer before dedup-key was set. It does not
// deduplicate them, because the key's values need not be unique among those messages.
func (s *shovel) forwardUnkeyed(ctx context.Context, h bridge.Host, st *state, ends *pump.Ends, cfg pump.Config) error {
	backlog, err := countIfUnused(ctx, ends.Source, cfg.PassiveDeclare(h, ends.Source))
	if err != nil {
		return err
	}
	if backlog > 0 {
		if cfg.Limit == 0 {
			cfg.Limit, cfg.Checkpoint = backlog, nil
		} else if afterBacklog := cfg.Limit - backlog; afterBacklog > 0 {
			store := cfg.Checkpoint
			cfg.Limit, cfg.Checkpoint = backlog, func(ctx context.Context, remaining int64) error { return store(ctx, remaining+afterBacklog) }
		}
		cfg.DedupKey, cfg.UntilEmpty = "", true
		if err := pump.Run(ctx, h, ends, cfg); !errors.Is(err, bridge.ErrFinished) || st.Remaining == 0 {
			return err
		}
	}
	st.Buffer.DedupKey = s.dedupKey
	return cmp.Or(st.save(ctx, h), errUnkeyedForwarded)
}

// connect connects to a source and to the destination, and declares the destination's queue.
func (s *shovel) connect(ctx context.Context, h bridge.Host, source pump.Endpoint) (*pump.Ends, error) {
	ends, err := pump.Connect(ctx, h, source, s.endpoint(h, &s.destination))
	if err != nil {
		return nil, err
	}
	h.Report(func(p *bridge.Progress) {
		p.Fields = map[string]string{"src_uri": ends.SourceURI.String(), "dest_uri": ends.DestinationURI.String()}
	})
	if err := s.destination.ensureQueue(ctx, ends.Destination); err != nil {
		ends.Close()
		return nil, err
	}
	return ends, nil
}

func (s *shovel) pumpConfig(h bridge.Host, ends *pump.Ends) pump.Config {
	return pump.Config{
		ID: s.id, Tag: s.consumerName, Args: s.consumerArgs, Prefetch: s.prefetch, AckMode: s.ackMode,
		Transform: s.transform(h, ends), ToQueue: s.destination.queue,
		DedupKey: s.dedupKey, AtLeastOnce: !s.deduplicate, OriginalCluster: s.originalCluster,
	}
}

// ensureQueue declares the end's queue if it is missing.
func (e *end) ensureQueue(ctx context.Context, c *client.Conn) error {
	if e.queue == "" || e.predeclared {
		return nil
	}
	if _, err := pump.EnsureQueue(ctx, c, e.queue, e.queueArgs); err != nil {
		return fmt.Errorf("cannot declare %squeue: %w", e.prefix, err)
	}
	return nil
}

// isAutoDelete reports whether the end's queue is auto-delete, or may be. It fails if the queue is missing.
func (e *end) isAutoDelete(ctx context.Context, c *client.Conn) (bool, error) {
	if _, err := pump.Change(ctx, c, mq.QueueDeclare{Name: e.queue, Passive: true}); err != nil {
		return false, err
	}
	autoDelete, _, err := pump.IsAutoDelete(ctx, c, mq.QueueDeclare{Name: e.queue, Durable: true, Args: e.queueArgs})
	return autoDelete, err
}
