package trash

import (
	"context"
	"fmt"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
)

// The leader of a stream's group appends its kept messages to another stream, as a rescue does those of a former
// primary. The destination takes the chunks of one source in order and once, so any leader can continue from the
// recorded progress, even while a former leader still sends. Nothing is erased before the destination has it all.

const (
	// joinsMax limits the joins in progress on a node. Each holds about a megabyte.
	joinsMax = 4
	// joinStepTimeout lets a join whose destination is unavailable give its place to another.
	joinStepTimeout = 30 * time.Second
)

// joinKey names kept messages: a set of a stream or, with queue.DeletionEntry, the deleted stream itself.
type joinKey struct {
	stream mq.QueueID
	set    mq.TrashID
}

// joinStep is where a join continues.
type joinStep struct {
	entry  mq.TrashID
	into   *meta.Queue
	offset uint64
}

// findJoinStep returns nil unless an undo has messages left to append to an existing stream. st may be nil.
func findJoinStep(v *meta.View, st *stream.Stream, key joinKey) *joinStep {
	if st == nil {
		return nil
	}

	var step joinStep
	if key.set != queue.DeletionEntry {
		if set := st.KeptSet(key.set); set != nil && set.IsJoining {
			step = joinStep{key.set, v.QueueByID(set.Join.Into), set.Join.Next}
		}
	} else if deletion := v.DeletionOf(key.stream); deletion != nil {
		into := deletion.Queue(key.stream).Into
		if offset := st.JoinedOffset(deletion.ID, into); st.Stats().MessagesFrom(offset) > 0 {
			step = joinStep{deletion.ID, v.QueueByID(into), offset}
		}
	}

	if step.into == nil {
		return nil
	}
	return &step
}

func listJoins(v *meta.View, g StreamGroup) (keys []joinKey) {
	hasEntries := v.TrashLen() > 0
	g.InspectAll(func(id mq.QueueID, st *stream.Stream) {
		if key := (joinKey{id, queue.DeletionEntry}); hasEntries && findJoinStep(v, st, key) != nil {
			keys = append(keys, key)
		}
		for _, set := range st.KeptSets() {
			if key := (joinKey{id, set.Entry}); findJoinStep(v, st, key) != nil {
				keys = append(keys, key)
			}
		}
	})
	return keys
}

// startJoin starts a join, unless it is in progress or must wait for a place.
func (k *streamKeeper) startJoin(ctx context.Context, g StreamGroup, key joinKey) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.joining[key] || len(k.joining) == joinsMax {
		return
	}

	k.joining[key] = true
	k.joins.Go(func() {
		if err := k.join(ctx, g, key); err != nil && ctx.Err() == nil {
			k.o.Log.Info("failed to append kept messages to a stream; retrying later", "stream", uint64(key.stream), "err", err)
		}

		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.joining, key)
	})
}

func (k *streamKeeper) join(ctx context.Context, g StreamGroup, key joinKey) error {
	var previous joinStep
	for g.Leads() {
		var step *joinStep
		v := k.o.Meta.View()
		g.Inspect(key.stream, func(st *stream.Stream) { step = findJoinStep(v, st, key) })
		if step == nil || *step == previous || v.IsPassive() {
			return nil
		}

		if err := k.appendChunks(ctx, g, key, step); err != nil {
			return err
		}
		previous = *step
	}
	return nil
}

// appendChunks appends the next chunks to the destination, and records that.
func (k *streamKeeper) appendChunks(ctx context.Context, g StreamGroup, key joinKey, step *joinStep) error {
	chunks, err := g.ReadKept(key.stream, key.set, step.offset)
	if len(chunks) == 0 {
		return err
	}

	parts := make([]stream.Part, len(chunks))
	for i, c := range chunks {
		parts[i].Chunk = c
	}

	ctx, cancel := context.WithTimeout(ctx, joinStepTimeout)
	defer cancel()

	// The destination may be deleted before any progress is recorded; see checkStoppedJoins. A set names it from the start.
	if key.set == queue.DeletionEntry && step.offset == 0 {
		if err := k.commandStream(ctx, g.ID, key.stream, stream.DeletionJoined(step.entry, stream.Join{Into: step.into.ID})); err != nil {
			return err
		}
	}

	source := chunk.Hash(fmt.Sprintf("trash %d %d", uint64(key.stream), uint64(step.entry)))
	if _, err := k.o.Streams.RescueStream(ctx, step.into, source, parts); err != nil {
		return err
	}

	record := stream.SetJoined
	if key.set == queue.DeletionEntry {
		record = stream.DeletionJoined
	}
	progress := stream.Join{Into: step.into.ID, Next: chunks[len(chunks)-1].Header().Next()}
	return k.commandStream(ctx, g.ID, key.stream, record(step.entry, progress))
}
