package backup

import (
	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/mq"
)

// UndoneQuestion asks for the messages that an undo has brought back to the target of a backup's queue, since the backup.
type UndoneQuestion struct {
	Queue Queue  `json:"queue"`
	Last  mq.Seq `json:"last"` // the queue's last seq at the time of the backup
	From  mq.Seq `json:"from"` // see fork.UndonePage.Next
}

// FirstSeqIn returns the seq from which the answer begins.
func (q *UndoneQuestion) FirstSeqIn(target *meta.Queue) mq.Seq {
	if uint64(target.ID) == q.Queue.ID {
		return max(q.From, q.Last+1)
	}
	return q.From
}

// undoneMessages counts the undone messages of a queue by their fork.Digest.
type undoneMessages map[uint64]int

// take reports whether one of the messages has a content. Each stands for only one message of a backup.
func (u undoneMessages) take(c mq.Content) bool {
	if len(u) == 0 {
		return false
	}

	digest := fork.Digest(c)
	if u[digest] == 0 {
		return false
	}
	u[digest]--
	return true
}

func (p *Plan) listUndone(q *Queue) (undoneMessages, error) {
	question := &UndoneQuestion{Queue: *q, From: 1}
	if stamps := p.contents.Source.Stamps[mq.QueueID(q.ID)]; len(stamps) > 0 {
		question.Last = stamps[len(stamps)-1].Last
	}

	undone := undoneMessages{}
	for question.From != 0 {
		answer, err := p.ask(Question{Undone: question})
		if err != nil {
			return nil, err
		}

		for _, digest := range answer.Undone.Digests {
			undone[digest]++
		}
		question.From = answer.Undone.Next
	}
	return undone, nil
}

// withoutUndone leaves out the candidates that an undo has brought back to their queue.
func (s *selection) withoutUndone(r *run, all []candidate) (needed []candidate, err error) {
	if len(all) == 0 || r.queue.Kind != KindQueue || s.mode == Everything {
		return all, nil
	}

	if r.undone == nil {
		if r.undone, err = s.listUndone(r.queue); err != nil {
			return nil, err
		}
	}

	for _, c := range all {
		if r.undone.take(c.Message.Content) {
			s.count(&s.Skipped.Undone, 1)
		} else {
			needed = append(needed, c)
		}
	}
	return needed, nil
}
