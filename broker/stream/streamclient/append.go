package streamclient

import (
	"cmp"
	"context"
	"sync/atomic"

	"warren/broker/outbox"
	"warren/broker/route"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
)

const (
	// commandBytes is the size at which a publish is split. It is below outbox.PartBytes, so only a
	// single large entry is sent in parts.
	commandBytes = 200 << 10
	// entryOverhead is an upper bound on the bytes that a command uses for an entry's ID and filter length.
	entryOverhead = 16
)

var (
	errEarlierFailure = mq.Errorf(mq.InternalError, "an earlier publish to the stream has failed")
	errMalformedEntry = mq.Errorf(mq.PreconditionFailed, "an entry of the publish is malformed")
)

// Append implements mq.Stream.
//
// No entry may be stored after an earlier one was lost: its ID would make the publisher's retry look like a
// duplicate. The outbox can fail a message in these ways:
//   - Enqueue returns an error, or the outbox ends. Nothing more is enqueued.
//   - The deadline passes for a message in a batch. The batch stays in the outbox, so nothing is lost.
//   - A message in parts is dropped or refused. The next command waits for its outcome.
//   - The leader cannot read a batch. The outbox drops all later ones, and breaks the chain.
//   - A later publisher has fenced this one. The stream refuses all later commands, too.
func (s *Stream) Append(ctx context.Context, reference string, entries []mq.StreamEntry, c mq.Confirmer, tag uint64) (err error) {
	defer func() {
		if err != nil {
			s.appendFailed.Store(true)
		}
	}()
	if err := cmp.Or(checkName(reference), checkEntries(entries)); err != nil {
		return err
	}
	if err := s.admitAppend(ctx); err != nil {
		return err
	}
	o, err := s.client.Outboxes.Open(s.queue.Group)
	if err != nil {
		return err
	}
	result := &appendConfirmer{stream: s, confirmer: c, tag: tag}
	result.remaining.Store(1)
	for len(entries) > 0 {
		n, bytes := nextCommandSize(entries)
		if err := s.sendCommand(ctx, o, reference, entries[:n], bytes, result); err != nil {
			return s.client.Peers.ClientError(ctx, s.queue.Group, err)
		}
		entries = entries[n:]
	}
	if s.user.Touch != nil {
		s.user.Touch(o)
	} else {
		o.Flush()
	}
	result.Confirm(0, mq.Confirmed)
	return nil
}

// checkEntries returns an error for malformed entries. Replicas would ignore such an entry, yet the publish
// would be confirmed.
func checkEntries(entries []mq.StreamEntry) error {
	for i := range entries {
		if _, rest, ok := chunk.SplitEntry(entries[i].Entry); !ok || len(rest) > 0 {
			return errMalformedEntry
		}
	}
	return nil
}

// BlockedReason returns why the stream takes no messages for now, or "". The stream protocol looks for it at run time.
func (s *Stream) BlockedReason() string { return s.client.Alarms.Blocked.Reason(s.queue.ID) }

// admitAppend waits for alarms and for the routing lease, and checks the permission under that lease.
func (s *Stream) admitAppend(ctx context.Context) error {
	c := s.client
	if s.appendFailed.Load() {
		return errEarlierFailure
	}
	if c.Alarms.Raised() || c.Alarms.Blocked.Blocks(s.queue.ID) {
		targets := []route.Target{{Group: s.queue.Group, Queues: []mq.QueueID{s.queue.ID}}}
		if err := c.Alarms.AwaitAlarms(ctx, targets, func(string) { s.flush() }); err != nil {
			return err
		}
	}
	if !c.Meta.Lease.CheckAndKeepAlive() {
		s.flush()
		if err := c.Meta.Lease.Await(ctx); err != nil {
			return err
		}
	}
	v := c.Meta.View()
	if v.QueueByID(s.queue.ID) == nil {
		return s.notFound()
	}
	if err := s.checkOpen(); err != nil || s.user.Access == nil {
		return err
	}
	return s.user.Access.AllowAppend(v, s.queue.Name)
}

// flush sends the session's earlier messages, which must not wait for a blocked one.
func (s *Stream) flush() {
	if s.user.Flush != nil {
		s.user.Flush()
	}
}

// nextCommandSize returns the number of entries in the next command, and an upper bound on their size.
func nextCommandSize(entries []mq.StreamEntry) (n, bytes int) {
	for ; n < len(entries); n++ {
		size := entryOverhead + len(entries[n].Filter) + len(entries[n].Entry)
		if n > 0 && bytes+size > commandBytes {
			break
		}
		bytes += size
	}
	return n, bytes
}

func (s *Stream) sendCommand(ctx context.Context, o *outbox.Sender, reference string, entries []mq.StreamEntry, bytes int, result *appendConfirmer) error {
	if s.appendFailed.Load() {
		return errEarlierFailure
	}
	pool := s.client.Peers.Buffers()
	m := s.commandMessage(stream.Publish(pool.Get(bytes+len(reference)+2*entryOverhead), reference, entries))
	defer pool.Put(m.Content)
	m.Chain, m.Claim = &s.chain, s.newClaim(s.sender, chunk.Hash(reference))
	result.remaining.Add(1)
	if !s.client.Outboxes.Large(m.Content) {
		return o.Enqueue(ctx, m, outbox.Waiter{Confirm: result})
	}
	s.flush()
	if reference == "" {
		return o.Enqueue(ctx, m, outbox.Waiter{Confirm: result})
	}
	outcome, err := sendAndAwait(ctx, o, m)
	if err == nil {
		result.Confirm(0, outcome)
	}
	return err
}

type outcomeChan chan mq.Outcome

func (a outcomeChan) Confirm(_ uint64, o mq.Outcome) { a <- o }

// appendConfirmer combines the outcomes of the commands of one Append. Append holds one extra count in
// remaining and releases it only on success, so no outcome is reported if Append returns an error.
type appendConfirmer struct {
	stream      *Stream
	remaining   atomic.Int32
	anyRejected atomic.Bool
	confirmer   mq.Confirmer // may be nil
	tag         uint64
}

func (j *appendConfirmer) Confirm(_ uint64, o mq.Outcome) {
	if o != mq.Confirmed {
		j.stream.appendFailed.Store(true)
		j.anyRejected.Store(true)
	}
	switch {
	case j.remaining.Add(-1) > 0 || j.confirmer == nil:
	case j.anyRejected.Load():
		j.confirmer.Confirm(j.tag, mq.Rejected)
	default:
		j.confirmer.Confirm(j.tag, mq.Confirmed)
	}
}
