package shovel

import (
	"context"
	"crypto/sha256"
	"fmt"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/fsm/meta"
	"warren/mq"
)

// If src-queue is a stream, x-stream-offset selects only the initial position. The shovel asks the stream to
// store that position. It then records in its state that it has done so, or that the source does not exist.
// If the stream later has no offset for the shovel, it must have been created after the shovel, so the shovel
// reads it from its first message.

// sourceHash returns a hash of the settings that select the source queue and the shovel's offset in it.
func (s *shovel) sourceHash() string {
	start, _ := s.consumerArgs.Get(mq.StreamOffsetHeader)
	text := fmt.Appendf(nil, "%q %q %#v", s.source.queue, s.originalCluster, start)
	for _, u := range s.source.uris {
		text = fmt.Appendf(text, " %q %q", u.Address(), u.VHost())
	}
	if tracking, hasTrackingArg := s.consumerArgs.Get(mq.StreamTrackingArg); hasTrackingArg {
		text = fmt.Appendf(text, " %v %q", tracking, s.consumerName)
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

func (s *shovel) needsStartOffset(st *state) bool {
	return s.source.queue != "" && st.StartedSourceHash != s.sourceHash()
}

// storeStartOffsetEarly stores the start offset before the shovel dials its destination, which may be down.
func (s *shovel) storeStartOffsetEarly(ctx context.Context, h bridge.Host, st *state) error {
	if !s.needsStartOffset(st) {
		return nil
	}
	c, _, err := h.Dial(ctx, s.source.uris)
	switch {
	case err == nil:
		defer c.Close()
		return s.storeStartOffset(ctx, h, st, c)
	case len(st.FormerBuffers) > 0:
		return nil // an unreachable source must not delay the draining of former buffers
	}
	return fmt.Errorf("cannot connect to the source: %w", err)
}

// storeStartOffset makes the source store the shovel's start offset, and records that in st. If the source refuses,
// nothing is recorded, and the consumer later stores the offset or reports the error.
func (s *shovel) storeStartOffset(ctx context.Context, h bridge.Host, st *state, source *client.Conn) error {
	if !s.needsStartOffset(st) {
		return nil
	}
	view, _ := h.View()
	if err := s.readerConfig().StoreStart(ctx, view, source); err != nil && !pump.IsAbsent(err) {
		return ctx.Err()
	}
	st.StartedSourceHash = s.sourceHash()
	return st.save(ctx, h)
}

// readerConfig returns the settings that select the shovel's offset in its src-queue.
func (s *shovel) readerConfig() *pump.Config {
	return &pump.Config{ID: s.id, Queue: s.source.queue, Tag: s.consumerName, Args: s.consumerArgs, OriginalCluster: s.originalCluster}
}

// StoreStart stores the start offset in a stream for a shovel that has not been created yet, unless the
// stream already has one. If the stream is newer than the shovel, the start is its first message. It does
// nothing for an invalid definition.
func StoreStart(ctx context.Context, view *meta.View, source *client.Conn, p meta.Parameter, streamIsNewer bool) error {
	d, err := parseDefinition([]byte(p.Value))
	if err != nil {
		return nil
	}
	reader := (&shovel{id: bridge.ID{Kind: bridge.Shovel, VHost: p.VHost, Name: p.Name}, definition: d}).readerConfig()
	reader.Resumed = streamIsNewer
	if err := reader.StoreStart(ctx, view, source); !pump.HasCode(err, mq.PreconditionFailed) {
		return err
	}
	return nil // the shovel reports its invalid src-consumer-args when it runs
}
