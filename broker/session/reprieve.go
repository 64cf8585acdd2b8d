package session

import (
	"context"
	"maps"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// The end of a consumer that the broker has interrupted does not delete a durable auto-delete queue, because its
// application will reconnect. The queue's leader limits that reprieve; see shard.ReprieveTime.

// MarkInterrupted keeps the end of the session's consumers from deleting durable auto-delete queues at once.
func (s *Session) MarkInterrupted() { s.interrupted.Store(true) }

// isInterrupted also covers the node's own links, which end their consumers themselves when it stops or is drained.
func (s *Session) isInterrupted() bool {
	h := s.home
	isStopping := h.stopping != nil && h.stopping()
	return s.interrupted.Load() || isStopping || h.meta.View().InMaintenance(h.peers.Self())
}

// recordGeneratedName remembers a name that the server has made from x-name-prefix. It looks like any other.
func (s *Session) recordGeneratedName(d mq.QueueDeclare, name string) {
	mayGetReprieve := d.Durable && d.AutoDelete && !d.Exclusive
	if d.Name == "" && mayGetReprieve {
		s.generatedNames.Store(name, true)
	}
}

// allowsReprieve reports whether the application of a new consumer could return to its queue. One that had the server
// name the queue asks for a new name when it reconnects. A transient queue may yet become durable, so its leader decides.
func (s *Session) allowsReprieve(q *meta.Queue) bool {
	if q.Exclusive || !q.AutoDelete {
		return false
	}
	_, namedForSession := s.generatedNames.LoadAndDelete(q.Name)
	return !namedForSession && !q.HasGeneratedName()
}

// MarkConsumed records which durable auto-delete queues have consumers on this node; see meta.MarkConsumed. Call it about
// once a second, and before the node closes its clients.
func (h *Home) MarkConsumed(ctx context.Context) error {
	v := h.meta.View()
	if v.IsPassive() { // no declaration could void a mark
		return nil
	}

	var marks []meta.Op
	for _, id := range h.consumers.autoDeleteQueues() {
		q := v.QueueByID(id)
		if q != nil && !v.WasConsumed(q) && slices.ContainsFunc(h.consumers.listByQueue(id), (*consumer).isRunning) {
			marks = append(marks, meta.MarkConsumed(q))
		}
	}

	for chunk := range slices.Chunk(marks, meta.OpsMax) {
		if _, err := h.meta.Propose(ctx, chunk...); err != nil {
			return err
		}
	}
	return nil
}

func (r *consumers) autoDeleteQueues() []mq.QueueID {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Sorted(maps.Keys(r.byAutoDeleteQueue))
}

// isRunning reports whether a leader has attached the consumer, and its end has not begun.
func (c *consumer) isRunning() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.attached && c.endIndex == 0
}
