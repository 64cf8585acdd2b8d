package protocols

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

const jobTimeout = time.Second

// jobQueue is a queue with a consumer timeout, whose workers never subscribe again.
type jobQueue struct {
	t         *testing.T
	node      *nodetest.Node
	ch        *amqp091.Channel
	isOrdered bool // it has a single active consumer
	published int
	workers   sync.WaitGroup

	mu   sync.Mutex
	runs map[string]int // by body
}

// forEachJobQueue runs a test on each kind of queue that chooses messages or consumers in its own way.
func forEachJobQueue(t *testing.T, name string, test func(*testing.T, *jobQueue)) {
	for kind, args := range map[string]amqp091.Table{
		"plain":      {},
		"priorities": {"x-max-priority": 2},
		"keys":       {"x-group-header": "key"},
		"single":     {"x-single-active-consumer": true},
		"retries":    {"x-delayed-retry-type": "all", "x-delayed-retry-min": 100},
	} {
		t.Run(name+"/"+kind, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
				q := &jobQueue{t: t, node: n, ch: n.Channel(), runs: map[string]int{}}
				q.isOrdered = kind == "single"
				args["x-consumer-timeout"] = jobTimeout.Milliseconds()
				nodetest.DeclareFilledQueue(t, q.ch, "q", args, 0, 0)
				defer q.workers.Wait()
				defer n.Stop()
				test(t, q)
			})
		})
	}
}

// publish adds jobs, whose bodies count from 1.
func (q *jobQueue) publish(jobs int) {
	for range jobs {
		q.published++
		body := fmt.Sprint(q.published)
		m := amqp091.Publishing{Body: []byte(body), Priority: uint8(q.published % 2), Headers: amqp091.Table{"key": body}}
		nodetest.MustSucceed(q.t, q.ch.Publish("", "q", false, false, m))
	}
}

// startWorker calls work for each delivery, with the number of times that its job has been started.
func (q *jobQueue) startWorker(ch *amqp091.Channel, prefetch int, work func(d amqp091.Delivery, run int)) {
	deliveries := nodetest.ConsumeWithPrefetch(q.t, ch, "q", prefetch)
	q.workers.Go(func() {
		for d := range deliveries {
			q.mu.Lock()
			q.runs[string(d.Body)]++
			run := q.runs[string(d.Body)]
			q.mu.Unlock()
			work(d, run)
		}
	})
}

// wantLeftAfter checks the number of messages in the queue, ready or not.
func (q *jobQueue) wantLeftAfter(wait time.Duration, want uint64) {
	q.t.Helper()
	<-time.After(wait)
	rec := q.node.Broker.View().Queue("/", "q")
	st := q.node.Broker.Shard(rec.Group).Stat(rec.ID)
	if st.Ready+st.Unacked != want {
		q.t.Errorf("%d messages are ready and %d unacknowledged, want %d in all", st.Ready, st.Unacked, want)
	}
}

func (q *jobQueue) wantRunsAtMost(limit int) {
	q.t.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	total := 0
	for _, n := range q.runs {
		total += n
	}
	if total > limit {
		q.t.Errorf("%d jobs ran %d times, want at most %d", len(q.runs), total, limit)
	}
}

func TestForgottenAckDoesNotStopTheQueue(t *testing.T) {
	for _, c := range []struct{ workers, prefetch int }{{1, 1}, {3, 1}, {3, 10}} {
		forEachJobQueue(t, fmt.Sprintf("%+v", c), func(t *testing.T, q *jobQueue) {
			prefetch := c.prefetch
			if q.isOrdered {
				prefetch++ // for the forgotten message, which it cannot skip
			}
			for range c.workers {
				q.startWorker(q.node.Channel(), prefetch, func(d amqp091.Delivery, _ int) {
					if string(d.Body) != "1" {
						_ = d.Ack(false)
					}
				})
			}
			q.publish(1)
			<-time.After(20 * jobTimeout)
			q.publish(20)
			q.wantLeftAfter(3*jobTimeout, 1)
		})
	}
}

