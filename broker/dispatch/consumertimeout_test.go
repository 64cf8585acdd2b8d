package dispatch

import (
	"slices"
	"testing"

	"warren/mq"
)

func TestRequeueTimedOut(t *testing.T) {
	q, l := New(false), newLiveSet(4)
	withTimeout, withoutTimeout := key(1, 1), key(2, 1)
	attach(t, q, Consumer{Key: withTimeout, Timeout: 10, Prefetch: 1}, Consumer{Key: withoutTimeout, Prefetch: 2})
	q.SetTime(1)
	wantSeqs(t, "up to prefetch", drain(q, l, noLimit), 1, 2, 3)
	requeueAt := func(now uint32) (requeued []mq.Seq, next uint32) {
		q.SetTime(now)
		next, _ = q.RequeueTimedOut(func(k Key, seq mq.Seq) {
			if k != withTimeout {
				t.Errorf("requeued %d from %v, which has no timeout", seq, k)
			}
			requeued = append(requeued, seq)
		})
		return requeued, next
	}
	if requeued, next := requeueAt(11); requeued != nil || next != 12 {
		t.Errorf("requeued %v, next = %d; want none, 12", requeued, next)
	}
	if requeued, next := requeueAt(12); !slices.Equal(requeued, []mq.Seq{1}) || next != 0 {
		t.Errorf("requeued %v, next = %d; want [1], 0", requeued, next)
	}
	redeliveries := drain(q, l, noLimit)
	wantSeqs(t, "after the timeout", redeliveries, 1)
	if !redeliveries[0].redelivered {
		t.Error("redelivered = false, want true")
	}
	q.MarkSettling(1)
	if requeued, _ := requeueAt(100); requeued != nil {
		t.Errorf("requeued settling messages %v", requeued)
	}
}

func TestTimeoutDeferredWhileSuspended(t *testing.T) {
	q, l := New(false), newLiveSet(1)
	attach(t, q, Consumer{Key: key(1, 1), Timeout: 1})
	q.SetTime(1)
	drain(q, l, noLimit)
	q.Suspend(1, true)
	q.SetTime(50)
	if next, pending := q.RequeueTimedOut(func(Key, mq.Seq) { t.Error("requeued while suspended") }); !pending || next != 51 {
		t.Errorf("RequeueTimedOut = %d, %v, want 51, true", next, pending)
	}
	q.Suspend(1, false)
	n := 0
	q.RequeueTimedOut(func(Key, mq.Seq) { n++ })
	if n != 1 {
		t.Errorf("%d requeued, want 1", n)
	}
}

func TestNoCheckoutTimesBeforeSetTime(t *testing.T) {
	q, l := New(false), newLiveSet(10)
	attach(t, q, Consumer{Key: key(1, 1)})
	drain(q, l, noLimit)
	if _, pending := q.RequeueTimedOut(func(Key, mq.Seq) { t.Error("unexpected requeue") }); pending || q.checkoutTimes != nil {
		t.Error("checkout times recorded before SetTime")
	}
}

// A queue that may hold no message accepts a publish only for a consumer with credit.
func TestConsumerOnProbationHasCredit(t *testing.T) {
	q := New(false)
	q.SetTime(1)
	attach(t, q, Consumer{Key: key(1, 1), Timeout: 10, Prefetch: 10})
	q.RecordTimeout(key(1, 1), 1)
	if q.Credit() != 1 {
		t.Errorf("Credit() = %d, want 1", q.Credit())
	}

	q.RecordResponse(key(1, 1), Response{Overdue: 1})
	if q.Credit() != 9 {
		t.Errorf("after a settlement in time, Credit() = %d, want 9", q.Credit())
	}
}

func TestResponseThatCrossesATimeoutFreesOnlyItsOwnPlace(t *testing.T) {
	q, k := New(false), key(1, 1)
	attach(t, q, Consumer{Key: k, Timeout: 10, Prefetch: 2})
	for _, now := range []uint32{12, 15} {
		q.SetTime(now)
		q.RecordTimeout(k, 1)
	}

	q.RecordResponse(k, Response{Late: 1, Overdue: 0, LastTimeout: 12})
	if q.Credit() != 1 {
		t.Errorf("Credit() = %d, want 1", q.Credit())
	}
}

func TestOverdueDeliveryKeepsItsPlaceUnderANewLeader(t *testing.T) {
	q := New(false)
	q.SetTime(1)
	attach(t, q, Consumer{Key: key(1, 1), Timeout: 10, Prefetch: 3, Overdue: 2})
	if q.Credit() != 1 {
		t.Errorf("Credit() = %d, want 1", q.Credit())
	}
}

// reviewAt makes a review, and returns the consumers' credit.
func reviewAt(q *Queue, now uint32) int {
	q.SetTime(now)
	q.ReviewProbations()
	return q.Credit()
}

func TestDeliveriesAreForgottenTenTimeoutsAfterTheLatest(t *testing.T) {
	q, k := New(false), key(1, 1)
	q.SetTime(1)
	attach(t, q, Consumer{Key: k, Timeout: 10, Prefetch: 2, Overdue: 1})
	q.SetTime(1000)
	q.RecordTimeout(k, 1)

	if early, late := reviewAt(q, 1099), reviewAt(q, 1100); early != 0 || late == 0 {
		t.Errorf("the credit is %d before ten timeouts have passed, and then %d", early, late)
	}
}

func TestOverdueDeliveryKeepsItsPlaceWhileAnotherConsumerWorks(t *testing.T) {
	q := New(false)
	q.SetTime(1)
	attach(t, q, Consumer{Key: key(1, 1), Timeout: 10, Prefetch: 1, TimedOut: true, Overdue: 1}, Consumer{Key: key(1, 2), Timeout: 10, Prefetch: 5})

	if credit := reviewAt(q, 1000); credit != 5 {
		t.Errorf("the credit is %d, want only the 5 of the other consumer", credit)
	}
}

func TestStandbyDoesNotKeepAFullActiveConsumerWaiting(t *testing.T) {
	q, active := New(true), key(1, 1)
	q.SetTime(1)
	attach(t, q, Consumer{Key: active, Timeout: 10, Prefetch: 2, Overdue: 1}, Consumer{Key: key(1, 2), Timeout: 10})
	q.SetPrefetch(active, 1)

	if reviewAt(q, 101) == 0 {
		t.Error("the queue has stopped")
	}
}

func TestConsumerIsJudgedForgetfulWhileItsChannelPausesIt(t *testing.T) {
	q, k := New(false), key(1, 1)
	q.SetTime(1)
	attach(t, q, Consumer{Key: k, Timeout: 10, Prefetch: 1, TimedOut: true, Overdue: 1})
	q.SetPrefetch(k, mq.NoCredit)
	reviewAt(q, 101)

	q.SetPrefetch(k, 1)
	if q.Credit() != 1 {
		t.Errorf("Credit() = %d, want 1", q.Credit())
	}
}
