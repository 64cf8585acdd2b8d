package dispatch

import (
	"slices"
	"testing"

	"warren/broker/dispatch/keyorder"
	"warren/fsm/queue"
	"warren/mq"
)

// covered returns the live seqs that a next leader would flag.
func covered(q *Queue, l *liveSet, marks queue.Marks) (seqs []mq.Seq) {
	for seq, ok := l.Next(1); ok; seq, ok = l.Next(seq + 1) {
		if q.Covers(marks, seq) {
			seqs = append(seqs, seq)
		}
	}
	return seqs
}

func wantCovered(t *testing.T, q *Queue, l *liveSet, deliveries int, want ...mq.Seq) {
	t.Helper()
	got := covered(q, l, q.WantedMarks(l, l.last, deliveries))
	if !slices.Equal(got, want) {
		t.Errorf("the marks for %d deliveries cover %v, want %v", deliveries, got, want)
	}
}

func TestMarksCountLiveMessages(t *testing.T) {
	q, l := New(false), newLiveSet(10)
	l.settle(q, 1, 2, 5, 6)
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 1})
	drain(q, l, noLimit)

	wantCovered(t, q, l, 0, 3)
	wantCovered(t, q, l, 2, 3, 4, 7)
	if got := q.WantedMarks(l, l.last, 8).Highest(); got != 13 {
		t.Errorf("the mark for five messages and three that are to come is %d, want 13", got)
	}
}

func TestMarksFollowTheOrderOfRanks(t *testing.T) {
	r := newRanked(5, 5, 1, 5, 1, 3, 1)
	attach(t, r.Queue, Consumer{Key: key(1, 1), Prefetch: 1})
	drain(r.Queue, r.live, noLimit)

	wantCovered(t, r.Queue, r.live, 0, 3)
	wantCovered(t, r.Queue, r.live, 1, 3, 5)
	wantCovered(t, r.Queue, r.live, 4, 1, 3, 5, 6, 7)
}

func TestMarksKeepTheLowerRankApartAfterTheHigherIsEmpty(t *testing.T) {
	r := newRanked(5, 5, 5, 1)
	attach(t, r.Queue, Consumer{Key: key(1, 1), Prefetch: 2})
	drain(r.Queue, r.live, noLimit)
	r.live.settle(r.Queue, 4)

	wantCovered(t, r.Queue, r.live, 0, 1)
}

func TestNothingIsHandedOutAboveTheMarkOfItsRank(t *testing.T) {
	r := newRanked(5, 5, 1)
	attach(t, r.Queue, Consumer{Key: key(1, 1), Prefetch: 10})
	marks := r.WantedMarks(r.live, r.live.last, 2)
	r.LimitRanks(marks)

	wantSeqs(t, "within the marks", drain(r.Queue, r.live, marks.Highest()), 3, 1)
	if seq, ok := r.Awaited(r.live, marks); !ok || seq != 2 {
		t.Errorf("Awaited = %d, %v; want 2", seq, ok)
	}
}

func TestMarksCoverWhatAnEarlierLeaderMayHaveDelivered(t *testing.T) {
	r := newRanked(5, 5, 5, 1, 1)
	r.InheritHighWater(5)
	wantCovered(t, r.Queue, r.live, 0, 1, 2, 3, 4, 5)

	r.InheritUndelivered([]Range{{2, 3}, {5, 5}}, r.live)
	wantCovered(t, r.Queue, r.live, 0, 1, 4)
}

func TestMarksOmitMessagesThatOnlyWaitForTheirKeys(t *testing.T) {
	l := newLiveSet(100)
	q := NewKeyed(l, 1)
	for seq := range mq.Seq(100) {
		q.AddKeyed(seq+1, keyorder.Key(1+seq%2))
	}
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 3})
	drain(q, l, noLimit)

	wantCovered(t, q, l, q.Capacity(), 1, 2, 3)
}