func TestOnlyWorkerGetsAForgottenJobAgain(t *testing.T) {
	forEachJobQueue(t, "prefetch 1", func(t *testing.T, q *jobQueue) {
		q.startWorker(q.node.Channel(), 1, func(d amqp091.Delivery, run int) {
			if run > 1 {
				_ = d.Ack(false)
			}
		})
		q.publish(1)
		q.wantLeftAfter(14*jobTimeout, 0)
	})
}

func TestBusyWorkerGetsAForgottenJobAgain(t *testing.T) {
	for name, job := range map[string]time.Duration{"a backlog": jobTimeout / 10, "late acks": 3 * jobTimeout / 2} {
		forEachJobQueue(t, name, func(t *testing.T, q *jobQueue) {
			var isRepeated atomic.Bool
			q.publish(300)
			q.startWorker(q.node.Channel(), 2, func(d amqp091.Delivery, run int) {
				if string(d.Body) == "1" && run == 1 {
					return
				}

				isRepeated.CompareAndSwap(false, string(d.Body) == "1")
				<-time.After(job)
				_ = d.Ack(false)
			})

			<-time.After(25 * jobTimeout)
			if !isRepeated.Load() {
				t.Error("the job has not come again")
			}
		})
	}
}

// startBackgroundWorker runs each job in a goroutine, and fails the test if more run at once than the prefetch count.
func (q *jobQueue) startBackgroundWorker(prefetch int, duration func(job string) time.Duration) {
	var running atomic.Int32
	q.startWorker(q.node.Channel(), prefetch, func(d amqp091.Delivery, _ int) {
		if n := running.Add(1); int(n) > prefetch {
			q.t.Errorf("a worker with prefetch %d runs %d jobs at once", prefetch, n)
		}
		q.workers.Go(func() {
			<-time.After(duration(string(d.Body)))
			running.Add(-1)
			_ = d.Ack(false)
		})
	})
}

func TestPrefetchCountIncludesOverdueJobs(t *testing.T) {
	for _, c := range []struct{ workers, prefetch, longJobs int }{{1, 1, 2}, {3, 1, 2}, {3, 1, 5}, {1, 3, 1}, {2, 2, 3}} {
		forEachJobQueue(t, fmt.Sprintf("%+v", c), func(t *testing.T, q *jobQueue) {
			for range c.workers {
				q.startBackgroundWorker(c.prefetch, func(job string) time.Duration {
					number, _ := strconv.Atoi(job)
					if number <= c.longJobs {
						return 8 * jobTimeout
					}
					return jobTimeout / 3
				})
			}
			q.publish(30)
			q.wantLeftAfter(100*jobTimeout, 0)
		})
	}
}

func TestLongJobsKeepTheirPlacesAgainAfterALateAck(t *testing.T) {
	forEachJobQueue(t, "prefetch 1", func(t *testing.T, q *jobQueue) {
		q.startWorker(q.node.Channel(), 1, func(d amqp091.Delivery, run int) {
			if string(d.Body) == "1" && run > 1 {
				<-time.After(3 * jobTimeout / 2)
				_ = d.Ack(false)
			}
		})
		q.publish(1)
		q.wantLeftAfter(16*jobTimeout, 0)

		q.mu.Lock()
		clear(q.runs)
		q.mu.Unlock()
		q.publish(3)
		<-time.After(8 * jobTimeout)
		q.wantRunsAtMost(1)
	})
}

func TestSlowWorkerWaitsOnlyOnceForAForgottenJob(t *testing.T) {
	forEachJobQueue(t, "prefetch 1", func(t *testing.T, q *jobQueue) {
		q.startWorker(q.node.Channel(), 1, func(d amqp091.Delivery, run int) {
			if string(d.Body) != "1" || run > 1 {
				<-time.After(3 * jobTimeout / 2)
				_ = d.Ack(false)
			}
		})
		q.publish(4)
		q.wantLeftAfter(30*jobTimeout, 0)
	})
}

