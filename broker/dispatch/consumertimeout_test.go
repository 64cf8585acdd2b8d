package dispatch

import (
	"slices"
	"testing"

	"warren/mq"
)

func TestRequeueTimedOut(t *testing.T) {
	q, l := New(false), messages(4)
	timed, untimed := key(1, 1), key(2, 1)
	attach(t, q, Consumer{Key: timed, Timeout: 10, Prefetch: 1}, Consumer{Key: untimed, Prefetch: 2})
	q.SetTime(1)
	wantSeqs(t, "up to prefetch", drain(q, l, noLimit), 1, 2, 3)
	requeueAt := func(now uint32) (taken []mq.Seq, next uint32) {
		q.SetTime(now)
		next, _ = q.RequeueTimedOut(func(k Key, seq mq.Seq) {
			if k != timed {
				t.Errorf("requeued %d from %v, which has no timeout", seq, k)
			}
			taken = append(taken, seq)
		})
		return taken, next
	}
	if taken, next := requeueAt(11); taken != nil || next != 12 {
		t.Errorf("requeued %v, next = %d; want none, 12", taken, next)
	}
	if taken, next := requeueAt(12); !slices.Equal(taken, []mq.Seq{1}) || next != 0 {
		t.Errorf("requeued %v, next = %d; want [1], 0", taken, next)
	}
	again := drain(q, l, noLimit)
	wantSeqs(t, "again", again, 1)
	if !again[0].redelivered {
		t.Error("redelivered = false, want true")
	}
	q.Settling(1)
	if taken, _ := requeueAt(100); taken != nil {
		t.Errorf("requeued settling messages %v", taken)
	}
}

func TestTimeoutDeferredWhileSuspended(t *testing.T) {
	q, l := New(false), messages(1)
	attach(t, q, Consumer{Key: key(1, 1), Timeout: 1})
	q.SetTime(1)
	drain(q, l, noLimit)
	q.Suspend(1, true)
	q.SetTime(50)
	if next, waits := q.RequeueTimedOut(func(Key, mq.Seq) { t.Error("requeued while suspended") }); !waits || next != 51 {
		t.Errorf("RequeueTimedOut = %d, %v, want 51, true", next, waits)
	}
	q.Suspend(1, false)
	n := 0
	q.RequeueTimedOut(func(Key, mq.Seq) { n++ })
	if n != 1 {
		t.Errorf("%d requeued, want 1", n)
	}
}

func TestNoCheckoutTimesBeforeSetTime(t *testing.T) {
	q, l := New(false), messages(10)
	attach(t, q, Consumer{Key: key(1, 1)})
	drain(q, l, noLimit)
	if _, waits := q.RequeueTimedOut(func(Key, mq.Seq) { t.Error("unexpected requeue") }); waits || q.checkoutTimes != nil {
		t.Error("checkout times recorded before SetTime")
	}
}
