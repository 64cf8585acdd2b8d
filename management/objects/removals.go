package objects

import (
	"bytes"

	"warren/management/api"
)

// removalFamily counts each queue's removed messages by reason. Counters that are 0 have no series, so unused
// queues add nothing to a scrape.
const removalFamily = "queue_removal_metrics"

// usedQueue is a queue that has accepted messages.
type usedQueue struct {
	row int // index in the table of queues, which holds the queue's labels
	api.Removals
}

// writeRemovals writes removalFamily.
func writeRemovals(w *writer, t *table[api.LedQueue], queues []usedQueue) {
	const enqueued, removed = "queue_messages_enqueued_total", "queue_messages_removed_total"
	w.writeHeader(enqueued, counter, "Messages accepted by the queue")
	for i := range queues {
		w.writeUint(enqueued, t.labelsOf(queues[i].row), queues[i].Enqueued())
	}
	w.writeHeader(removed, counter, "Messages removed from the queue, by reason")
	for i := range queues {
		labels := bytes.TrimSuffix(t.labelsOf(queues[i].row), []byte("}"))
		for reason, n := range queues[i].Reasons() {
			w.labelBuf = append(append(append(w.labelBuf[:0], labels...), `,reason="`...), reason...)
			w.writeUint(removed, append(w.labelBuf, `"}`...), n)
		}
	}
}
