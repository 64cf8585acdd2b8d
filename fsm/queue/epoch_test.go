package queue

import "testing"

func TestEpochNeverFalls(t *testing.T) {
	l := newLogWithMessages(t, 1)
	l.apply(AppendEpoch(nil, 1, 7), AppendEpoch(nil, 1, 3))
	if got := restoreCopy(t, l.s).Queue(1).Epoch(); got != 7 {
		t.Errorf("epoch = %d, want 7", got)
	}
}

func TestProgressSurvivesSnapshot(t *testing.T) {
	l := newLogWithMessages(t, 3)
	l.apply(AppendEpoch(nil, 1, 1))
	other := newLogWithMessages(t, 3)
	other.apply(AppendEpoch(nil, 1, 1))
	l.applyBatch(AppendKeep(AppendKeep(nil, 1, 3, 3, 3), 1, 2, 9, 1))
	other.applyBatch(AppendKeep(nil, 1, 2, 9, 1))
	restored := restoreCopy(t, l.s)
	if q := restored.Queue(1); q.Count() != 3 || q.Note(1).Progress != 0 || q.Note(2).Progress != 1 || q.Note(3).Progress != 3 {
		t.Errorf("%d messages with the notes %v, %v and %v; want the progress 0, 1 and 3", q.Count(), q.Note(1), q.Note(2), q.Note(3))
	}
	if restored.Digest() != l.s.Digest() || l.s.Digest() == other.s.Digest() {
		t.Error("the digest does not follow the progress")
	}
}

func TestUnreserveIsVoidInLaterTerm(t *testing.T) {
	l := newLogWithMessages(t, 3)
	l.apply(AppendReserve(nil, 1, 100))
	for _, c := range []struct{ term, want uint64 }{{6, 100}, {5, 2}} {
		if err := l.s.Apply(c.term, AppendUnreserve(AppendEntry(nil, 5, 0), 1, 2), &Effects{}); err != nil {
			t.Fatal(err)
		}
		if got := uint64(l.s.Queue(1).HighWater()); got != c.want {
			t.Errorf("logged in term %d, the high-water mark is %d, want %d", c.term, got, c.want)
		}
	}
}
