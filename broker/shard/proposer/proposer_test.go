package proposer

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"warren/fsm/queue"
	"warren/internal/costtest"
	"warren/internal/pipeline"
	"warren/internal/simtime"
	"warren/mq"
)

func TestDeletionEndsItsEntry(t *testing.T) {
	p := newProposer(1, nil)
	del := Part{Ops: queue.AppendDelete(nil, 5), Own: true, Last: true}
	drop := Part{Ops: queue.AppendRemove(nil, 6, 1, 1, mq.Purged), Own: true}
	for _, x := range []Part{drop, del, drop, drop} {
		p.Add(x)
	}
	for _, want := range []int{2, 2} {
		if _, own := p.nextEntry(); len(own) != want {
			t.Fatalf("entry has %d parts, want %d", len(own), want)
		}
	}
}

func TestDeletingManyQueuesIsLinear(t *testing.T) {
	costtest.Linear(t, 9600, func(n int) func() {
		p := newProposer(mq.LocalGroup(1), nil)
		for id := range mq.QueueID(n) {
			p.Add(Part{Ops: queue.AppendDelete(nil, id), Own: true, Last: true})
		}
		return func() {
			for range n {
				_, own := p.nextEntry()
				if len(own) != 1 || p.Has(queue.Origin{}) {
					t.Fatalf("entry has %d parts; want a single part and no queued batch", len(own))
				}
				p.finishEntry(own, time.Now(), nil)
			}
		}
	})
}

func newProposer(g mq.GroupID, resend func()) *Proposer {
	_, local := g.Local()
	return New(Options{Mu: new(sync.Mutex), Local: local, NowMs: func() int64 { return 0 }, Logger: slog.New(slog.DiscardHandler), Resend: resend})
}

// newPacedProposer returns a Proposer that has just committed an entry of two batches. commit is the duration
// of that commit.
func newPacedProposer(g mq.GroupID, commit time.Duration) *Proposer {
	p := newProposer(g, nil)
	p.Add(batchOf(1))
	p.Add(batchOf(2))
	p.nextEntry()
	began := time.Now()
	time.Sleep(commit)
	p.finishEntry(nil, began, nil)
	<-p.kick
	return p
}

func batchOf(node uint32) Part {
	return Part{Origin: queue.Origin{Node: node}, Ops: queue.AppendSettle(nil, 5, 1, 1)}
}

func TestEntryWaitsForSendersOfPreviousEntry(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := newPacedProposer(1, entryPace/4)
		p.Add(batchOf(1))
		if entry, _ := p.nextEntry(); entry != nil {
			t.Fatal("proposed the first batch without waiting for the second")
		}
		p.Add(batchOf(2))
		if entry, _ := p.nextEntry(); entry == nil || len(p.parts) > 0 {
			t.Fatal("both expected batches are queued, but no entry was proposed")
		}
	})
}

func TestEntryWaitsAtMostItsPace(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := newPacedProposer(1, entryPace/4)
		p.Add(batchOf(1))
		<-p.kick
		began := time.Now()
		p.nextEntry()
		<-p.kick
		if entry, _ := p.nextEntry(); entry == nil || time.Since(began) > entryPace {
			t.Fatalf("batch was delayed for %v, want at most entryPace", time.Since(began))
		}
	})
}

func TestPaceShrinksWhileCPUIsPlentiful(t *testing.T) {
	for _, scarcity := range []float64{0, 0.5, 1} {
		p := pace{scarcity: func() float64 { return scarcity }, expectedBatches: 2}
		simtime.Test(t, func(t *testing.T) {
			p.lastEntryAt = time.Now()
			if got, want := p.delay(summary{batches: 1}, 0), time.Duration(scarcity*float64(entryPace)); got != want {
				t.Errorf("at a scarcity of %v, the delay is %v, want %v", scarcity, got, want)
			}
		})
	}
}

func TestPaceIsOffForSlowCommitsAndLocalLogs(t *testing.T) {
	for _, c := range []struct {
		group  mq.GroupID
		commit time.Duration
	}{{1, quickCommit}, {mq.LocalGroup(1), entryPace / 4}} {
		simtime.Test(t, func(t *testing.T) {
			p := newPacedProposer(c.group, c.commit)
			for i := range entriesInFlightDefault {
				p.Add(batchOf(1))
				if entry, _ := p.nextEntry(); entry == nil {
					t.Errorf("group %d, commit time %v: batch was delayed with %d entries in flight", c.group, c.commit, i)
				}
			}
		})
	}
}

