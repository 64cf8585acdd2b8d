package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"warren/fsm/fork"
	"warren/mq"
)

// candidateBytes is about the overhead of a candidate. It limits their number in a Question.
const candidateBytes = 64

// candidate is a message or part that is restored, unless the cluster still holds it.
type candidate struct {
	Record
	identity fork.Message
	// series replaces the backup's ID. A queue accepts the positions of one series only once, in ascending order.
	series [IDBytes]byte
}

func (c *candidate) count() int {
	if c.Part != nil {
		return c.Part.Messages()
	}
	return 1
}

// waitsInItsQueue reports whether c is a waiting dead letter whose original position is reliable.
func (c *candidate) waitsInItsQueue() bool {
	return c.Origin != nil && c.Origin.Stamp != 0 && c.Message != nil && c.Message.DeadLetter != nil
}

// selection is one pass over a backup.
type selection struct {
	*Plan
	send func(*Queue, *Piece) (accepted bool, err error)

	queue      *Queue       // nil if its messages are not wanted
	recurs     bool         // the queue has had an earlier record
	firstChunk fork.Message // of the stream, after the fork
	candidates []candidate
	bytes      int
	undone     undoneMessages // of the queue; nil until they are needed
	seen       map[uint64]bool
	// A queue can have several records. If a later one were accepted, a repeated restore would skip the refused one.
	refused map[uint64]bool
}

// EachPiece reads the backup again, and calls send with the messages that the selected queues need, in order. A queue
// gets no more pieces after one that it has not accepted.
func (p *Plan) EachPiece(file io.Reader, isSelected func(*Queue) bool, send func(*Queue, *Piece) (accepted bool, err error)) error {
	s := selection{Plan: p, send: send, seen: map[uint64]bool{}, refused: map[uint64]bool{}}
	in, err := NewReader(file)
	if err == nil && in.Header != p.contents.Header {
		return errors.New("the backup file was replaced during the restore")
	}
	for err == nil {
		var x Record
		x, err = in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return s.flush()
		case err != nil:
			return fmt.Errorf("the backup file changed during the restore: %w", err)
		case x.Queue != nil:
			err = s.beginQueue(x.Queue, isSelected)
		case s.queue != nil:
			err = s.add(x)
		}
	}
	return err
}

func (s *selection) beginQueue(q *Queue, isSelected func(*Queue) bool) error {
	if err := s.flush(); err != nil {
		return err
	}
	s.queue, s.recurs, s.firstChunk = nil, s.seen[q.ID], fork.Message{}
	s.undone = nil
	s.seen[q.ID] = true
	if !isSelected(q) || s.refused[q.ID] {
		return nil
	}
	// An ordinary restore keeps a stream's offsets, so it takes all of the stream or nothing.
	if last, ok := s.contents.lastChunks[q.ID]; ok && s.Related && s.Fork == nil {
		held, err := s.holds([]fork.Message{s.contents.firstChunks[q.ID], last})
		if err != nil {
			return err
		}
		hasFirst, hasLast := held[0], held[1]
		if hasLast && !hasFirst {
			s.Skipped.Trimmed = append(s.Skipped.Trimmed, *q)
		}
		if hasLast {
			s.Skipped.Streams += int(s.contents.Queues[indexOf(s.contents.Queues, q)].Messages)
			return nil
		}
	}
	s.queue = q
	return nil
}

func indexOf(queues []Queue, q *Queue) int {
	return slices.IndexFunc(queues, func(other Queue) bool { return other.ID == q.ID })
}

func (s *selection) add(x Record) error {
	c := candidate{Record: x, identity: s.identify(x), series: s.contents.ID}
	if s.Fork != nil {
		if !s.needsRescue(&c) {
			return nil
		}
		c.series = s.rescueSeries(&c)
		if c.waitsInItsQueue() {
			c.Message.Seq = c.identity.Seq
		}
	}
	if x.Part != nil {
		x.Part.Chunk, x.Part.Names = bytes.Clone(x.Part.Chunk), bytes.Clone(x.Part.Names)
		s.bytes += len(x.Part.Chunk) + len(x.Part.Names)
	} else {
		x.Message.Content = bytes.Clone(x.Message.Content)
		s.bytes += len(x.Message.Content) + len(x.Message.Annotations)
	}
	s.candidates = append(s.candidates, c)
	s.bytes += candidateBytes
	if s.bytes < PieceBytes {
		return nil
	}
	return s.flush()
}

