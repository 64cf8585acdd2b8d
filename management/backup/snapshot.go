package backup

import (
	"context"
	"encoding/json"
	"io"

	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

// Cluster is the source of a backup.
type Cluster interface {
	// Capture takes a snapshot of all durable queues. Each group is captured at a single point in time.
	// If some are unavailable, it returns UnavailableError, unless partial is set.
	Capture(ctx context.Context, partial bool) (Captured, error)
}

// Captured is a snapshot of the queues that were available.
type Captured interface {
	api.Captured
	// Omitted returns the queues and streams that were unavailable.
	Omitted() []*meta.Queue
	// Source describes the cluster. Begin adds what the View tells.
	Source() Source
	// Origin identifies the message that Each or EachPart is passing on, if it was captured at another position.
	Origin() *fork.Message
}

// Begin captures a cluster. It reports all errors that can occur before the first write. With partial,
// the backup omits the messages of unavailable queues.
func Begin(ctx context.Context, source Cluster, cluster, version string, partial bool) (*Snapshot, error) {
	captured, err := source.Capture(ctx, partial)
	if err != nil {
		return nil, err
	}
	// A newer view could lack a queue whose dead letters the capture has left in it.
	snapshot := &Snapshot{captured: captured, view: captured.View(), Omitted: queueRecords(captured.Omitted())}
	snapshot.Source = captured.Source()
	snapshot.Source.Level = snapshot.view.Level()
	d := describedFile{definitions.ExportForBackup(snapshot.view), snapshot.Source}
	d.RabbitMQ, d.Product, d.Version, d.Format, d.ClusterName = mq.RabbitMQVersion, "Warren", version, "cluster", cluster
	if snapshot.definitions, err = json.Marshal(d); err == nil && len(snapshot.definitions) > payloadBytesMax {
		err = api.Refused(api.ExitData, "the definitions are %d MiB, but a backup can hold at most %d MiB of definitions", len(snapshot.definitions)>>20, payloadBytesMax>>20)
	}
	if err != nil {
		captured.Close(ctx)
		return nil, err
	}
	return snapshot, nil
}

// Snapshot is a captured cluster, ready to be written as a backup.
type Snapshot struct {
	Omitted []Queue // the queues and streams whose messages the backup lacks
	Source  Source
	Clock   wallclock.Reading // dates the backup

	captured    Captured
	view        *meta.View
	definitions []byte
}

func (s *Snapshot) Close(ctx context.Context) { s.captured.Close(ctx) }

// Write writes the backup. After an error the output has no end record, so a Reader rejects it.
func (s *Snapshot) Write(ctx context.Context, out io.Writer) (messages uint64, err error) {
	h := NewHeader(s.Clock.NowMs(), hasStreams(s.view))
	h.Partial, h.MQTT = len(s.Omitted) > 0, hasCompactedQueues(s.view)
	w := h.Writer(out)
	if err := w.Definitions(s.definitions); err != nil {
		return 0, err
	}
	for i := range s.Omitted {
		if err := w.Omitted(&s.Omitted[i]); err != nil {
			return 0, err
		}
	}
	lastID, included := mq.QueueID(0), false
	// beginQueue writes a queue's record before each run of its messages. It returns false if the queue has been
	// deleted since the capture, or holds nothing that can be restored.
	beginQueue := func(id mq.QueueID) bool {
		if id != lastID {
			q := queueRecord(s.view.QueueByID(id))
			if lastID, included = id, q != nil; included {
				_ = w.Queue(q) // the next record returns the same error
			}
		}
		return included
	}
	// Streams come first, because a restored queue may send dead letters to a stream, and a stream
	// that has other messages cannot be restored.
	err = s.captured.EachPart(ctx, func(id mq.QueueID, p stream.Part) error {
		if !beginQueue(id) {
			return nil
		}
		s.writeOrigin(w)
		return w.Part(p)
	})
	if err == nil {
		err = s.captured.Each(ctx, func(id mq.QueueID, x *mq.Stored) error {
			if !beginQueue(id) {
				return nil
			}
			s.writeOrigin(w)
			return w.Message(x)
		})
	}
	if err != nil {
		w.Abort(err)
		return 0, err
	}
	return w.End()
}

func (s *Snapshot) writeOrigin(w *Writer) {
	if origin := s.captured.Origin(); origin != nil {
		_ = w.Origin(origin) // the next record returns the same error
	}
}

func hasStreams(v *meta.View) bool {
	for q := range v.AllQueues() {
		if q.IsStream() {
			return true
		}
	}
	return false
}

func hasCompactedQueues(v *meta.View) bool {
	for range v.CompactedQueues() {
		return true
	}
	return false
}

// queueRecord returns the backup's record for a queue, or nil if its messages are not backed up.
func queueRecord(q *meta.Queue) *Queue {
	if q == nil {
		return nil
	}
	x := &Queue{ID: uint64(q.ID), VHost: q.VHost, Name: q.Name}
	switch q.Role {
	case meta.ClientQueue:
		if q.IsStream() {
			x.Kind = KindStream
		}
	case meta.RoleDelayed:
		x.Kind = KindDelayed
	case meta.RoleRecentHistory:
		x.Kind = KindRecentHistory
	case meta.RoleCompacted:
		x.Kind = KindMQTT
	default:
		return nil
	}
	return x
}

// Find returns the queue in v that receives the messages of q, or nil. It may be a stream where the backup
// has a queue, or the reverse. A compacted queue is created by its first write, so its record has only names.
func (q *Queue) Find(v *meta.View) *meta.Queue {
	if q.Kind == KindMQTT {
		if v.VHost(q.VHost) == nil {
			return nil
		}
		return &meta.Queue{VHost: q.VHost, Name: q.Name, Role: meta.RoleCompacted}
	}
	if q.Kind.IsQueueOrStream() {
		x := v.Queue(q.VHost, q.Name)
		if x != nil && (!x.Durable || x.Exclusive) {
			return nil // it would be lost with its node or client
		}
		return x
	}
	x := v.InternalQueueOf(q.VHost, q.Name)
	if record := queueRecord(x); record == nil || record.Kind != q.Kind {
		return nil
	}
	return x
}
