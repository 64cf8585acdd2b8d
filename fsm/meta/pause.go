package meta

import (
	"warren/internal/fields"
	"warren/mq"
)

// QueuePause stops or, if Paused is false, resumes the deliveries of a queue. It is idempotent, and the result's
// Value is whether it changed anything.
//
// A queue's leader may have an older View. A change that must take effect before it is acknowledged is therefore
// followed by queue.AppendRequireView in the log of the queue's group.
type QueuePause struct {
	VHost, Name string
	Paused      bool
}

func (QueuePause) code() opcode { return opQueuePause }

func (o QueuePause) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name)
	c.Flags(&o.Paused)
	return o
}

// IsPaused reports whether the queue's deliveries are paused.
func (q *Queue) IsPaused() bool { return q.PausedMs != 0 }

// StreamPauseError returns the error for pausing or resuming a stream.
func StreamPauseError(vhost, name string) *mq.Error {
	return mq.Errorf(mq.PreconditionFailed, "stream '%s' in vhost '%s' cannot be paused, because its consumers read independently: stop them instead", name, vhost)
}

func (s *State) queuePause(op QueuePause) Result {
	q, ok := s.queues.get(nameKey(op.VHost, op.Name))
	switch {
	case !ok:
		return errResult(NoQueue(op.VHost, op.Name))
	case q.IsStream():
		return errResult(StreamPauseError(op.VHost, op.Name))
	case q.IsPaused() == op.Paused:
		return Result{Value: false}
	}
	next := *q
	if next.PausedMs = 0; op.Paused {
		next.PausedMs = max(1, s.nowMs)
	}
	s.indexQueue(&next)
	s.emit(QueueChanged{&next})
	return Result{Value: true}
}

func (op QueuePause) audit() Audit {
	if op.Paused {
		return Audit{Action: "queue.pause", VHost: op.VHost, Name: op.Name}
	}
	return Audit{Action: "queue.resume", VHost: op.VHost, Name: op.Name}
}

// pausedQueues returns the paused queues. Snapshots store PausedMs in a separate table, as they do Redeclared.
func (v *View) pausedQueues() (queues []*Queue) {
	for q := range valuesOf(&v.queues, nil) {
		if q.IsPaused() {
			queues = append(queues, q)
		}
	}
	return queues
}

func (q *Queue) pausedLayout(c *fields.Codec) { c.Int(&q.PausedMs) }

func (s *State) restorePaused(d *fields.Reader) {
	s.restoreQueueFields(d, (*Queue).pausedLayout, func(q *Queue) bool { return q.PausedMs > 0 })
}
