package queue

import (
	"testing"

	"warren/mq"
)

func TestARecurrenceStepIsAppliedOnce(t *testing.T) {
	s, content := New(), mq.NewContent("", "q", []byte{0, 0}, 0)
	s.enqueue(1, 0, &enqueue{content: content, expiryMs: ScheduledFor(1000)}, nil, false, &Effects{})

	apply := func(seq mq.Seq, step uint32, nextMs int64) (enqueued int) {
		var fx Effects
		part := AppendRecurrence(nil, Recurrence{Queue: 1, Seq: seq, Step: step, NextMs: nextMs, Occurrence: mq.Stored{Content: content}})
		if err := s.Apply(1, append(AppendEntry(nil, 1, 1), part...), &fx); err != nil {
			t.Fatal(err)
		}
		return len(fx.Enqueued)
	}

	if n := apply(1, 1, 2000) + apply(1, 1, 2500); n != 1 || s.Queue(1).DueTime(1) != 2000 {
		t.Errorf("a repeated step has enqueued %d messages, and the next is due at %d", n, s.Queue(1).DueTime(1))
	}
	if n := apply(9, 1, 2000); n != 0 {
		t.Errorf("a message that is gone has enqueued %d", n)
	}
}
