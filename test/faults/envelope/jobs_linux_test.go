package envelope

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

const (
	jobQueue = "jobs"
	// jobWindow is the number of jobs that a client handles at once.
	jobWindow = 1000
	// visits is the number of delays that a test measures.
	visits = 20
)

// jobRun is a cluster with a queue of jobs. Its clients use a node that does not lead the queue.
type jobRun struct {
	*smallCluster
	leader    int
	publisher *amqp091.Channel
}

// TestJobsAtScale is run by ./test.sh jobs. It logs delays, and the CPU time for a tenth of each size and for all of it.
func TestJobsAtScale(t *testing.T) {
	for _, c := range []struct {
		name string
		size int
		run  func(r *jobRun, size int)
	}{
		{"backlog", 5_000_000, (*jobRun).passBacklog},
		{"keys", 100_000, (*jobRun).serveKeys},
		{"ids", 1_000_000, (*jobRun).scheduleByID},
		{"schedules", 10_000, (*jobRun).recur},
	} {
		for _, size := range []int{c.size / 10, c.size} {
			t.Run(fmt.Sprint(c.name, "-", size), func(t *testing.T) {
				r := startJobRun(t)
				c.run(r, size)
				t.Logf("in all: %.1f s of CPU", r.cpuTime().Seconds())
			})
		}
	}
	t.Run("punctuality", func(t *testing.T) { startJobRun(t).measurePunctuality() })
}

func startJobRun(t *testing.T) *jobRun {
	r := &jobRun{smallCluster: startSmallCluster(t)}
	_, err := r.channel().QueueDeclare(jobQueue, true, false, false, false, amqp091.Table{
		"x-group-header": keyHeader, "x-group-concurrency": 4, "x-dead-letter-exchange": "amq.fanout",
	})
	r.must(err)

	r.leader = r.cluster.Leader(1, jobQueue)
	r.publisher = r.followerChannel()
	r.must(r.publisher.Confirm(false))
	return r
}

func (r *jobRun) followerChannel() *amqp091.Channel {
	return client.Channel(r, r.cluster.Node(r.leader%len(r.pids)+1).URL())
}

// submit publishes jobs whose bodies are their numbers, and waits for the confirms.
func (r *jobRun) submit(jobs int, headers func(number int) amqp091.Table) {
	var confirms []*amqp091.DeferredConfirmation
	for number := range jobs {
		job := amqp091.Publishing{Body: []byte(strconv.Itoa(number)), Headers: headers(number)}
		confirm, err := r.publisher.PublishWithDeferredConfirm("", jobQueue, false, false, job)
		r.must(err)

		confirms = append(confirms, confirm)
		for len(confirms) > min(jobWindow, jobs-number-1) {
			if !confirms[0].Wait() {
				r.Fatal("a job was refused")
			}
			confirms = confirms[1:]
		}
	}
}

