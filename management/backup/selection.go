package backup

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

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

// run is what follows one record of a queue.
type run struct {
	queue      *Queue
	recurs     bool           // the queue has had an earlier record
	firstChunk fork.Message   // of the stream, after the fork
	undone     undoneMessages // nil until a batch needs them
}

// selection is one pass over a backup. It collects the candidates of each run in batches.
type selection struct {
	*Plan
	send    func(*Queue, *Piece) (accepted bool, err error)
	batches *batches

	run        *run // nil if its messages are not wanted
	candidates []candidate
	bytes      int
	seen       map[uint64]bool
	lastKind   QueueKind // of the last batch

	mu sync.Mutex // also guards the counts of Skipped that batches change
	// A queue can have several batches. If a later one were accepted, a repeated restore would skip the refused one.
	refused map[uint64]bool
}

// EachPiece reads the backup again, and calls send with the messages that the selected queues need. The calls for one
// queue are in order, and end with a piece that it has not accepted. Those for different queues are concurrent.
func (p *Plan) EachPiece(file io.Reader, isSelected func(*Queue) bool, send func(*Queue, *Piece) (accepted bool, err error)) error {
	s := &selection{Plan: p, send: send, batches: newBatches(), seen: map[uint64]bool{}, refused: map[uint64]bool{}}
	readErr := s.read(file, isSelected)
	return cmp.Or(s.batches.wait(), readErr)
}

func (s *selection) read(file io.Reader, isSelected func(*Queue) bool) error {
	in, err := NewReader(file)
	if err == nil && in.Header != s.contents.Header {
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
		case s.run != nil:
			err = s.add(x)
		}
	}
	return err
}

func (s *selection) beginQueue(q *Queue, isSelected func(*Queue) bool) error {
	if err := s.flush(); err != nil {
		return err
	}

	next := &run{queue: q, recurs: s.seen[q.ID]}
	s.run, s.seen[q.ID] = nil, true
	if !isSelected(q) {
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
	s.run = next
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
	id := mq.QueueID(s.run.queue.ID)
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
		if s.run.queue.Kind != KindMQTT {
			s.Skipped.Copied += c.count()
		}
	case s.wasDeleted(s.run.queue):
		if indexOf(s.Skipped.Deleted, s.run.queue) < 0 {
			s.Skipped.Deleted = append(s.Skipped.Deleted, *s.run.queue)
		}
		s.Skipped.Deleted[indexOf(s.Skipped.Deleted, s.run.queue)].Messages += uint64(c.count())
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
	lacksOrigin := source.HasOnlyPositions() && (s.run.recurs || c.Message.DeadLetter != nil)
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
		if s.run.firstChunk.Seq == 0 {
			s.run.firstChunk = c.identity
		}
		name = s.run.firstChunk.AppendTo(nil)
	case c.identity.Stamp != 0:
		name = fork.Message{Stamp: c.identity.Stamp}.AppendTo(nil)
	}
	sum := sha256.Sum256(append([]byte(s.Fork.History), name...))
	return [IDBytes]byte(sum[:])
}

// flush starts to restore the candidates.
//
// A queue skips all positions below the last that it has restored, so its batches must not overlap. They do not, because
// only the last batch of a run is smaller than a piece, and a further run of the queue counts as a whole one. So does a
// change of kind: a stream must be complete before a dead letter of the backup reaches it.
func (s *selection) flush() error {
	r, candidates, weight := s.run, s.candidates, Weight(int64(s.bytes))
	s.candidates, s.bytes = nil, 0
	if len(candidates) == 0 {
		return nil
	}

	isIndependent := r.queue.Kind == s.lastKind && r.queue.Kind.IsQueueOrStream() && !r.recurs
	if !isIndependent || !s.isConcurrent {
		weight = PieceBytes
	}
	s.lastKind = r.queue.Kind
	return s.batches.start(weight, func() error { return s.restoreBatch(r, candidates) })
}

func (s *selection) restoreBatch(r *run, candidates []candidate) error {
	s.mu.Lock()
	accepted := !s.refused[r.queue.ID]
	s.mu.Unlock()
	if !accepted {
		return nil
	}

	needed, err := s.withoutHeld(r, candidates)
	for err == nil && accepted && len(needed) > 0 {
		var piece *Piece
		piece, needed = s.cutPiece(r.queue, needed)
		accepted, err = s.send(r.queue, piece)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused[r.queue.ID] = !accepted
	return err
}

// count adds to one of the counts of Skipped.
func (s *selection) count(skipped *int, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*skipped += n
}

func (s *selection) withoutHeld(r *run, all []candidate) (needed []candidate, _ error) {
	if !s.Related {
		return all, nil
	}
	keepsOffsets := r.queue.Kind == KindStream && s.Fork == nil
	if keepsOffsets || r.queue.Kind == KindMQTT { // an MQTT record is skipped by its key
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
			s.count(&s.Skipped.Present, all[i].count())
		} else {
			needed = append(needed, all[i])
		}
	}
	return s.withoutUndone(r, needed)
}

// cutPiece takes the first candidates that have one series, and no gap if they are parts.
func (s *selection) cutPiece(q *Queue, all []candidate) (_ *Piece, rest []candidate) {
	header := s.contents.Header
	header.ID = all[0].series
	piece := NewPiece(&header, q)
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
