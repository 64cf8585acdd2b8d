package scenarios

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/fault"
)

const backlogJobs = 300

// forEachBacklog runs a test on three nodes, with a backlog in each kind of queue that orders messages in its own way.
// f.Via is the queue's leader.
func forEachBacklog(t *testing.T, test func(*fixture)) {
	for kind, args := range map[string]amqp091.Table{
		"plain":      nil,
		"priorities": {"x-max-priority": 5},
		"keys":       {"x-group-header": "key"},
	} {
		t.Run(kind, func(t *testing.T) {
			simulate(t, 3, func(f *fixture) {
				<-time.After(5 * time.Second) // for the leaders to settle
				f.DeclareQueue("jobs", args)
				ch := f.Channel()
				for i := range backlogJobs {
					job := amqp091.Publishing{Body: fmt.Append(nil, i), Priority: uint8(i % 3), Headers: amqp091.Table{"key": fmt.Sprint(i % 4)}}
					check(f.t, ch.Publish("", "jobs", false, false, job))
				}
				f.AwaitReady("jobs", backlogJobs)

				var q struct{ Leader string }
				f.Do("GET", "/api/queues/%2F/jobs", nil, &q)
				f.Via = f.NodeNamed(q.Leader) - f.Node(0)
				test(f)
			}, withThreeGroups)
		})
	}
}

// workOnJobs acknowledges a number of jobs at a steady pace, and returns their bodies. The consumer stays subscribed.
func (f *fixture) workOnJobs(jobs, prefetch int, each time.Duration) (done map[string]bool) {
	ch := f.Channel()
	check(f.t, ch.Qos(prefetch, 0, false))
	deliveries := must(ch.Consume("jobs", "", false, false, false, false, nil))

	done = map[string]bool{}
	for range jobs {
		d := <-deliveries
		<-time.After(each)
		check(f.t, d.Ack(false))
		done[string(d.Body)] = true
	}
	return done
}

// failAndCountFlags injects a fault, and then takes all jobs. It requires that none of done is among them.
func (f *fixture) failAndCountFlags(kind fault.Kind, done map[string]bool) (flagged int) {
	f.Inject(fault.Fault{Kind: kind, Node: f.Via, Lasts: time.Second})
	check(f.t, f.Heal())
	f.AwaitReady("jobs", backlogJobs-len(done))

	for _, d := range f.Drain("jobs", backlogJobs-len(done)) {
		if done[string(d.Body)] {
			f.t.Errorf("job %s was acknowledged, and is delivered again", d.Body)
		}
		if d.Redelivered {
			flagged++
		}
	}
	return flagged
}

func TestCrashFlagsNothingAfterPollingHasStopped(t *testing.T) {
	forEachBacklog(t, func(f *fixture) {
		ch, done := f.Channel(), map[string]bool{}
		for range 20 {
			d, _, err := ch.Get("jobs", false)
			check(f.t, err)
			check(f.t, d.Ack(false))
			done[string(d.Body)] = true
		}
		<-time.After(2 * time.Second)

		checkEqual(f.t, "flagged jobs", f.failAndCountFlags(fault.Kill, done), 0)
	})
}

func TestCrashFlagsOnlyWhatAStalledWorkerHolds(t *testing.T) {
	forEachBacklog(t, func(f *fixture) {
		const prefetch = 3
		done := f.workOnJobs(100, prefetch, 0)
		<-time.After(2 * time.Second)

		checkEqual(f.t, "flagged jobs", f.failAndCountFlags(fault.Kill, done), prefetch)
	})
}

func TestCrashDuringWorkRepeatsNoJobAndFlagsFew(t *testing.T) {
	forEachBacklog(t, func(f *fixture) {
		done := f.workOnJobs(150, 3, 10*time.Millisecond)
		<-time.After(30 * time.Millisecond)

		flagged := f.failAndCountFlags(fault.Kill, done)
		if flagged < 3 || flagged > 20 {
			f.t.Errorf("%d jobs are flagged, want the worker's 3 and a few more", flagged)
		}
	})
}

func TestStopOfAllNodesFlagsOnlyWhatAWorkerHolds(t *testing.T) {
	forEachBacklog(t, func(f *fixture) {
		const prefetch = 3
		done := f.workOnJobs(100, prefetch, 0)
		<-time.After(50 * time.Millisecond)

		checkEqual(f.t, "flagged jobs", f.failAndCountFlags(fault.RestartAll, done), prefetch)
	})
}

func TestJobsAfterARestartAreNotFlagged(t *testing.T) {
	for _, kind := range []fault.Kind{fault.Kill, fault.RestartAll} {
		simulate(t, 1, func(f *fixture) {
			f.DeclareQueue("jobs", nil)
			ch := f.Channel()
			deliveries := must(ch.Consume("jobs", "", true, false, false, false, nil)) // it can take more at any time
			f.Publish("", "jobs", "before")
			<-deliveries
			<-time.After(time.Second)

			f.Inject(fault.Fault{Kind: kind, Lasts: time.Second})
			check(f.t, f.Heal())
			f.Publish("", "jobs", "after")
			checkEqual(f.t, "redelivered", f.Drain("jobs", 1)[0].Redelivered, false)
		})
	}
}