func (r *jobRun) startWorker(queue string) <-chan amqp091.Delivery {
	ch := r.followerChannel()
	r.must(ch.Qos(jobWindow, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	r.must(err)
	return deliveries
}

func (r *jobRun) receive(deliveries <-chan amqp091.Delivery) amqp091.Delivery {
	r.Helper()
	select {
	case d := <-deliveries:
		return d
	case <-time.After(harness.WaitTimeout):
		r.Fatal("no job has arrived")
		panic("unreachable")
	}
}

// finishAll acknowledges one delivery of each job, and calls check before.
func (r *jobRun) finishAll(deliveries <-chan amqp091.Delivery, jobs int, check func(number int, d *amqp091.Delivery)) {
	arrived := newBitset(jobs)
	for range jobs {
		d := r.receive(deliveries)
		number, err := strconv.Atoi(string(d.Body))
		r.must(err)
		if !arrived.add(number) {
			r.Fatalf("job %d has arrived twice", number)
		}

		check(number, &d)
		r.must(d.Ack(false))
	}
}

// passBacklog lets jobs of other keys overtake those of one key, whose worker is stuck.
func (r *jobRun) passBacklog(jobs int) {
	const hog = "hog"
	r.phase("publishing", func() { r.submit(jobs, func(int) amqp091.Table { return amqp091.Table{keyHeader: hog} }) })

	deliveries := r.startWorker(jobQueue)
	visit := func(key string) time.Duration {
		start := time.Now()
		r.submit(1, func(int) amqp091.Table { return amqp091.Table{keyHeader: key} })

		d := r.receive(deliveries)
		for d.Headers[keyHeader] != key {
			d = r.receive(deliveries)
		}
		r.must(d.Ack(false))
		return time.Since(start)
	}

	r.phase("visiting", func() {
		r.logDelays("another key's job", func(i int) time.Duration { return visit(fmt.Sprint("guest", i)) })
	})
	r.phase("failing over", func() {
		r.killNode(r.leader)
		r.Logf("after the kill, another key's job took %v", visit("late guest"))
	})
	r.phase("counting", func() {
		r.cluster.Node(r.leader%len(r.pids)+1).MustCtl("list_messages", jobQueue, "--count-by", keyHeader)
	})
}

// serveKeys requires the jobs of each key to start in order.
func (r *jobRun) serveKeys(keys int) {
	const jobsPerKey = 6
	r.phase("publishing", func() {
		r.submit(keys*jobsPerKey, func(number int) amqp091.Table { return amqp091.Table{keyHeader: fmt.Sprint("tenant-", number%keys)} })
	})

	r.phase("failing over and working", func() {
		r.killNode(r.leader)
		started := make([]int, keys)
		r.finishAll(r.startWorker(jobQueue), keys*jobsPerKey, func(number int, _ *amqp091.Delivery) {
			if key := number % keys; number/keys != started[key] {
				r.Fatalf("job %d of key %d has started in place %d", number/keys, key, started[key])
			}
			started[number%keys]++
		})
	})
}

// scheduleByID schedules reminders for tomorrow, and replaces each by one that is due at once.
func (r *jobRun) scheduleByID(jobs int) {
	scheduleAll := func(delay time.Duration) {
		r.submit(jobs, func(number int) amqp091.Table {
			return amqp091.Table{"x-schedule-id": fmt.Sprint("reminder-", number), "x-opt-delivery-time": time.Now().Add(delay).UnixMilli()}
		})
	}

	r.phase("scheduling", func() { scheduleAll(24 * time.Hour) })
	r.phase("failing over and replacing", func() {
		r.killNode(r.leader)
		scheduleAll(time.Second)
	})
	r.phase("working", func() { r.finishAll(r.startWorker(jobQueue), jobs, func(int, *amqp091.Delivery) {}) })

	left, err := r.cluster.Node(r.leader%len(r.pids)+1).Ctl("list_scheduled_messages", jobQueue, "--formatter", "json", "--silent")
	if r.must(err); len(left) > len("[\n]\n") {
		r.Errorf("replaced reminders remain: %.200s", left)
	}
}

// recur requires occurrences of each schedule through a failover, and none twice.
func (r *jobRun) recur(schedules int) {
	const rounds = 3
	r.phase("declaring", func() {
		r.submit(schedules, func(number int) amqp091.Table {
			return amqp091.Table{"x-schedule-id": strconv.Itoa(number), "x-schedule": "*/5 * * * * *", "x-schedule-zone": "Europe/Berlin"}
		})
	})

	r.phase("working through a failover", func() {
		deliveries, times := r.startWorker(jobQueue), map[string][]any{}
		for finished := 0; finished < schedules; {
			d := r.receive(deliveries)
			id, due := string(d.Body), d.Headers["x-schedule-due"]
			r.must(d.Ack(false))

			if slices.Contains(times[id], due) {
				if !d.Redelivered {
					r.Fatalf("schedule %s has occurred twice for %v", id, due)
				}
				continue
			}

			times[id] = append(times[id], due)
			switch {
			case len(times[id]) == rounds:
				finished++
			case len(times[id]) == 2 && id == "0":
				r.killNode(r.leader)
			}
		}
	})
}

// measurePunctuality requires that no job is due or expires early.
func (r *jobRun) measurePunctuality() {
	const delay = 300 * time.Millisecond
	lateness := func(deliveries <-chan amqp091.Delivery, due time.Time) time.Duration {
		d := r.receive(deliveries)
		late := time.Since(due)
		if r.must(d.Ack(false)); late < 0 {
			r.Errorf("a job came %v early", -late)
		}
		return late
	}

	ch := r.followerChannel()
	_, err := ch.QueueDeclare(deadQueueName, true, false, false, false, nil)
	r.must(err)
	r.must(ch.QueueBind(deadQueueName, "", "amq.fanout", false, nil))

	r.submit(1, func(int) amqp091.Table { return nil }) // it stays in front of those that expire
	letters := r.startWorker(deadQueueName)
	r.logDelays("an expired job", func(int) time.Duration {
		due := time.Now().Add(delay).Truncate(time.Millisecond)
		r.must(ch.Publish("", jobQueue, false, false, amqp091.Publishing{Expiration: fmt.Sprint(delay.Milliseconds())}))
		return lateness(letters, due)
	})

	jobs := r.startWorker(jobQueue)
	r.must(r.receive(jobs).Ack(false))
	r.logDelays("a due job", func(int) time.Duration {
		due := time.Now().Add(delay).Truncate(time.Millisecond)
		r.submit(1, func(int) amqp091.Table { return amqp091.Table{"x-opt-delivery-time": due.UnixMilli()} })
		return lateness(jobs, due)
	})
}

func (r *jobRun) logDelays(what string, measure func(visit int) time.Duration) {
	delays := make([]time.Duration, visits)
	for i := range delays {
		delays[i] = measure(i).Round(100 * time.Microsecond)
	}

	slices.Sort(delays)
	r.Logf("%s took %v at the median, and at most %v", what, delays[visits/2], delays[visits-1])
}
