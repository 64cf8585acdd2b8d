package queue

import (
	"encoding/binary"
	"testing"
)

func TestApplyMalformedDueTime(t *testing.T) {
	for _, payload := range [][]byte{
		nil, {1, 1}, {1, 1, 1, 1, 1}, {1, 1, 0, 1, 1, 0}, {1, 1, 1, 0, 0, 5}, {1, 1, 1, 0, 1, 5, 7}, {1, 2, 1, 0, 1, 5, 1, 0, 1},
		binary.AppendUvarint([]byte{1, 1, 1, 0, 1}, dueTimeMax+1),
	} {
		entry := append(AppendEntry(nil, term, 0), partReturnDelayed, byte(len(payload)))
		if New().Apply(term, append(entry, payload...), &Effects{}) == nil {
			t.Errorf("%v was applied", payload)
		}
	}
}

func TestRestoreRejectsDueTimeInOlderVersion(t *testing.T) {
	s := New()
	apply(t, s, appendPlainBatch(nil, Origin{1, 1, 1}, enqueueOps(1, 1)), AppendReturnDelayed(nil, 1, []Returned{{1, 1, 0, 1, 77}}))
	const noNodes, oneQueue, noWindows = 0, 1, 0
	q := s.Queue(1)
	b := append(q.appendNotes(q.appendTo([]byte{versionDue, noNodes, oneQueue})), noWindows)
	if err := New().Restore(b); err != nil {
		t.Fatal(err)
	}

	b[0] = versionWindows
	if New().Restore(b) == nil {
		t.Error("Restore accepted a due time in a version without them")
	}
}

// The return with the highest count sets the due time, even if returns are reordered or repeated.
func TestDueTimeIndependentOfReturnOrder(t *testing.T) {
	first, second := []Returned{{1, 1, 1, 1, 9000}}, []Returned{{1, 1, 1, 2, 3000}}
	for _, order := range [][][]Returned{{first, second}, {second, first}, {first, second, first, second}, {first, first, second, second, first}} {
		s := New()
		apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(1, 1)))
		for _, returned := range order {
			apply(t, s, AppendReturnDelayed(nil, 1, returned))
		}
		if got := s.Queue(1).DueTime(1); got != 3000 {
			t.Errorf("%v: due time = %d, want 3000", order, got)
		}
	}
}
