package compacted

import (
	"context"
	"crypto/sha256"

	"warren/broker/outbox"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// The types of the state machine, which documents them.
type (
	Entry   = queue.Entry
	Write   = queue.Write
	Outcome = queue.Outcome
)

// The actions of a Write.
const (
	Put          = queue.Put
	Update       = queue.Update
	Delete       = queue.Delete
	DeletePrefix = queue.DeletePrefix
)

// The statuses of an Outcome.
const (
	Applied   = queue.WriteApplied
	Conflict  = queue.WriteConflict
	Fenced    = queue.WriteFenced
	Full      = queue.WriteFull
	Duplicate = queue.WriteDuplicate
)

// The deduplication window of WriteOnce.
const (
	onceWindow = 1
	onceKeys   = 1 << 16
)

// Submit sends a write, and later calls done, which must not block. It waits only while the outbox is full or the
// queue is being declared, and does not retain w. If it returns an error, the write has no effect and done is not
// called. If done gets an error, the write may still be applied.
func (s *Store) Submit(ctx context.Context, name Name, w *Write, done func(Outcome, error)) error {
	q, err := s.openQueue(ctx, name)
	if err != nil {
		return err
	}
	return s.submit(ctx, q, w, nil, done)
}

// Write is like Submit, but waits for the outcome.
func (s *Store) Write(ctx context.Context, name Name, w *Write) (Outcome, error) {
	return s.write(ctx, name, w, nil)
}

// WriteOnce is like Write, but the status is Duplicate if one of the queue's last 65 536 such writes had the same id.
func (s *Store) WriteOnce(ctx context.Context, name Name, w *Write, id string) (Outcome, error) {
	sum := sha256.Sum256([]byte(id))
	return s.write(ctx, name, w, []queue.Window{{ID: onceWindow, Keys: onceKeys, Key: queue.Key(sum[:])}})
}

func (s *Store) write(ctx context.Context, name Name, w *Write, windows []queue.Window) (Outcome, error) {
	q, err := s.openQueue(ctx, name)
	if err != nil {
		return Outcome{}, err
	}
	outcomes, err := s.writeAll(ctx, q, []Write{*w}, windows)
	if err != nil {
		return Outcome{}, err
	}
	return outcomes[0], nil
}

// WriteAll sends writes without waiting between them, and returns their outcomes. After an error, any of them may be
// applied.
func (s *Store) WriteAll(ctx context.Context, name Name, writes []Write) ([]Outcome, error) {
	if len(writes) == 0 {
		return nil, nil
	}
	q, err := s.openQueue(ctx, name)
	if err != nil {
		return nil, err
	}
	return s.writeAll(ctx, q, writes, nil)
}

// writeAll implements WriteAll. windows is nil, or has a deduplication window for each write.
func (s *Store) writeAll(ctx context.Context, q *meta.Queue, writes []Write, windows []queue.Window) ([]Outcome, error) {
	outcomes, errs := make([]Outcome, len(writes)), make(chan error, len(writes))
	for i := range writes {
		window := windows
		if windows != nil {
			window = windows[i : i+1]
		}
		err := s.submit(ctx, q, &writes[i], window, func(o Outcome, err error) {
			outcomes[i] = o
			errs <- err
		})
		if err != nil {
			return nil, err
		}
	}
	for range writes {
		select {
		case err := <-errs:
			if err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return outcomes, nil
}

func (s *Store) submit(ctx context.Context, q *meta.Queue, w *Write, windows []queue.Window, done func(Outcome, error)) error {
	if err := w.Check(); err != nil {
		return err
	}
	var to []byte
	if w.HandOver {
		to = address.Publish(q).Append(nil, nil)
	}
	m := outbox.Message{Queues: []mq.QueueID{q.ID}, Content: w.Content, Windows: windows, Stage: queue.AppendWrite(nil, w, to)}
	if w.Content == nil {
		m.Content = mq.NewContent("", "", nil, 0)
	} else if mode, _, _, _, _, _ := basic.PeekPublish(format.Properties091(w.Content)); mode == 2 {
		m.Flags = queue.Persistent
	}
	sender, err := s.options.Outboxes.Open(q.Group)
	if err == nil {
		// If a write of a restore timed out and a later one was applied, the retry would skip the former.
		isRestore := windows != nil && windows[0].Term != 0
		err = sender.Enqueue(ctx, &m, outbox.Waiter{Confirm: &pendingWrite{vhost: q.VHost, key: w.Key, done: done}, NoDeadline: isRestore})
		sender.Flush()
	}
	return s.options.Peers.ClientError(ctx, q.Group, err)
}

// pendingWrite receives the result of one write from an outbox.
type pendingWrite struct {
	vhost, key string
	outcome    Outcome
	done       func(Outcome, error)
}

// SetOutcome implements outbox.OutcomeListener.
func (p *pendingWrite) SetOutcome(o Outcome) {
	if p.outcome = o; o.Previous.Version != 0 {
		p.outcome.Previous.Key = p.key
	}
}

// Confirm implements mq.Confirmer.
func (p *pendingWrite) Confirm(_ uint64, o mq.Outcome) {
	if o == mq.Confirmed {
		p.done(p.outcome, nil)
		return
	}
	err := mq.Errorf(mq.InternalError, "the outcome of a write is unknown, because its leader did not respond: check that a majority of the nodes is running")
	err.ChannelOnly = true
	p.done(Outcome{}, err)
}

// Refuse implements outbox.QueueConfirmer.
func (p *pendingWrite) Refuse(tag uint64, refusals []queue.Span, _ mq.Content) {
	switch refusals[0].Result {
	case queue.Closed:
		p.done(Outcome{}, meta.NoVHost(p.vhost))
	case queue.Fenced: // a restore has passed this position
		p.done(Outcome{Status: Duplicate}, nil)
	default:
		p.Confirm(tag, mq.Rejected)
	}
}

// StartRewrite moves the messages of a queue to its end, in the background, so that the chunks that they have pinned
// are freed. Each copy is conditional, so a rewrite is safe on any node and at any time.
func (s *Store) StartRewrite(q *meta.Queue) {
	s.StartTask(NameOf(q), "rewrite", func(ctx context.Context) error {
		query, garbage := Query{WithContent: true}, uint64(0)
		for more := true; more; {
			if err := s.options.AwaitAlarms(ctx, q.Group); err != nil { // the copies need space first
				return err
			}
			page, err := s.readPage(ctx, q, &query)
			if err != nil {
				return err
			}
			if query.From == "" {
				garbage = page.garbage
			}
			var writes []Write
			for _, e := range page.Entries {
				if e.Content != nil {
					writes = append(writes, Write{Action: queue.Rewrite, Key: e.Key, Content: e.Content, Conditional: true, IfVersion: e.Version})
				}
			}
			if query.From, more = page.Next, page.More; !more {
				writes = append(writes, Write{Action: queue.EndRewrite, Bytes: garbage})
			}
			if _, err := s.writeAll(ctx, q, writes, nil); err != nil {
				return err
			}
		}
		return nil
	})
}
