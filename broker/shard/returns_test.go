package shard

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/dispatch"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/costtest"
	"warren/mq"
)

func TestCommittingManyReturnsIsLinear(t *testing.T) {
	costtest.Linear(t, 16_000, func(n int) func() {
		q := &ledQueue{d: dispatch.New(false)}
		for seq := range mq.Seq(n) {
			q.returning.add([]queue.Returned{{Seq: seq + 1}})
		}
		return func() {
			for seq := mq.Seq(1); seq <= mq.Seq(n); seq++ {
				if !q.returning.awaits(uint64(seq)) || q.returning.awaits(uint64(seq-1)) {
					t.Fatalf("proposal %d is not the oldest", seq)
				}
				q.forgetReturns(seq, seq)
			}
		}
	})
}

// returnCountingLog records the most returns that one entry had.
type returnCountingLog struct {
	localLog
	most int
}

func (l *returnCountingLog) Propose(entry []byte, done func(any, error)) {
	l.localLog.Propose(entry, done)
	l.shard.withLeader(func(*leader) { l.most = max(l.most, len(l.shard.fx.Returned)) })
}

// endHolderOfAll makes a queue of n messages, and ends a consumer that holds them all. It needs simulated time.
func endHolderOfAll(t *testing.T, n int, arguments mq.Table) (*returnCountingLog, *ledQueue) {
	state := meta.New()
	_, _, err := state.Apply(1, 1, meta.AppendEntry(nil, 1, 0,
		meta.ClusterInit{ClusterID: "test", DefaultUser: "guest", DefaultVHost: "/", Groups: [][]mq.NodeID{{"node"}}},
		meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1, Args: arguments}))
	if err != nil {
		t.Fatal(err)
	}
	rec := state.View().Queue("/", "q")
	s := New(1, Options{
		Lane: loneLane{}, Host: &overtakenHost{view: state.View()}, NowMs: func() int64 { return time.Now().UnixMilli() }, Log: slog.New(slog.DiscardHandler),
	})
	log := &returnCountingLog{localLog: localLog{shard: s, term: 1}}
	s.Start(log)
	var ops []byte
	for range n {
		ops = queue.AppendEnqueue(ops, []mq.QueueID{rec.ID}, 0, 0, 0, mq.NewContent("", "q", []byte{0, 0}, 0))
	}
	log.Propose(queue.AppendBatch(queue.AppendEntry(nil, 1, 0), queue.Origin{Node: 1, Incarnation: 1, Seq: 1}, ops), func(any, error) {})
	s.Lead(1)
	t.Cleanup(s.Follow)
	<-time.After(2 * ResumeWait)
	var q *ledQueue
	s.withLeader(func(l *leader) {
		q = l.ensureQueue(rec)
		holder := dispatch.Key{Incarnation: 1, Consumer: 1}
		for range n {
			q.d.Take(l.state.Queue(q.id), mq.Seq(n), holder, false)
		}
		l.returns.countConsumer(q, holder, true)
	})
	synctest.Wait()
	return log, q
}

func TestReturnsOfOneConsumerAreCommittedInBoundedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, q := endHolderOfAll(t, 2*returnsAtOnce+1, args("x-queue-type", "quorum", "x-delivery-limit", int64(5)))
		log.shard.withLeader(func(*leader) {
			if log.most != returnsAtOnce || q.d.Unacked() != 0 {
				t.Errorf("an entry had %d returns, want %d; %d messages are not ready", log.most, returnsAtOnce, q.d.Unacked())
			}
		})
	})
}

func TestDueRetriesAreReleasedInSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, delay = 2*returnsAtOnce + 1, time.Minute
		log, q := endHolderOfAll(t, n, args("x-queue-type", "quorum", "x-delayed-retry-type", "all", "x-delayed-retry-min", delay.Milliseconds()))
		s := log.shard
		s.withLeader(func(l *leader) {
			s.nowMs = func() int64 { return time.Now().Add(delay).UnixMilli() }
			l.touch(q)
			l.dispatch()
			if released := n - q.d.Deferred(); released != returnsAtOnce {
				t.Errorf("one dispatch released %d messages, want %d", released, returnsAtOnce)
			}
		})
		<-time.After(expiryWaitMax + time.Millisecond) // the timer does not notice the jump of the clock
		if delayed := s.Status(q.id).Delayed; delayed != 0 {
			t.Errorf("%d messages are still delayed", delayed)
		}
	})
}
