package enqueuetime

import (
	"math/rand/v2"
	"testing"

	"warren/fsm/queue"
	"warren/mq"
)

const startMs = 1_800_000_000_000

// replica applies entries to a state and its Table.
type replica struct {
	Table
	t       *testing.T
	state   *queue.State
	batches uint64
}

func newReplica(t *testing.T) *replica { return &replica{t: t, state: queue.New()} }

func (r *replica) apply(entry []byte) {
	r.t.Helper()
	var fx queue.Effects
	if err := r.state.Apply(1, entry, &fx); err != nil {
		r.t.Fatal(err)
	}
	r.Apply(queue.EntryTime(entry), &fx, r.state)
}

// publish applies one entry with n messages for each of the queues.
func (r *replica) publish(ms int64, n int, queues ...mq.QueueID) {
	var ops []byte
	for range n {
		ops = queue.AppendEnqueue(ops, queues, 0, 0, 0, mq.NewContent("", "q", []byte{0, 0}, 0))
	}
	r.batches++
	r.apply(queue.AppendBatch(queue.AppendEntry(nil, 1, ms), queue.Origin{Node: 1, Incarnation: 1, Seq: r.batches}, ops))
}

func (r *replica) settle(ms int64, id mq.QueueID, first, last mq.Seq) {
	r.apply(queue.AppendRemove(queue.AppendEntry(nil, 1, ms), id, first, last, mq.Purged))
}

func (r *replica) wantTime(id mq.QueueID, seq mq.Seq, wantMs int64, wantExact bool) {
	r.t.Helper()
	if ms, exact := r.At(id, seq); ms != wantMs || exact != wantExact {
		r.t.Errorf("message %d of queue %d: %+d ms, exact %v; want %+d ms, exact %v", seq, id, ms-startMs, exact, wantMs-startMs, wantExact)
	}
}

func TestEnqueueTimeFromEntry(t *testing.T) {
	r := newReplica(t)
	r.publish(startMs, 2, 1, 2)
	r.publish(startMs+5000, 1, 2)
	r.publish(startMs-9000, 1, 1) // a new leader's clock is behind
	r.wantTime(1, 2, startMs, true)
	r.wantTime(1, 3, startMs-9000, true)
	r.wantTime(2, 2, startMs, true)
	r.wantTime(2, 3, startMs+5000, true)
}

func TestRestoredTimesAreUpperBounds(t *testing.T) {
	r := newReplica(t)
	r.publish(startMs, 1, 1, 2)
	r.Table = Restored(startMs + 90_000)
	r.wantTime(1, 1, startMs+90_000, false)
	r.publish(startMs+2000, 1, 1) // the log is replayed
	r.publish(startMs+4000, 1, 1)
	r.wantTime(1, 1, startMs+2000, false)
	r.wantTime(2, 1, startMs+2000, false)
	r.wantTime(1, 3, startMs+4000, true)
}

func TestRelocatedTimesAreUpperBounds(t *testing.T) {
	r := newReplica(t)
	r.apply(queue.AppendStep(queue.AppendEntry(nil, 1, startMs), queue.StepPrepare, 1, 1, nil))
	message := queue.AppendCopiedMessage(nil, 0, 7, 0, 0, 0, mq.NewContent("", "q", []byte{0, 0}, 0))
	r.apply(queue.AppendStep(queue.AppendEntry(nil, 1, startMs+10), queue.StepCopy, 1, 1, message))
	r.wantTime(1, 7, startMs+10, false)
}

func TestOldMessageKeepsExactTime(t *testing.T) {
	r := newReplica(t)
	r.publish(startMs, 1, 1)
	for i := range int64(3 * spansMax) {
		r.publish(startMs+(i+1)*2000, 1, 1)
		r.settle(startMs+(i+1)*2000, 1, 2, mq.Seq(i+1))
	}
	r.wantTime(1, 1, startMs, true)
	r.wantTime(1, 3*spansMax+1, startMs+3*spansMax*2000, true)
}

func TestLongBacklogAccuracy(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, tt := range []struct {
		name             string
		pause            func() int64
		minExactFraction float64
	}{
		{"even", func() int64 { return 700 }, 1},
		{"random", func() int64 { return int64(random.ExpFloat64() * 700) }, 0.95},
		{"bursts", func() int64 { return 10 + 200_000*(random.Int64N(100)/99) }, 0},
	} {
		r, now, times := newReplica(t), int64(startMs), []int64(nil)
		for range 20_000 {
			now += tt.pause()
			r.publish(now, 1, 1)
			times = append(times, now)
		}
		nExact := 0
		for i, want := range times {
			ms, exact := r.At(1, mq.Seq(i+1))
			if exact && distance(ms, want) > max(resolutionMs, (now-want)/toleranceDivisor) || !exact && ms < want {
				t.Fatalf("%s: message %d is %d ms old, reported as %d ms, exact %v", tt.name, i+1, now-want, now-ms, exact)
			}
			if exact {
				nExact++
			}
		}
		if fraction := float64(nExact) / float64(len(times)); fraction < tt.minExactFraction || len(r.queues[1].spans) > spansMax {
			t.Errorf("%s: %.2f of the times are exact, in %d spans", tt.name, fraction, len(r.queues[1].spans))
		}
	}
}

func TestEmptyAndDeletedQueuesAreFreed(t *testing.T) {
	r := newReplica(t)
	r.publish(startMs, 1, 1, 2, 3)
	r.apply(queue.AppendDelete(queue.AppendEntry(nil, 1, startMs), 2))
	r.settle(startMs+sweepMs, 1, 1, 1)
	if len(r.queues) != 1 || r.queues[3] == nil {
		t.Errorf("records remain for %v, want queue 3 alone", r.queues)
	}
}
