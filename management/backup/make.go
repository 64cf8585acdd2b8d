package backup

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

// Cluster is what a backup is made of.
type Cluster interface {
	// View is the newest metadata that the node has applied.
	View() *meta.View
	// Capture holds on to what is in all durable queues, each group's at one moment.
	Capture(ctx context.Context) (api.Captured, error)
}

// Begin captures a cluster. What can go wrong before anything is written does so here.
func Begin(ctx context.Context, source Cluster, cluster, version string) (*Making, error) {
	all, err := source.Capture(ctx)
	if err != nil {
		return nil, err
	}
	// The view is newer than what was captured: it has all of those queues but the deleted ones.
	m := &Making{captured: all, view: source.View()}
	d := definitions.OfBackup(m.view)
	d.RabbitMQ, d.Product, d.Version, d.Format, d.ClusterName = mq.RabbitMQVersion, "Warren", version, "cluster", cluster
	if m.definitions, err = json.Marshal(d); err == nil && len(m.definitions) > payloadBytesMax {
		err = api.Refused(api.ExitData, "the definitions are %d MiB, but a backup can hold at most %d MiB of definitions", len(m.definitions)>>20, payloadBytesMax>>20)
	}
	if err != nil {
		all.Close(ctx)
		return nil, err
	}
	return m, nil
}

// Making is a backup that is being made.
type Making struct {
	captured    api.Captured
	view        *meta.View
	definitions []byte
}

// Close lets go of what was captured.
func (m *Making) Close(ctx context.Context) { m.captured.Close(ctx) }

// Write writes the backup. If it returns an error, what it has written has no end, and no
// Reader takes it for a backup.
func (m *Making) Write(ctx context.Context, out io.Writer) (messages uint64, err error) {
	w := NewHead(time.Now().UnixMilli(), hasStreams(m.view)).Writer(out)
	if err := w.Definitions(m.definitions); err != nil {
		return 0, err
	}
	last, known := mq.QueueID(0), false
	// begin writes a queue's record before its first message. It returns false if the queue has been
	// deleted since, or keeps nothing that can be restored.
	begin := func(id mq.QueueID) bool {
		if id != last {
			q := queueOf(m.view.QueueByID(id))
			if last, known = id, q != nil; known {
				_ = w.Queue(q) // the next record returns the same error
			}
		}
		return known
	}
	// Streams come first, because a restored queue may send dead letters to a stream, and a stream
	// that has other messages cannot be restored.
	err = m.captured.EachPart(ctx, func(id mq.QueueID, p stream.Part) error {
		if !begin(id) {
			return nil
		}
		return w.Part(p)
	})
	if err == nil {
		err = m.captured.Each(ctx, func(id mq.QueueID, x *mq.Stored) error {
			if !begin(id) {
				return nil
			}
			return w.Message(x)
		})
	}
	if err != nil {
		w.Break(err)
		return 0, err
	}
	return w.End()
}

func hasStreams(v *meta.View) bool {
	for q := range v.AllQueues() {
		if q.IsStream() {
			return true
		}
	}
	return false
}

// queueOf is a queue as a backup names it, nil if its messages are not in one.
func queueOf(q *meta.Queue) *Queue {
	if q == nil {
		return nil
	}
	x := &Queue{ID: uint64(q.ID), VHost: q.VHost, Name: q.Name}
	switch q.Role {
	case meta.ClientQueue:
		if q.IsStream() {
			x.Keeps = KeepsStream
		}
	case meta.KeepsDelayed:
		x.Keeps = KeepsDelayed
	case meta.KeepsRecent:
		x.Keeps = KeepsRecent
	default:
		return nil
	}
	return x
}

// Find is the queue of a cluster that takes the messages of one in a backup, nil if there is
// none. It may be a stream where the backup has a queue, or the reverse.
func (q *Queue) Find(v *meta.View) *meta.Queue {
	if q.Keeps.OfClient() {
		x := v.Queue(q.VHost, q.Name)
		if x != nil && (!x.Durable || x.Exclusive) {
			return nil // it ends with a node or a client
		}
		return x
	}
	x := v.InternalQueueOf(q.VHost, q.Name)
	if same := queueOf(x); same == nil || same.Keeps != q.Keeps {
		return nil
	}
	return x
}