func TestBatchDoesNotWaitForSettlementsInFlight(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := newPacedProposer(1, entryPace/4)
		settlements := batchOf(1)
		settlements.Idle = true
		for i := range 2 { // the second round follows an entry without urgent batches
			p.Add(settlements)
			<-p.kick
			if entry, _ := p.nextEntry(); entry == nil {
				t.Fatal("settlements were not proposed")
			}
			if i == 0 {
				p.finishEntry(nil, time.Now(), nil)
			}
		}
		p.Add(batchOf(1))
		if entry, _ := p.nextEntry(); entry == nil {
			t.Fatal("batch was delayed by an in-flight entry of settlements")
		}
	})
}

func TestPaceIsOffAfterFullEntry(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := newPacedProposer(1, entryPace/4)
		del := Part{Ops: queue.AppendDelete(nil, 5), Own: true, Last: true}
		for range entriesInFlightDefault {
			p.Add(del)
		}
		for range entriesInFlightDefault {
			if entry, _ := p.nextEntry(); entry == nil {
				t.Fatal("deletion was delayed although the last entry was full")
			}
		}
	})
}

func TestLargeBatchDoesNotWait(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := newPacedProposer(1, entryPace/4)
		large := batchOf(1)
		large.Ops = make([]byte, paceBytes)
		p.Add(large)
		if entry, _ := p.nextEntry(); entry == nil {
			t.Fatal("large batch was delayed")
		}
	})
}

func TestOwnPartDoesNotWait(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := newPacedProposer(1, entryPace/4)
		p.Add(Part{Ops: queue.AppendRemove(nil, 6, 1, 1, mq.Purged), Own: true})
		if entry, _ := p.nextEntry(); entry == nil {
			t.Fatal("the leader's own part was delayed to wait for batches")
		}
	})
}

// A leadership transfer can take long, and each retry makes all nodes resend their unanswered batches.
func TestRetriesBackOff(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		resent := make(chan struct{}, 1)
		p := newProposer(1, func() { resent <- struct{}{} })
		propose := func(err error) (delay time.Duration) {
			p.Add(batchOf(1))
			p.nextEntry()
			p.finishEntry(nil, time.Now(), err)
			began := time.Now()
			if err != nil {
				<-resent
			}
			return time.Since(began)
		}
		errRefused := errors.New("leadership is being handed over")
		for i, want := range []time.Duration{proposeRetry, 2 * proposeRetry, 4 * proposeRetry} {
			if got := propose(errRefused); got != want {
				t.Errorf("after refusal %d the resend delay is %v, want %v", i+1, got, want)
			}
		}
		propose(nil)
		if got := propose(errRefused); got != proposeRetry {
			t.Errorf("after a success and a refusal the resend delay is %v, want proposeRetry", got)
		}
	})
}

func TestUrgentOwnPartDoesNotWait(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := newPacedProposer(1, entryPace/4)
		p.Add(Part{Ops: queue.AppendReserve(nil, 5, 1000), Own: true, Idle: true})
		if entry, _ := p.nextEntry(); entry != nil {
			t.Fatal("an idle part was proposed at once")
		}
		p.ExpediteOwn()
		<-p.kick
		if _, own := p.nextEntry(); len(own) != 1 || p.queued.urgent() != 0 {
			t.Errorf("proposed parts = %d, urgent parts still queued = %d; want 1 and 0", len(own), p.queued.urgent())
		}
	})
}

func TestOwnPartsRetriedInOrder(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	for failingEntry := range pipeline.DepthMax {
		simtime.Test(t, func(t *testing.T) {
			resends := 0
			p := newPacedProposer(1, roundTrip)
			p.o.Resend = func() { resends++ }
			var added, applied []int
			var inFlight [][]Part
			for i := range pipeline.DepthMax + 1 {
				added = append(added, i)
				p.Add(Part{Ops: queue.AppendRemove(nil, 6, 1, 1, mq.Purged), Own: true, Applied: func() { applied = append(applied, i) }})
				if entry, own := p.nextEntry(); entry != nil {
					inFlight = append(inFlight, own)
				}
			}
			if len(inFlight) != pipeline.DepthMax {
				t.Fatalf("%d entries in flight, want %d", len(inFlight), pipeline.DepthMax)
			}
			for i, own := range inFlight {
				var err error
				if i == failingEntry {
					err = errors.New("refused")
				}
				p.finishEntry(own, time.Now().Add(-roundTrip), err)
			}
			time.Sleep(proposeRetryMax)
			_, own := p.nextEntry()
			p.finishEntry(own, time.Now(), nil)
			if !slices.Equal(applied, added) || resends != 1 {
				t.Errorf("entry %d failed: applied %v with %d resends, want all parts in order with 1 resend", failingEntry, applied, resends)
			}
		})
	}
}