func (s *selection) identify(x Record) fork.Message {
	id := mq.QueueID(s.queue.ID)
	switch {
	case !s.Related:
	case x.Origin != nil:
		return *x.Origin
	case x.Message != nil:
		return fork.OfStored(id, x.Message, s.contents.Source.Stamps[id].Of(x.Message.Seq))
	case x.Part.Chunk != nil:
		return fork.OfChunk(id, x.Part.Chunk.Header())
	}
	return fork.Message{}
}

// needsRescue counts the messages that it rejects.
func (s *selection) needsRescue(c *candidate) bool {
	switch {
	case c.count() == 0: // stored offsets and publishing IDs describe the former primary's stream
	case s.hasReliableIdentity(c) && s.Fork.Had(c.identity):
		if s.queue.Kind != KindMQTT {
			s.Skipped.Copied += c.count()
		}
	case s.wasDeleted(s.queue):
		if indexOf(s.Skipped.Deleted, s.queue) < 0 {
			s.Skipped.Deleted = append(s.Skipped.Deleted, *s.queue)
		}
		s.Skipped.Deleted[indexOf(s.Skipped.Deleted, s.queue)].Messages += uint64(c.count())
	default:
		return true
	}
	return false
}

// hasReliableIdentity is false if a message has only a seq, and there is a reason to distrust that.
func (s *selection) hasReliableIdentity(c *candidate) bool {
	source := &s.contents.Source
	if c.identity.Stamp != 0 || c.Part != nil {
		return true
	}
	wasRecovered := source.History != "" && source.History != s.Fork.History
	lacksOrigin := source.HasOnlyPositions() && (s.recurs || c.Message.DeadLetter != nil)
	return !wasRecovered && !lacksOrigin
}

// rescueSeries returns a series that is the same in all backups of the former primary, if the position is too. It
// differs from that of an ordinary restore, which can therefore still restore the lower positions.
func (s *selection) rescueSeries(c *candidate) [IDBytes]byte {
	name := s.contents.ID[:]
	switch {
	case c.waitsInItsQueue():
		name = fork.Message{Queue: c.identity.Queue, Stamp: c.identity.Stamp}.AppendTo(nil)
	case c.Origin != nil:
	case c.Part != nil:
		if s.firstChunk.Seq == 0 {
			s.firstChunk = c.identity
		}
		name = s.firstChunk.AppendTo(nil)
	case c.identity.Stamp != 0:
		name = fork.Message{Stamp: c.identity.Stamp}.AppendTo(nil)
	}
	sum := sha256.Sum256(append([]byte(s.Fork.History), name...))
	return [IDBytes]byte(sum[:])
}

func (s *selection) flush() error {
	needed, err := s.withoutHeld(s.candidates)
	s.candidates, s.bytes = nil, 0
	for err == nil && len(needed) > 0 {
		var piece *Piece
		var accepted bool
		piece, needed = s.cutPiece(needed)
		accepted, err = s.send(s.queue, piece)
		if !accepted {
			s.refused[s.queue.ID] = true
			s.queue = nil
			break
		}
	}
	return err
}

func (s *selection) withoutHeld(all []candidate) (needed []candidate, _ error) {
	if len(all) == 0 || !s.Related {
		return all, nil
	}
	keepsOffsets := s.queue.Kind == KindStream && s.Fork == nil
	if keepsOffsets || s.queue.Kind == KindMQTT { // an MQTT record is skipped by its key
		return all, nil
	}
	identities := make([]fork.Message, len(all))
	for i := range all {
		identities[i] = all[i].identity
	}
	held, err := s.holds(identities)
	if err != nil {
		return nil, err
	}
	for i := range all {
		if held[i] {
			s.Skipped.Present += all[i].count()
		} else {
			needed = append(needed, all[i])
		}
	}
	return s.withoutUndone(needed)
}

// cutPiece takes the first candidates that have one series, and no gap if they are parts.
func (s *selection) cutPiece(all []candidate) (_ *Piece, rest []candidate) {
	header := s.contents.Header
	header.ID = all[0].series
	piece := NewPiece(&header, s.queue)
	for i, c := range all {
		switch {
		case c.series != header.ID:
			return piece, all[i:]
		case c.Message != nil:
			piece.Add(c.Message)
		case c.Part.Step != all[0].Part.Step+uint64(i):
			return piece, all[i:]
		default:
			piece.AddPart(*c.Part)
		}
	}
	return piece, nil
}
