package objects

import (
	"bytes"
	"strconv"

	"warren/management/api"
	"warren/mq"
)

// waitFamily has a histogram for each queue that has delivered messages. RabbitMQ has no such metric.
const waitFamily = "queue_wait_metrics"

// WaitHelp describes the histograms of mq.WaitTimes.
const WaitHelp = "Time from a message's arrival in its queue to its first delivery, to about a second"

// waitedQueue is a queue that has delivered messages.
type waitedQueue struct {
	row int // as in usedQueue
	mq.WaitTimes
}

// writeWaits writes waitFamily.
func writeWaits(w *writer, t *table[api.LedQueue], queues []waitedQueue) {
	const name = "queue_wait_seconds"
	w.writeHeader(name, "histogram", WaitHelp)

	for i := range queues {
		q, labels := &queues[i], t.labelsOf(queues[i].row)
		writeBucket := func(bound string, count uint64) {
			w.labelBuf = append(append(append(w.labelBuf[:0], bytes.TrimSuffix(labels, []byte("}"))...), `,le="`...), bound...)
			w.writeUint(name+"_bucket", append(w.labelBuf, `"}`...), count)
		}

		for bound, count := range q.Buckets() {
			writeBucket(strconv.FormatFloat(bound, 'f', -1, 64), count)
		}
		writeBucket("+Inf", q.Count())
		w.writeFloat(name+"_sum", labels, q.Seconds())
		w.writeUint(name+"_count", labels, q.Count())
	}
}