func TestLoadDoesNotDeepenThePipeline(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p := newPacedProposer(1, pipeline.Slow/2)
		p.Add(batchOf(1))
		p.nextEntry()
		p.finishEntry(nil, time.Now().Add(-10*pipeline.Slow), nil)
		for range pipeline.DepthMax {
			p.Add(batchOf(1))
			p.nextEntry()
		}
		if p.inFlight != entriesInFlightDefault {
			t.Errorf("%d entries in flight, want %d", p.inFlight, entriesInFlightDefault)
		}
	})
}

func acks(count int) Part {
	x := batchOf(1)
	x.Idle, x.DeferrableAcks = true, count
	return x
}

// publishAtIntervals commits three batches that have the given number of messages.
func publishAtIntervals(p *Proposer, messages int, interval time.Duration) {
	for range 3 {
		time.Sleep(interval)
		x := batchOf(1)
		x.Messages = messages
		p.Add(x)
		<-p.kick
		p.nextEntry()
		p.finishEntry(nil, time.Now(), nil)
	}
}

func TestAcknowledgementsWaitOnlyForExpectedPublishes(t *testing.T) {
	for name, c := range map[string]struct {
		messages        int
		interval, pause time.Duration
		want            time.Duration
	}{
		"steady publishes":       {messages: 4, interval: 30 * time.Millisecond, want: 60 * time.Millisecond},
		"publishes have stopped": {messages: 4, interval: 30 * time.Millisecond, pause: 60 * time.Millisecond, want: settleWait},
		"rare publishes":         {messages: 4, interval: 2 * DeferWait, want: settleWait},
		"a burst":                {messages: 4, interval: time.Millisecond, want: settleWait},
		"a backlog drains":       {messages: 1, interval: 30 * time.Millisecond, want: settleWait},
		"no publishes":           {messages: 0, interval: 30 * time.Millisecond, want: settleWait},
	} {
		simtime.Test(t, func(t *testing.T) {
			p := newProposer(1, nil)
			publishAtIntervals(p, c.messages, c.interval)
			time.Sleep(c.pause)

			began := time.Now()
			p.Add(acks(4))
			<-p.kick
			if time.Since(began) != c.want {
				t.Errorf("%s: the acknowledgements waited %s, want %s", name, time.Since(began), c.want)
			}
		})
	}
}

func TestPassengerWaitsForAnotherEntry(t *testing.T) {
	p := newProposer(1, nil)
	p.Add(Part{Ops: queue.AppendReserve(nil, 5, 1), Own: true, Idle: true, Passenger: true})
	if entry, _ := p.nextEntry(); entry != nil {
		t.Fatal("a passenger has caused an entry")
	}

	p.Add(batchOf(1))
	if _, own := p.nextEntry(); len(own) != 1 {
		t.Error("the next entry lacks the passenger")
	}
}

func TestWaitOfAcknowledgements(t *testing.T) {
	for name, c := range map[string]struct {
		next func(*Proposer)
		want time.Duration
	}{
		"more acknowledgements": {func(p *Proposer) { p.Add(acks(1)) }, DeferWait - time.Millisecond},
		"too many":              {func(p *Proposer) { p.Add(acks(DeferredAcksMax)) }, settleWait},
		"another idle part":     {func(p *Proposer) { p.Add(acks(0)) }, settleWait},
		"a publish":             {func(p *Proposer) { p.Add(batchOf(2)) }, 0},
		"a flush":               {(*Proposer).Flush, 0},
	} {
		simtime.Test(t, func(t *testing.T) {
			p := newProposer(1, nil)
			publishAtIntervals(p, DeferredAcksMax, DeferWait/2)
			p.Add(acks(1))
			time.Sleep(time.Millisecond)
			began := time.Now()
			c.next(p)
			<-p.kick
			p.nextEntry()
			if len(p.parts) > 0 || time.Since(began) != c.want {
				t.Errorf("%s: %d parts are left after %s, want none after %s", name, len(p.parts), time.Since(began), c.want)
			}
		})
	}
}
