package transfer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	shareWait = 5 * time.Second
	// workerPause gives the worker 100 places in each shareWait.
	workerPause = 50 * time.Millisecond
)

var shareLimits = tuning.Limits{RefusedMax: 8, RefusedWaitMs: int(shareWait / time.Millisecond)}

// sharedQueue is the full queue "dead", with a slow worker and a publisher that keeps trying.
type sharedQueue struct {
	*brokertest.Client
	t       *testing.T
	newJob  string
	letters int // that the worker has got
	newJobs int
}

func newSharedQueue(t *testing.T, h *brokertest.Cluster, args mq.Table) *sharedQueue {
	q := &sharedQueue{Client: h.Nodes[0].Connect(t), t: t, newJob: "new"}
	q.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: args})
	return q
}

func (q *sharedQueue) expire(source string, count int) {
	q.MustDeclare(q.t, mq.QueueDeclare{Name: source, Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(1))})
	q.PublishNumbers(q.t, source, count)
}

func (q *sharedQueue) reject(source string, count int) {
	q.MustDeclare(q.t, mq.QueueDeclare{Name: source, Durable: true, Args: brokertest.DeadLetterArgs()})
	q.PublishNumbers(q.t, source, count)
	for range count {
		q.MustSettle(q.t, mq.Discard, q.MustGet(q.t, source))
	}
}

// work lets the worker take a message after each publish.
func (q *sharedQueue) work(duration time.Duration) {
	for range duration / workerPause {
		q.MustPublish(q.t, "dead", q.newJob, brokertest.NewConfirms(), 1)
		q.Flush()
		brokertest.AdvanceTime(workerPause)
		if q.ReadyCount(q.t, "dead") == 0 {
			continue
		}

		d := q.MustGet(q.t, "dead")
		q.MustSettle(q.t, mq.Ack, d)
		if string(d.Content.Body()) == q.newJob {
			q.newJobs++
		} else {
			q.letters++
		}
	}
}

// Without the publisher, the worker would take each backlog before it is overdue.
func TestNoDeadLetterIsDroppedForAPublisher(t *testing.T) {
	const backlog = 90
	oneSource := func(q *sharedQueue) { q.expire("q", backlog) }
	failOver := func(h *brokertest.Cluster, queue string) {
		h.SetLeader(h.GroupOf(queue), h.Nodes[2])
		brokertest.AdvanceTime(100 * time.Millisecond)
	}
	for name, c := range map[string]struct {
		args    mq.Table
		fill    func(*sharedQueue)
		failing string // the queue whose leader changes meanwhile
	}{
		"expired":  {args: brokertest.RejectPublishArgs(4), fill: oneSource},
		"rejected": {args: brokertest.RejectPublishArgs(4), fill: func(q *sharedQueue) { q.reject("q", backlog) }},
		"several sources": {args: brokertest.RejectPublishArgs(4), fill: func(q *sharedQueue) {
			for i := range 3 {
				q.expire(fmt.Sprint("q", i), backlog/3)
			}
		}},
		"large publishes": {args: brokertest.Args("x-max-length-bytes", int32(12), "x-overflow", "reject-publish"), fill: func(q *sharedQueue) {
			q.newJob = strings.Repeat("x", 6)
			oneSource(q)
		}},
		"a second destination is never read": {args: brokertest.RejectPublishArgs(4), fill: func(q *sharedQueue) {
			q.MustChange(q.t,
				mq.QueueDeclare{Name: "unread", Durable: true, Args: brokertest.RejectPublishArgs(1)},
				mq.QueueBind{Queue: "unread", Exchange: "amq.fanout"},
				mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"},
				mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.fanout", "x-message-ttl", int32(1))},
			)
			q.PublishNumbers(q.t, "q", backlog)
		}},
		"failover of the source":      {args: brokertest.RejectPublishArgs(4), fill: oneSource, failing: "q"},
		"failover of the destination": {args: brokertest.RejectPublishArgs(4), fill: oneSource, failing: "dead"},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithLimits(t, shareLimits, func(t *testing.T, h *brokertest.Cluster) {
				q := newSharedQueue(t, h, c.args)
				c.fill(q)
				brokertest.AdvanceTime(100 * time.Millisecond)

				q.work(shareWait * 4 / 5)
				if q.newJobs == 0 {
					t.Error("the publisher got no place, although no dead letter was overdue")
				}
				if c.failing != "" {
					failOver(h, c.failing)
				}

				q.work(3 * shareWait)
				if q.letters != backlog {
					t.Errorf("the worker got %d of %d dead letters", q.letters, backlog)
				}
			})
		})
	}
}

func TestPublishersWaitWhileDeadLettersAreOverdue(t *testing.T) {
	brokertest.WithLimits(t, shareLimits, func(t *testing.T, h *brokertest.Cluster) {
		q := newSharedQueue(t, h, brokertest.RejectPublishArgs(4))
		q.expire("q", 250)
		q.work(shareWait + 2*time.Second)

		before := q.newJobs
		q.work(shareWait)
		if q.newJobs != before {
			t.Errorf("the publisher got %d places beside overdue dead letters", q.newJobs-before)
		}

		q.work(2 * shareWait)
		if q.newJobs == before {
			t.Error("the publisher got no place after the backlog")
		}
	})
}

func TestBacklogThatPublishersHaveDelayedStaysBounded(t *testing.T) {
	brokertest.WithLimits(t, shareLimits, func(t *testing.T, h *brokertest.Cluster) {
		const perSecond = 60 // three times what the worker takes
		q := newSharedQueue(t, h, brokertest.RejectPublishArgs(4))
		for range 60 {
			q.expire("q", perSecond)
			q.work(time.Second)
		}

		waiting := h.Nodes[0].Shard(h.GroupOf("q")).Stat(h.Nodes[0].View().Queue("/", "q").ID).Unacked
		if limit := 3 * perSecond * int(shareWait/time.Second); int(waiting) > limit {
			t.Errorf("%d dead letters wait, want at most %d", waiting, limit)
		}
	})
}
