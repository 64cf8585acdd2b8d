package streamclient

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/stream/streamlog"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
)

// User is the session that has opened a stream. The zero value is an operator.
type User struct {
	Conn   uint64
	Access *topology.Access
	// Touch records an outbox for the next Flush. Flush sends the batches that the session has filled.
	Touch func(*outbox.Sender)
	Flush func()
}

// Stream implements mq.Stream.
type Stream struct {
	*sharedStream
	client    *Client
	user      User
	ctx       context.Context // ends with the stream, and at Close
	cancel    context.CancelFunc
	closeOnce sync.Once

	appendFailed    atomic.Bool
	chain           outbox.Chain
	sender          *mq.Sender    // set by Fence
	offsetReadIndex atomic.Uint64 // the log index at the last StoredOffset; see Track
}

var errClosed = errors.New("the stream's handle is closed")

// Done implements mq.Stream.
func (s *Stream) Done() <-chan struct{} { return s.ctx.Done() }

// AfterDone calls f on its own goroutine once Done is closed.
func (s *Stream) AfterDone(f func()) { context.AfterFunc(s.ctx, f) }

// Close implements mq.Stream. Cursors stay open.
func (s *Stream) Close() {
	s.closeOnce.Do(func() {
		s.cancel()
		s.client.releaseStream(s.sharedStream)
	})
}

// checkOpen returns the reason why the handle is unusable, or nil.
func (s *Stream) checkOpen() error {
	switch {
	case s.ctx.Err() == nil:
		return nil
	case s.wasDeleted(s.client.Meta.View()):
		return s.notFound()
	}
	return errClosed
}

// wasDeleted reports whether the stream was deleted since it was opened. It may have been restored too.
func (s *sharedStream) wasDeleted(v *meta.View) bool {
	q := v.QueueByID(s.queue.ID)
	return q == nil || q.ExistsSince() != s.queue.ExistsSince()
}

func (s *Stream) checkAccess(ctx context.Context, access mq.StreamAccess) error {
	if err := s.checkOpen(); err != nil {
		return err
	}
	return s.client.Permit(ctx, s.user, s.queue.Name, access)
}

// Permit checks a user's permission for the name of a stream.
func (c *Client) Permit(ctx context.Context, u User, name string, access mq.StreamAccess) error {
	if u.Access == nil {
		return nil
	}
	current, err := c.Meta.Leased(ctx)
	if err != nil {
		return err
	}
	if access == mq.StreamWrite {
		return u.Access.Write(current, topology.QueueResource, name)
	}
	return u.Access.Read(current, topology.QueueResource, name)
}

// queryLeader sends a query, once the leader has applied all commands that this node has sent.
func (s *Stream) queryLeader(ctx context.Context, name string) (streamlog.Response, error) {
	if err := s.client.Outboxes.AwaitResults(ctx, s.queue.Group); err != nil {
		return streamlog.Response{}, err
	}
	return streamlog.CallQuery.Send(ctx, s.client.Peers.ToQueue(s.queue.ID, peer.In(s.queue.Group), nil), name)
}

func (s *Stream) query(ctx context.Context, access mq.StreamAccess, name string) (streamlog.Response, error) {
	if err := s.checkAccess(ctx, access); err != nil {
		return streamlog.Response{}, err
	}
	return s.queryLeader(ctx, name)
}

// Sequence implements mq.Stream.
func (s *Stream) Sequence(ctx context.Context, reference string) (uint64, bool, error) {
	r, err := s.query(ctx, mq.StreamWrite, reference)
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.AccessRefused { // a reader cannot publish, so it needs no fence
		r, err = s.query(ctx, mq.StreamRead, reference)
		return r.Sequence, r.HasSequence, err
	}
	if err == nil && reference != "" && !r.HasSequence && r.Stats.Next == r.Imported.Next { // a restore in progress could still add the reference
		if err = s.fenceRestores(ctx); err == nil {
			r, err = s.queryLeader(ctx, reference)
		}
	}
	return r.Sequence, r.HasSequence, err
}

// StoredOffset implements mq.Stream.
func (s *Stream) StoredOffset(ctx context.Context, name string) (uint64, bool, error) {
	err := s.client.Outboxes.AwaitForwarded(ctx, s.queue.Group, s.queue.ID) // the updates from Track
	if err != nil {
		return 0, false, err
	}
	r, err := s.query(ctx, mq.StreamRead, name)
	if err == nil {
		s.offsetReadIndex.Store(r.Applied)
	}
	return r.Offset, r.HasOffset, err
}

// Stats implements mq.Stream.
func (s *Stream) Stats(ctx context.Context) (mq.StreamStats, error) {
	r, err := s.query(ctx, mq.StreamRead, "")
	return r.Stats, err
}

// StoreOffset implements mq.Stream. Alarms do not block it, as they do not block acknowledgements.
func (s *Stream) StoreOffset(ctx context.Context, name string, offset uint64) error {
	if err := s.checkAccess(ctx, mq.StreamRead); err != nil {
		return err
	}
	err := s.sendOffsetCommand(name, stream.StoreOffset(name, offset), func(o *outbox.Sender, m *outbox.Message) error { return o.Enqueue(ctx, m, outbox.Waiter{}) })
	return s.client.Peers.ClientError(ctx, s.queue.Group, err)
}

func (s *Stream) sendOffsetCommand(name string, command mq.Content, enqueue func(*outbox.Sender, *outbox.Message) error) error {
	if err := checkName(name); err != nil {
		return err
	}
	o, err := s.client.Outboxes.Open(s.queue.Group)
	if err != nil {
		return err
	}
	defer o.Flush()
	return enqueue(o, s.commandMessage(command))
}

func (s *Stream) commandMessage(command mq.Content) *outbox.Message {
	return &outbox.Message{Queues: []mq.QueueID{s.queue.ID}, Flags: queue.StreamCommand | queue.Persistent, Content: command}
}

func checkName(name string) error {
	if len(name) > mq.StreamNameBytesMax {
		return mq.Errorf(mq.PreconditionFailed, "the name has %d bytes; the maximum is %d", len(name), mq.StreamNameBytesMax)
	}
	return nil
}