func TestGlobalPrefetchCountIncludesOverdueJobs(t *testing.T) {
	forEachJobQueue(t, "two queues", func(t *testing.T, q *jobQueue) {
		nodetest.DeclareFilledQueue(t, q.ch, "other", nil, 0, 0)
		ch := q.node.Channel()
		nodetest.MustSucceed(t, ch.Qos(1, 0, true))
		jobs, err := ch.Consume("q", "", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		others, err := ch.Consume("other", "", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)

		// The first job is settled late, and the second is forgotten.
		for _, settlesLate := range []bool{true, false} {
			q.publish(1)
			job := <-jobs
			nodetest.MustSucceed(t, q.ch.Publish("", "other", false, false, amqp091.Publishing{}))
			select {
			case <-others:
				t.Fatal("a second job has arrived while the first may be running")
			case <-time.After(8 * jobTimeout):
			}

			if settlesLate {
				nodetest.MustSucceed(t, job.Ack(false))
			}
			nodetest.MustSucceed(t, (<-others).Ack(false))
		}
	})
}

func TestAcknowledgementInOpenTransactionFreesItsPlace(t *testing.T) {
	forEachJobQueue(t, "prefetch 1", func(t *testing.T, q *jobQueue) {
		ch, err := q.node.Dial(t.Name()).Channel()
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, ch.Tx())
		q.startWorker(ch, 1, func(d amqp091.Delivery, run int) {
			_ = d.Ack(false)
			if string(d.Body) == "1" && run == 1 {
				<-time.After(3 * jobTimeout / 2)
			}
			_ = ch.TxCommit()
		})
		q.publish(5)
		q.wantLeftAfter(3*jobTimeout, 0)
	})
}

func TestSlowWorkersEmptyTheQueue(t *testing.T) {
	for name, c := range map[string]struct {
		workers, prefetch, jobs, runsMax int
		job                              time.Duration
		rejects, commits                 bool
	}{
		"long buffer":      {workers: 1, prefetch: 30, jobs: 60, runsMax: 62, job: jobTimeout / 13},
		"unlimited buffer": {workers: 1, prefetch: 0, jobs: 60, runsMax: 62, job: jobTimeout / 13},
		"endless buffer":   {workers: 1, prefetch: 0, jobs: 300, runsMax: 302, job: jobTimeout / 13},
		"long jobs":        {workers: 1, prefetch: 1, jobs: 4, runsMax: 7, job: 7 * jobTimeout / 2},
		"two workers":      {workers: 2, prefetch: 1, jobs: 3, runsMax: 10, job: 3 * jobTimeout / 2},
		"rejects":          {workers: 1, prefetch: 1, jobs: 2, runsMax: 4, job: 3 * jobTimeout / 2, rejects: true},
		"transactions":     {workers: 1, prefetch: 1, jobs: 2, runsMax: 4, job: 3 * jobTimeout / 2, commits: true},
	} {
		forEachJobQueue(t, name, func(t *testing.T, q *jobQueue) {
			for range c.workers {
				ch, err := q.node.Dial(t.Name()).Channel()
				nodetest.MustSucceed(t, err)
				if c.commits {
					nodetest.MustSucceed(t, ch.Tx())
				}
				q.startWorker(ch, c.prefetch, func(d amqp091.Delivery, _ int) {
					<-time.After(c.job)
					if c.rejects {
						_ = d.Reject(false)
					} else {
						_ = d.Ack(false)
					}
					if c.commits {
						_ = ch.TxCommit()
					}
				})
			}
			q.publish(c.jobs)
			runsMax := c.runsMax
			if q.isOrdered {
				runsMax *= 2 // a silent worker gets copies instead of later messages
			}
			q.wantLeftAfter(time.Duration(runsMax+2)*c.job, 0)
			q.wantRunsAtMost(runsMax)
		})
	}
}

