package shard

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"warren/fsm/queue"
	"warren/internal/buffer"
	"warren/mq"
)

func TestDeletionEndsItsEntry(t *testing.T) {
	s := New(1, Options{NowMs: func() int64 { return 0 }, Log: slog.New(slog.DiscardHandler)})
	l := &lead{}
	s.lead = l
	p := &l.proposer
	del := part{ops: queue.AppendDelete(nil, 5), own: true, last: true}
	drop := part{ops: queue.AppendDrop(nil, 6, 1, 1), own: true}
	p.parts = []part{drop, del, drop, drop}
	for _, want := range []int{2, 2} {
		if _, own := p.next(s, l); len(own) != want {
			t.Fatalf("an entry of %d parts, want %d", len(own), want)
		}
	}
}

// pacedProposer has just had an entry of two batches committed, after a while.
func pacedProposer(g mq.GroupID, commit time.Duration) (*Replica, *proposer) {
	s := New(g, Options{NowMs: func() int64 { return 0 }, Log: slog.New(slog.DiscardHandler)})
	s.lead = &lead{}
	p := &s.lead.proposer
	p.kick = make(chan struct{}, 1)
	_, p.pace.memory = g.Local()
	p.add(batchOf(1))
	p.add(batchOf(2))
	p.next(s, s.lead)
	began := time.Now()
	<-time.After(commit)
	p.proposed(s, s.lead, nil, began, nil)
	<-p.kick
	return s, p
}

func batchOf(node uint32) part {
	return part{origin: queue.Origin{Node: node}, ops: queue.AppendSettle(nil, 5, 1, 1)}
}

func TestAnEntryWaitsForThoseWhoWereInTheLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := pacedProposer(1, entryPace/4)
		p.add(batchOf(1))
		if entry, _ := p.next(s, s.lead); entry != nil {
			t.Fatal("one of two batches went alone")
		}
		p.add(batchOf(2))
		if entry, _ := p.next(s, s.lead); entry == nil || len(p.parts) > 0 {
			t.Fatal("two batches wait although no more are expected")
		}
	})
}

func TestAnEntryWaitsNoLongerThanItsPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := pacedProposer(1, entryPace/4)
		p.add(batchOf(1))
		<-p.kick
		began := time.Now()
		p.next(s, s.lead)
		<-p.kick
		if entry, _ := p.next(s, s.lead); entry == nil || time.Since(began) > entryPace {
			t.Fatalf("a batch waits after %v", time.Since(began))
		}
	})
}

func TestNothingWaitsBehindASlowDiskOrInMemory(t *testing.T) {
	for _, c := range []struct {
		group  mq.GroupID
		commit time.Duration
	}{{1, quickCommit}, {mq.LocalGroup(1), entryPace / 4}} {
		synctest.Test(t, func(t *testing.T) {
			s, p := pacedProposer(c.group, c.commit)
			for i := range entriesBusy {
				p.add(batchOf(1))
				if entry, _ := p.next(s, s.lead); entry == nil {
					t.Errorf("group %d commits after %v, and a batch waits with %d entries in flight", c.group, c.commit, i)
				}
			}
		})
	}
}

func TestABatchDoesNotWaitForSettlementsOnTheirWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := pacedProposer(1, entryPace/4)
		settlements := batchOf(1)
		settlements.idle = true
		for i := range 2 { // the second finds that nobody waited for the first
			p.add(settlements)
			<-p.kick
			if entry, _ := p.next(s, s.lead); entry == nil {
				t.Fatal("settlements wait for ever")
			}
			if i == 0 {
				p.proposed(s, s.lead, nil, time.Now(), nil)
			}
		}
		p.add(batchOf(1))
		if entry, _ := p.next(s, s.lead); entry == nil {
			t.Fatal("a batch waits for settlements")
		}
	})
}

func TestNothingWaitsForThePaceOfFullEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := pacedProposer(1, entryPace/4)
		del := part{ops: queue.AppendDelete(nil, 5), own: true, last: true}
		for range entriesBusy {
			p.add(del)
		}
		for range entriesBusy {
			if entry, _ := p.next(s, s.lead); entry == nil {
				t.Fatal("a deletion waits although the last entry had no room for it")
			}
		}
	})
}

func TestManyBytesWaitForNoBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := pacedProposer(1, entryPace/4)
		large := batchOf(1)
		large.ops = make([]byte, paceBytes)
		p.add(large)
		if entry, _ := p.next(s, s.lead); entry == nil {
			t.Fatal("a large batch waits for another one")
		}
	})
}

func TestWhatADeliveryNeedsWaitsForNoBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := pacedProposer(1, entryPace/4)
		p.add(part{ops: queue.AppendDrop(nil, 6, 1, 1), own: true})
		if entry, _ := p.next(s, s.lead); entry == nil {
			t.Fatal("the leader waits for batches")
		}
	})
}

// frames is a lane to the own node that tells of each frame on it.
type frames chan struct{}

func (frames) Self() mq.NodeID                        { return "self" }
func (frames) Peers() []mq.NodeID                     { return nil }
func (frames) Dead(mq.NodeID) bool                    { return false }
func (f frames) Give(to mq.NodeID, frame []byte) bool { return f.Send(to, frame) }
func (frames) Buffers() *buffer.Pool                  { return nil }
func (frames) Away(mq.NodeID) time.Duration           { return 0 }
func (f frames) Send(mq.NodeID, []byte) bool          { f <- struct{}{}; return true }

// A leadership may be on its way to another node for long, and each time all nodes
// send everything that they owe.
func TestNodesAreAskedLessOftenWhileAllIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lane := make(frames, 1)
		s := New(1, Options{NowMs: func() int64 { return 0 }, Log: slog.New(slog.DiscardHandler), Lane: lane})
		s.lead = &lead{}
		p := &s.lead.proposer
		p.kick = make(chan struct{}, 1)
		propose := func(err error) (asked time.Duration) {
			p.add(batchOf(1))
			p.next(s, s.lead)
			p.proposed(s, s.lead, nil, time.Now(), err)
			began := time.Now()
			if err != nil {
				<-lane
			}
			return time.Since(began)
		}
		refusal := errors.New("leadership is being handed over")
		for i, want := range []time.Duration{proposeRetry, 2 * proposeRetry, 4 * proposeRetry} {
			if got := propose(refusal); got != want {
				t.Errorf("after refusal %d the nodes are asked in %v, want %v", i+1, got, want)
			}
		}
		propose(nil)
		if got := propose(refusal); got != proposeRetry {
			t.Errorf("after a success and a refusal they are asked in %v", got)
		}
	})
}

func TestAMarkThatIsNeededAfterAllWaitsForNoCompany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := pacedProposer(1, entryPace/4)
		p.add(part{ops: queue.AppendReserve(nil, 5, 1000), own: true, idle: true})
		if entry, _ := p.next(s, s.lead); entry != nil {
			t.Fatal("it went alone before it was needed")
		}
		p.hurryOwn()
		<-p.kick
		if _, own := p.next(s, s.lead); len(own) != 1 || p.urgent != 0 {
			t.Errorf("%d parts went, and %d count as urgent", len(own), p.urgent)
		}
	})
}
