package shard

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/costtest"
	"warren/internal/simtime"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestCommittingManyReturnsIsLinear(t *testing.T) {
	costtest.Linear(t, 16_000, func(n int) func() {
		q := &leaderQueue{dispatcher: dispatch.New(false)}
		for seq := range mq.Seq(n) {
			q.pendingReturns.add([]queue.Returned{{Seq: seq + 1}})
		}
		return func() {
			for seq := mq.Seq(1); seq <= mq.Seq(n); seq++ {
				if !q.pendingReturns.isPendingUpTo(uint64(seq)) || q.pendingReturns.isPendingUpTo(uint64(seq-1)) {
					t.Fatalf("proposal %d is not the oldest", seq)
				}
				q.forgetReturns(seq, seq)
			}
		}
	})
}

type returnCountingLog struct {
	localLog
	maxReturns int
}

func (l *returnCountingLog) Propose(entry []byte, done func(any, error)) {
	l.localLog.Propose(entry, done)
	l.shard.withLeader(func(*leader) { l.maxReturns = max(l.maxReturns, len(l.shard.effects.Returned)) })
}

// currentHost has metadata that never change.
type currentHost struct {
	Host
	view *meta.View
}

func (h currentHost) View() *meta.View           { return h.view }
func (h currentHost) Held() (meta.Current, bool) { return meta.Certify(h.view), true }

// newFilledLeader starts a leader with the given number of queues, each with n messages that expire at
// expiryMs and have the same header "key". It must run in simulated time.
func newFilledLeader(t *testing.T, queues, n int, expiryMs int64, arguments mq.Table) (*returnCountingLog, []mq.QueueID) {
	state := meta.New()
	changes := []meta.Op{meta.ClusterInit{ClusterID: "test", DefaultUser: "guest", DefaultVHost: "/", Groups: [][]mq.NodeID{{"node"}}}}
	for i := range queues {
		changes = append(changes, meta.QueueDeclare{VHost: "/", Name: fmt.Sprint(i), Durable: true, Group: 1, Args: arguments})
	}
	if _, _, err := state.Apply(1, 1, meta.AppendEntry(nil, 1, 0, changes...)); err != nil {
		t.Fatal(err)
	}
	var ids []mq.QueueID
	for rec := range state.View().QueuesOf(1) {
		ids = append(ids, rec.ID)
	}
	s := New(1, Options{
		Lane: peertest.Isolated{}, Flow: peer.New(peertest.Isolated{}, nil).Flow, Host: currentHost{view: state.View()},
		Clock: wallclock.Func(func() int64 { return time.Now().UnixMilli() }), Log: slog.New(slog.DiscardHandler),
	})
	log := &returnCountingLog{localLog: localLog{shard: s, term: 1}}
	s.Start(log)
	var ops []byte
	content := format.Encode("", "q", basic.Properties{Present: basic.HasHeaders, Headers: args("key", "a")}, nil)
	for range n {
		ops = queue.AppendEnqueue(ops, ids, 0, 0, expiryMs, content)
	}
	log.Propose(queue.AppendBatch(queue.AppendEntry(nil, 1, 0), queue.Origin{Node: 1, Incarnation: 1, Seq: 1}, ops), func(any, error) {})
	s.Lead(1)
	t.Cleanup(s.Follow)
	time.Sleep(2 * ResumeWait)
	return log, ids
}

// returnAllMessages creates a queue of n messages and ends a consumer that holds them all.
func returnAllMessages(t *testing.T, n int, arguments mq.Table) (log *returnCountingLog, q *leaderQueue) {
	log, ids := newFilledLeader(t, 1, n, 0, arguments)
	log.shard.withLeader(func(l *leader) {
		q = l.findQueue(ids[0])
		holder := dispatch.Key{Incarnation: 1, Consumer: 1}
		for range n {
			q.dispatcher.Take(l.state.Queue(q.id), mq.Seq(n), holder, false)
		}
		l.returns.countConsumerReturns(q, holder, true)
	})
	synctest.Wait()
	return log, q
}

func TestReturnsSplitAcrossEntries(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		log, q := returnAllMessages(t, 2*returnsBatchMax+1, args("x-queue-type", "quorum", "x-delivery-limit", int64(5)))
		log.shard.withLeader(func(*leader) {
			if log.maxReturns != returnsBatchMax || q.dispatcher.Unacked() != 0 {
				t.Errorf("an entry had %d returns, want %d; %d messages are not ready", log.maxReturns, returnsBatchMax, q.dispatcher.Unacked())
			}
		})
	})
}

func TestDueRetriesReleasedInBatches(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const n, delay = 2*returnsBatchMax + 1, time.Minute
		log, q := returnAllMessages(t, n, args("x-queue-type", "quorum", "x-delayed-retry-type", "all", "x-delayed-retry-min", delay.Milliseconds()))
		s := log.shard
		s.withLeader(func(l *leader) {
			s.nowMs = func() int64 { return time.Now().Add(delay).UnixMilli() }
			l.markDirty(q)
			l.dispatch()
			if released := n - q.dispatcher.Deferred(); released != returnsBatchMax {
				t.Errorf("one dispatch released %d messages, want %d", released, returnsBatchMax)
			}
		})
		time.Sleep(expiryWaitMax + time.Millisecond) // the timer does not notice the jump of the clock
		if delayed := s.Status(q.id).Delayed; delayed != 0 {
			t.Errorf("%d messages are still delayed, want 0", delayed)
		}
	})
}
