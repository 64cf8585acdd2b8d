package queue

import (
	"testing"

	"warren/mq"
)

func TestFlushSplitsEffects(t *testing.T) {
	const messages = 3 * flushMessages
	var ops []byte
	for range messages {
		ops = AppendEnqueue(ops, []mq.QueueID{1, 2}, 0, 0, 0, mq.NewContent("", "q", []byte{0, 0}, 0))
	}
	entry := AppendBatch(AppendEntry(nil, 1, 0), Origin{Node: 1, Incarnation: 1, Seq: 1}, ops)
	unflushed, flushing, fx, flushed := New(), New(), Effects{}, 0
	fx.Flush = func() {
		if flushed += len(fx.Enqueued); len(fx.Results) > 0 || len(fx.Enqueued) > flushMessages {
			t.Errorf("a flush has %d results and %d messages", len(fx.Results), len(fx.Enqueued))
		}
		if got := flushing.Queue(2).Count(); got != uint64(flushed/2) {
			t.Errorf("the second queue has %d messages after %d effects", got, flushed)
		}
	}
	if err := unflushed.Apply(1, entry, &Effects{}); err != nil {
		t.Fatal(err)
	}
	if err := flushing.Apply(1, entry, &fx); err != nil {
		t.Fatal(err)
	}
	if flushed == 0 || flushed+len(fx.Enqueued) != 2*messages || len(fx.Results) != 1 || unflushed.Digest() != flushing.Digest() {
		t.Errorf("flushed = %d, remaining = %d, results = %v; want every message reported once, one result and equal digests", flushed, len(fx.Enqueued), fx.Results)
	}
}