func TestHungWorkerLosesItsWork(t *testing.T) {
	forEachJobQueue(t, "unlimited prefetch", func(t *testing.T, q *jobQueue) {
		q.startWorker(q.node.Channel(), 0, func(amqp091.Delivery, int) {})
		q.publish(5)
		<-time.After(jobTimeout / 2)
		q.startWorker(q.node.Channel(), 1, func(d amqp091.Delivery, _ int) {
			<-time.After(jobTimeout / 10)
			_ = d.Ack(false)
		})
		q.wantLeftAfter(2*jobTimeout, 0)
		q.publish(50)
		q.wantLeftAfter(8*jobTimeout, 0)
		q.wantRunsAtMost(55 + 5 + 7) // the hung worker gets one message in each timeout
	})
}

func TestLateAckLeavesTheMessageToItsNextConsumer(t *testing.T) {
	forEachJobQueue(t, "requeue", func(t *testing.T, q *jobQueue) {
		q.publish(1)
		first := <-nodetest.ConsumeWithPrefetch(t, q.node.Channel(), "q", 1)
		second := <-nodetest.ConsumeWithPrefetch(t, q.node.Channel(), "q", 1)
		nodetest.MustSucceed(t, first.Ack(false))
		q.wantLeftAfter(jobTimeout/4, 1)
		nodetest.MustSucceed(t, second.Nack(false, true))
		q.wantLeftAfter(3*jobTimeout, 1)
	})
}

func TestLateAckThatIsRolledBackKeepsTheMessage(t *testing.T) {
	forEachJobQueue(t, "rollback", func(t *testing.T, q *jobQueue) {
		ch, err := q.node.Dial(t.Name()).Channel()
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, ch.Tx())
		q.publish(1)
		d := <-nodetest.ConsumeWithPrefetch(t, ch, "q", 1)
		<-time.After(3 * jobTimeout / 2)
		nodetest.MustSucceed(t, d.Ack(false))
		nodetest.MustSucceed(t, ch.TxRollback())
		nodetest.MustSucceed(t, ch.TxCommit())
		q.wantLeftAfter(jobTimeout, 1)
	})
}

func TestForgottenJobDoesNotHoldBackThoseOfAHungWorker(t *testing.T) {
	forEachJobQueue(t, "prefetch 2", func(t *testing.T, q *jobQueue) {
		q.startWorker(q.node.Channel(), 2, func(d amqp091.Delivery, _ int) {
			if string(d.Body) != "1" {
				_ = d.Ack(false)
			}
		})
		q.publish(1)
		<-time.After(20 * jobTimeout)
		hung := q.node.Channel()
		q.startWorker(hung, 0, func(amqp091.Delivery, int) {})
		q.publish(10)
		<-time.After(3 * jobTimeout / 2)
		nodetest.MustSucceed(t, hung.Close())
		q.wantLeftAfter(12*jobTimeout, 1)
	})
}

func TestLateAckOutlastsTheCloseOfItsChannel(t *testing.T) {
	forEachJobQueue(t, "with a second copy", func(t *testing.T, q *jobQueue) {
		q.publish(1)
		ch := q.node.Channel()
		deliveries := nodetest.ConsumeWithPrefetch(t, ch, "q", 2)
		first := <-deliveries
		<-deliveries
		nodetest.MustSucceed(t, first.Ack(false))
		nodetest.MustSucceed(t, ch.Close())
		q.wantLeftAfter(jobTimeout, 0)
	})
}

func TestOneFreePlaceBesideForgottenJobsIsEnough(t *testing.T) {
	forEachJobQueue(t, "prefetch 10", func(t *testing.T, q *jobQueue) {
		q.startWorker(q.node.Channel(), 10, func(d amqp091.Delivery, _ int) {
			if len(d.Body) > 1 {
				_ = d.Ack(false)
			}
		})
		q.publish(9)
		<-time.After(20 * jobTimeout)
		q.wantRunsAtMost(90) // all of them at each timeout would be 170
		q.publish(5)
		q.wantLeftAfter(3*jobTimeout, 9)
	})
}
