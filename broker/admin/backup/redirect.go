package backup

import (
	"context"
	"slices"

	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// redirectBytesMax limits the redirected messages that a Reader collects in order to group them by queue.
	redirectBytesMax = 4 << 20
	// redirectOverheadBytes is about the size of an mq.Stored.
	redirectOverheadBytes = 64
)

// redirected is a message, and its identity in the queue in which it was captured.
type redirected struct {
	mq.Stored
	origin fork.Message
}

// Origin identifies the message that Each or EachPart is passing on, if it is redirected, because its position is
// then made up. Otherwise it returns nil.
func (r *Reader) Origin() *fork.Message { return r.origin }

func (r *Reader) withOrigin(m *redirected, emit func() error) error {
	r.origin = &m.origin
	defer func() { r.origin = nil }()
	return emit()
}

func (r *Reader) originOf(s *source, m *mq.Stored) fork.Message {
	origin := fork.OfStored(s.id, m, s.stamps.Of(m.Seq))
	q := r.view.QueueByID(s.id)
	isCompacted := q != nil && q.Role == meta.RoleCompacted
	if isCompacted || s.id.IsTransactionQueue() {
		origin.StagedIn = s.capture.group
	}
	return origin
}

// eachRedirected calls f with each redirected message and its destination, in the order of the sources. It
// reads the messages from the captures each time, because there may be millions.
func (r *Reader) eachRedirected(ctx context.Context, f func(mq.QueueID, redirected) error) error {
	pl := r.placement
	for i := range pl.sources {
		s, which := &pl.sources[i], selectQueue
		if pl.hasQueue(s.id) {
			which = selectDeparting
		}
		if err := r.readMessages(ctx, s.capture, s.id, which, func(_ mq.QueueID, m *mq.Stored, x *record) error {
			return pl.redirect(s, m, x, func(to mq.QueueID, saved mq.Stored) error {
				return f(to, redirected{saved, r.originOf(s, m)})
			})
		}); err != nil {
			return err
		}
	}
	return nil
}

// emitRedirected calls f with the messages that are redirected to queues. Their positions continue from
// lastSeqs, because a restore skips a message unless its position is above those that the queue has received.
func (r *Reader) emitRedirected(ctx context.Context, lastSeqs map[mq.QueueID]mq.Seq, f func(mq.QueueID, *mq.Stored) error) error {
	var queues []mq.QueueID
	byQueue, bytes := map[mq.QueueID][]redirected{}, 0
	flush := func() error {
		for _, id := range queues {
			for i := range byQueue[id] {
				m := &byQueue[id][i]
				if err := r.withOrigin(m, func() error { return f(id, &m.Stored) }); err != nil {
					return err
				}
			}
		}
		clear(byQueue)
		queues, bytes = nil, 0
		return nil
	}
	err := r.eachRedirected(ctx, func(id mq.QueueID, m redirected) error {
		if r.view.QueueByID(id).IsStream() {
			return nil
		}
		if byQueue[id] == nil {
			queues = append(queues, id)
		}
		lastSeqs[id]++
		m.Seq = lastSeqs[id]
		byQueue[id] = append(byQueue[id], m)
		if bytes += len(m.Content) + redirectOverheadBytes; bytes >= redirectBytesMax {
			return flush()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}

// findRedirectStreams returns the streams to which messages are redirected.
func (r *Reader) findRedirectStreams(ctx context.Context) (streams []mq.QueueID, err error) {
	if !slices.ContainsFunc(r.captures, func(c captureRef) bool { return c.group.Streams() }) {
		return nil, nil
	}
	err = r.eachRedirected(ctx, func(id mq.QueueID, _ redirected) error {
		if r.view.QueueByID(id).IsStream() && !slices.Contains(streams, id) {
			streams = append(streams, id)
		}
		return nil
	})
	return streams, err
}
