package shard

import (
	"io"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/shard/snapshot"
	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
)

// In a stream group, queue.State removes duplicates as in any group, and passes every message on to
// the streams instead of keeping it. The leader's queues therefore stay empty, and it never dispatches.

// Streams returns the streams of a stream group, and nil for any other group.
func (s *Replica) Streams() *streamlog.Replica { return s.streams }

func (s *Replica) attachStreams(streams *streamlog.Replica) {
	s.streams = streams
	s.state.SetStreamMode()
	streams.OnDamage(s.reportDamage)
}

// applyStreamsLocked runs before the results of an entry are sent, so that a request which follows a
// confirm finds the message in the state.
func (s *Replica) applyStreamsLocked(e *peer.LogEntry) {
	s.streams.Apply(stream.LogEntry{Term: e.Term, Index: e.Index, NowMs: queue.EntryTime(e.Data)}, &s.effects)
	if l := s.leader; l != nil {
		s.streams.EachPublished(l.countStreamed)
	}
}

// countStreamed counts the messages that a stream has stored.
func (l *leader) countStreamed(id mq.QueueID, messages uint64) {
	if q := l.findQueue(id); q != nil {
		q.stats.Publish += messages
		l.statistics.markChanged(q)
	}
}

// appendStreamDeletions appends a delete operation for each erased stream to which the validated batch ops
// adds messages. Such a batch would recreate the stream at offset 0, and a node with old metadata would
// deliver the new messages under offsets that earlier messages had. A deletion in the same entry removes them
// before they can be read. A stream in the trash takes the messages, and has them if it is restored.
func appendStreamDeletions(dst []byte, view *meta.View, ops []byte) []byte {
	var seen []mq.QueueID
	_ = queue.CheckOps(ops, func(op queue.Op) {
		for _, id := range op.Queues {
			if isStreamErased(view, id) && !slices.Contains(seen, id) {
				dst, seen = queue.AppendDelete(dst, id), append(seen, id)
			}
		}
	})
	return dst
}

// LeasedTerm returns the term in which this node leads, and its start, if the node holds the lease.
func (s *Replica) LeasedTerm() (term uint64, began time.Time, ok bool) {
	s.withLeader(func(l *leader) { term, began, ok = l.term, l.termStart, l.log.Lease() })
	return term, began, ok
}

// serveStream responds to a query about a stream. It needs the lease: a stale publishing ID would make
// a publisher reuse IDs, and its new messages would be dropped as duplicates.
func (l *leader) serveStream(a peer.Request, rec *meta.Queue, name string) {
	switch {
	case l.streams == nil:
		a.Fail(peer.ErrFrame)
	case !l.log.Lease():
		a.TryAgain()
	default:
		a.OK(streamlog.CallQuery, l.streams.Query(rec.ID, name))
	}
}

type capturedStreams struct {
	state   [][]byte
	streams *streamlog.Capture
	shard   *Replica
}

func (s *Replica) captureStreamsLocked() (peer.LogSnapshot, error) {
	state, err := s.state.Capture().Encode()
	if err != nil {
		return nil, err
	}
	streams, err := s.streams.Capture()
	if err != nil {
		return nil, err
	}
	return &capturedStreams{state, streams, s}, nil
}

// WriteTo implements peer.Snapshot.
func (c *capturedStreams) WriteTo(w io.Writer) (int64, error) {
	if err := c.shard.checkUndamaged(); err != nil {
		return 0, err
	}
	return snapshot.WriteStreams(w, c.state, c.streams)
}

// Release implements peer.Snapshot.
func (c *capturedStreams) Release() { c.streams.Release() }

func (s *Replica) restoreStreams(in *snapshot.Reader) error {
	streams, err := in.ReadStreams(s.streams)
	if err != nil {
		return err
	}
	defer streams.Close()
	in.State.SetStreamMode()
	s.lockForRestore()
	defer s.mu.Unlock()
	streams.Install()
	s.installLocked(in.State)
	return nil
}
