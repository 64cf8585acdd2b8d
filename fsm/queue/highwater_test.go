package queue

import (
	"reflect"
	"testing"

	"warren/mq"
)

func marksOf(byRank ...mq.Seq) Marks { return RankMarks(byRank) }

func wantMarks(t *testing.T, s *State, want Marks) {
	t.Helper()
	if got := s.Queue(1).Marks(); !reflect.DeepEqual(got, want) {
		t.Errorf("the marks are %v, want %v", got, want)
	}
}

func TestOperationsChangeTheMarkOfEachRank(t *testing.T) {
	for name, c := range map[string]struct {
		op   []byte
		want Marks
	}{
		"raise by rank": {AppendReserveMarks(nil, 1, marksOf(1, 9, 4)), marksOf(8, 9, 4)},
		"lower by rank": {AppendUnreserveMarks(nil, 1, marksOf(5, 9, 0)), marksOf(5, 2, 0)},
		"raise all":     {AppendReserve(nil, 1, 8), SameMark(8)},
		"lower all":     {AppendUnreserve(nil, 1, 3), marksOf(3, 2, 0)},
		"an epoch":      {AppendEpoch(nil, 1, 1), SameMark(8)},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLogWithMessages(t, 9)
			l.apply(AppendReserveMarks(nil, 1, marksOf(8, 2, 0)))
			l.apply(c.op)
			wantMarks(t, l.s, c.want)
		})
	}
}

func TestLoweringByRankIsVoidInLaterTerm(t *testing.T) {
	l := newLogWithMessages(t, 3)
	l.apply(AppendReserve(nil, 1, 3))
	if err := l.s.Apply(6, AppendUnreserveMarks(AppendEntry(nil, 5, 0), 1, marksOf(0, 1)), &Effects{}); err != nil {
		t.Fatal(err)
	}
	wantMarks(t, l.s, SameMark(3))
}

func TestRankMarksSurviveSnapshot(t *testing.T) {
	l, other := newLogWithMessages(t, 9), newLogWithMessages(t, 9)
	l.apply(AppendReserveMarks(nil, 1, marksOf(8, 2)))
	other.apply(AppendReserveMarks(nil, 1, marksOf(8, 3)))

	restored := restoreCopy(t, l.s)
	wantMarks(t, restored, marksOf(8, 2))
	if restored.Digest() != l.s.Digest() || l.s.Digest() == other.s.Digest() {
		t.Error("the digest does not follow the marks")
	}
}

func TestRankMarksMoveWithTheirQueue(t *testing.T) {
	l, destination := newLogWithMessages(t, 9), New()
	l.apply(AppendReserveMarks(nil, 1, marksOf(8, 2)))

	applyStep(t, destination, StepPrepare, 1, nil)
	applyStep(t, destination, StepCopy, 1, copyPayload(l.s, 1, 0))
	applyStep(t, destination, StepActivate, 1, l.s.AppendQueue(nil, 1, 7))

	wantMarks(t, l.s, marksOf(8, 2))
	wantMarks(t, destination, marksOf(7, 2))
	if restoreCopy(t, destination).Digest() != destination.Digest() {
		t.Error("the destination's snapshot restores another state")
	}
}
