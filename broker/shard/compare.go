package shard

import (
	"context"
	"errors"
	"slices"

	"warren/broker/admin/backup"
	"warren/fsm/fork"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

var errActivated = errors.New("the group has already been activated")

// Ends implements backup.Group.
func (s *Replica) Ends(fence uint64, from mq.QueueID, limit int) (ends []fork.End, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil || !s.log.Lease() {
		return nil, backup.ErrNotLeader
	}
	if !s.state.IsPassive() || s.state.Fence() >= fence {
		return nil, errActivated
	}
	ids := s.state.Queues()
	start, _ := slices.BinarySearch(ids, from)
	for _, id := range ids[start:min(start+limit, len(ids))] {
		ends = append(ends, s.endLocked(s.state.Queue(id)))
	}
	return ends, nil
}

func (s *Replica) endLocked(q *queue.Queue) fork.End {
	if s.streams != nil {
		stats := s.streams.Stats(q.ID())
		return fork.End{Queue: q.ID(), Last: mq.Seq(stats.Next), LastMs: stats.LastMs}
	}
	return fork.End{Queue: q.ID(), Last: s.state.CommittedLast(q), Stamps: slices.Clone(q.Stamps())}
}

// Holds implements backup.Group. A message with a stamp is recognized by it, and any other by its content.
func (s *Replica) Holds(ctx context.Context, messages []fork.Message) ([]bool, error) {
	held, unstamped, err := s.compareStamps(messages)
	if err != nil {
		return nil, err
	}
	if s.streams != nil {
		return held, s.compareChunks(ctx, messages, held)
	}
	var read *segment.UncachedRead
	for _, i := range unstamped {
		seq := uint64(messages[i].Seq)
		if read == nil || !read.Has(seq) {
			read, err = s.loadChunk(segment.AllMessages, messages[i].Queue, seq)
		}
		if err != nil {
			return nil, err
		}
		held[i] = read != nil && read.Has(seq) && fork.Checksum(read.Record(seq).Body) == messages[i].Checksum
	}
	return held, nil
}

// compareStamps also returns the indexes of the messages whose seqs are live, but have no stamp here.
func (s *Replica) compareStamps(messages []fork.Message) (held []bool, unstamped []int, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.state.Queue(messages[0].Queue)
	isMoving := q != nil && (q.IsFrozen() || q.IsArriving())
	if s.leader == nil || !s.log.Lease() || isMoving {
		return nil, nil, backup.ErrNotLeader
	}
	held = make([]bool, len(messages))
	if q == nil || q.Closure() != nil {
		return held, nil, nil
	}
	for i, m := range messages {
		switch stamp := q.Stamps().Of(m.Seq); {
		case !q.Live(m.Seq):
		case stamp == 0:
			unstamped = append(unstamped, i)
		default:
			held[i] = stamp == m.Stamp
		}
	}
	return held, unstamped, nil
}

// loadChunk reads the chunk with the first message of a class from seq on. It returns nil if there is none.
func (s *Replica) loadChunk(class segment.Class, id mq.QueueID, seq uint64) (*segment.UncachedRead, error) {
	s.mu.Lock()
	read, _, ok := s.bodies.UncachedReadOf(class, uint64(id), seq, false)
	s.mu.Unlock()
	if !ok {
		return nil, nil
	}
	defer read.Release()
	err := read.Load()
	if errors.Is(err, segment.ErrDamaged) {
		s.reportDamage(err)
	}
	return read, err
}

func (s *Replica) compareChunks(ctx context.Context, chunks []fork.Message, held []bool) error {
	export := s.streams.ExportChunks([]mq.QueueID{chunks[0].Queue})
	defer export.Release()
	if err := export.Await(ctx); err != nil || len(export.Streams) == 0 {
		return err
	}
	for i, c := range chunks {
		h, ok, err := export.HeaderAt(&export.Streams[0], uint64(c.Seq)-1)
		if err != nil {
			return err
		}
		held[i] = ok && fork.OfChunk(c.Queue, h) == c
	}
	return nil
}
