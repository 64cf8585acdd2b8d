package queues

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/mq/queuearg"
	"warren/mq/schedule"
)

// jobs is a cluster with the queue "q".
type jobs struct {
	*brokertest.Cluster
	t      *testing.T
	client *brokertest.Client
}

func withJobs(t *testing.T, declaration mq.QueueDeclare, test func(j *jobs)) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		j := &jobs{h, t, h.Nodes[2].Connect(t)}
		declaration.Name = "q"
		j.client.MustDeclare(t, declaration)
		test(j)
	})
}

func durableWith(pairs ...any) mq.QueueDeclare {
	return mq.QueueDeclare{Durable: true, Args: brokertest.Args(pairs...)}
}

func (j *jobs) in(d time.Duration) int64 { return j.Nodes[0].Parts().NowMs() + d.Milliseconds() }

func (j *jobs) publish(body string, headers ...any) {
	j.t.Helper()
	j.client.PublishWithHeaders(j.t, "", "q", body, brokertest.Args(headers...))
}

// wantAfter lets time pass, and then takes all messages.
func (j *jobs) wantAfter(d time.Duration, want ...string) {
	j.t.Helper()
	brokertest.AdvanceTime(d)
	if got := j.client.GetAll(j.t, "q"); !slices.Equal(got, want) {
		j.t.Fatalf("got %q, want %q", got, want)
	}
}

func (j *jobs) scheduled(id string) []peer.Delayed {
	j.t.Helper()
	all, err := j.Nodes[1].ListScheduled(j.t.Context(), j.Nodes[1].View().Queue("/", "q"), id)
	if err != nil {
		j.t.Fatal(err)
	}
	return all
}

func (j *jobs) failOver(to int) { j.SetLeader(j.GroupOf("q"), j.Nodes[to%len(j.Nodes)]) }

func TestAScheduledMessageIsPublishedAtItsTime(t *testing.T) {
	for name, declaration := range map[string]mq.QueueDeclare{
		"durable":    durableWith(),
		"transient":  {},
		"keyed":      durableWith(queuearg.GroupHeader, "key"),
		"priorities": durableWith("x-max-priority", int32(3)),
		"limited":    durableWith("x-max-length", int32(1), "x-max-length-bytes", int32(6), "x-message-ttl", int32(5000)),
		"refusing":   durableWith("x-max-length", int32(1), "x-overflow", "reject-publish"),
	} {
		t.Run(name, func(t *testing.T) {
			withJobs(t, declaration, func(j *jobs) {
				j.publish("later", schedule.TimeHeader, j.in(20*time.Second), "key", "a")
				j.publish("now", schedule.TimeHeader, j.in(-time.Hour), "key", "a")
				j.publish("sooner", schedule.TimeHeader, j.in(10*time.Second), "key", "a")
				j.client.WantReady(j.t, "q", 1)

				j.wantAfter(0, "now")
				j.wantAfter(9900 * time.Millisecond)
				j.wantAfter(200*time.Millisecond, "sooner")
				j.wantAfter(10*time.Second, "later")
			})
		})
	}
}

func TestAnIDReplacesAndCancels(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		j.publish("first", schedule.IDHeader, "a", schedule.TimeHeader, j.in(time.Minute))
		j.publish("cancelled", schedule.IDHeader, "b", schedule.TimeHeader, j.in(time.Minute))
		j.failOver(1)
		j.publish("second", schedule.IDHeader, "a", schedule.TimeHeader, j.in(2*time.Minute))
		j.publish("", schedule.IDHeader, "b", schedule.CancelHeader, true)
		j.publish("", schedule.IDHeader, "unknown", schedule.CancelHeader, true)

		if all := j.scheduled(""); len(all) != 1 || !slices.Equal(all, j.scheduled("a")) {
			t.Fatalf("scheduled: %+v", all)
		}
		j.wantAfter(90 * time.Second)
		j.wantAfter(time.Minute, "second")
		j.wantAfter(time.Second)
		j.WantEmptyAndEqual(j.t)
	})
}

// A removal waits a moment for other entries, so the leader changes before it is committed.
func TestAConfirmedCancellationOutlivesItsLeader(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		j.publish("cancelled", schedule.IDHeader, "a", schedule.TimeHeader, j.in(time.Second))
		j.publish("", schedule.IDHeader, "a", schedule.CancelHeader, true)
		j.RemoveLeader(j.GroupOf("q"))
		brokertest.AdvanceTime(2 * time.Second)

		j.failOver(1)
		j.wantAfter(time.Second)
		j.WantEmptyAndEqual(j.t)
	})
}

func TestEachOccurrenceArrivesOnce(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		declare := func() { j.publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 10s") }
		declare()
		firstMs := j.scheduled("clock")[0].DueMs

		for round := range 12 {
			brokertest.AdvanceTime(5 * time.Second)
			if j.failOver(round); round%3 == 0 {
				declare()
			}
		}
		brokertest.AdvanceTime(time.Second)

		for i := range int64(6) {
			d := j.client.MustGet(j.t, "q")
			brokertest.WantHeaders(j.t, strconv.FormatInt(i, 10), d, schedule.IDHeader, "clock", schedule.DueHeader, firstMs+i*10_000)
		}
		j.client.WantReady(j.t, "q", 0)
	})
}

func TestAnOutageYieldsOneLateOccurrence(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		j.publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 10s")
		j.RemoveLeader(j.GroupOf("q"))
		brokertest.AdvanceTime(45 * time.Second)

		j.failOver(1)
		j.wantAfter(3*time.Second, "tick")
		j.wantAfter(3*time.Second, "tick")
	})
}

func TestOccurrencesDoNotPileUpBeforeAFullQueue(t *testing.T) {
	withJobs(t, durableWith("x-max-length", int32(1), "x-overflow", "reject-publish"), func(j *jobs) {
		j.publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 1s")
		for node := range 4 {
			brokertest.AdvanceTime(5 * time.Second)
			j.publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 1s")
			j.failOver(node + 1)
		}
		brokertest.AdvanceTime(5 * time.Second)

		q := j.Nodes[0].View().Queue("/", "q")
		if stored := j.Nodes[0].State(j.t, q.Group).Queue(q.ID).Count(); stored != 3 {
			t.Errorf("%d messages are stored, want the schedule, one ready occurrence and one that waits", stored)
		}
	})
}

func TestSchedulesSurviveFailedProposals(t *testing.T) {
	for seed := range uint64(10) {
		withJobs(t, durableWith(), func(j *jobs) {
			brokertest.FailRandomProposals(j.Cluster, seed)
			j.publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 1s")
			for range 10 {
				j.publish("replaced", schedule.IDHeader, "a", schedule.TimeHeader, j.in(5*time.Second))
			}
			j.publish("", schedule.IDHeader, "a", schedule.CancelHeader, true)

			firstMs := j.scheduled("clock")[0].DueMs
			brokertest.AdvanceTime(time.Duration(firstMs-j.in(0))*time.Millisecond + 7900*time.Millisecond)
			if got := j.client.GetAll(j.t, "q"); len(got) < 8 || slices.Contains(got, "replaced") {
				t.Errorf("seed %d: got %q", seed, got)
			}
		})
	}
}

func TestARepublishedOccurrenceLeavesItsSchedule(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		j.publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 10s")
		brokertest.AdvanceTime(11 * time.Second)

		d := j.client.MustGet(j.t, "q")
		j.client.PublishWithHeaders(j.t, "", "q", "copy", format.Headers(d.Content))
		j.wantAfter(10*time.Second, "copy", "tick")
	})
}

func TestSchedulesMoveWithTheirQueue(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		j.publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 10s")
		j.publish("once", schedule.TimeHeader, j.in(15*time.Second))
		j.wantAfter(11*time.Second, "tick")

		if err := j.RelocateQueue(j.t, j.Nodes[0], "q", 3-j.GroupOf("q")); err != nil {
			t.Fatal(err)
		}
		j.wantAfter(0)
		j.wantAfter(10*time.Second, "once", "tick")
	})
}

func TestAQueueMovesWhileItsMessagesBecomeDue(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		for i := range 100 {
			j.publish("tick", schedule.IDHeader, strconv.Itoa(i), schedule.RecurrenceHeader, "@every 100ms", schedule.TimeHeader, j.in(time.Duration(i)*time.Millisecond))
		}
		for range 5 {
			brokertest.AdvanceTime(137 * time.Millisecond)
			if err := j.RelocateQueue(j.t, j.Nodes[0], "q", 3-j.GroupOf("q")); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestAPolicyNamesTheHeaderOfTheTime(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		j.MustPropose(j.t, brokertest.PolicyOf("^q$", "delivery-time-header", "eta"))
		j.publish("task", "eta", time.UnixMilli(j.in(time.Minute)).Format(time.RFC3339Nano))

		invalid := brokertest.Message{Key: "q", Properties: basic.Properties{Present: basic.HasHeaders, Headers: brokertest.Args("eta", "soon")}}
		_, err := invalid.Publish(j.t, j.client, "invalid")
		brokertest.WantCode(j.t, err, mq.PreconditionFailed, "invalid header 'eta'")

		j.wantAfter(59 * time.Second)
		j.wantAfter(2*time.Second, "task")
	})
}

func TestADelayedExchangeHasIDsAndSchedules(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDelayedExchange(t, h)
		j := &jobs{h, t, h.Nodes[2].Connect(t)}
		publish := func(body string, headers ...any) {
			j.client.PublishWithHeaders(t, "later", "k", body, brokertest.Args(headers...))
		}

		publish("first", schedule.IDHeader, "a", format.DelayHeader, int32(1000))
		publish("second", schedule.IDHeader, "a", format.DelayHeader, int32(2000))
		publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 3s")
		j.wantAfter(7*time.Second, "second", "tick", "tick")

		publish("", schedule.IDHeader, "clock", schedule.CancelHeader, true)
		j.wantAfter(time.Minute)
	})
}

func TestAnOperatorSendsAFurtherOccurrence(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		j.publish("tick", schedule.IDHeader, "clock", schedule.RecurrenceHeader, "@every 10s")
		before := j.scheduled("clock")
		if sent, err := j.Nodes[1].SendScheduled(j.t.Context(), j.Nodes[1].View().Queue("/", "q"), before[0].Seq); !sent || err != nil {
			t.Fatalf("sent = %t, %v", sent, err)
		}

		j.wantAfter(time.Second, "tick")
		if after := j.scheduled(""); !slices.Equal(after, before) {
			t.Errorf("scheduled: %+v, want %+v", after, before)
		}
	})
}

func TestAMessageExpiresBehindOneThatLivesLonger(t *testing.T) {
	withJobs(t, durableWith(), func(j *jobs) {
		for _, ttlMs := range []int64{-1, 3000, 60_000, 1000} {
			j.client.PublishTo(j.t, "", "q", strconv.FormatInt(ttlMs, 10), ttlMs)
		}

		brokertest.AdvanceTime(900 * time.Millisecond)
		j.client.WantReady(j.t, "q", 4)
		brokertest.AdvanceTime(200 * time.Millisecond)
		j.client.WantReady(j.t, "q", 3)

		j.failOver(1)
		brokertest.AdvanceTime(2 * time.Second)
		j.client.WantReady(j.t, "q", 2)
		j.wantAfter(0, "-1", "60000")
	})
}

func TestProgressRestartsATimeoutThatCountsAsAFailure(t *testing.T) {
	declaration := durableWith(arguments.ConsumerTimeoutArg, int32(3000), queuearg.TimeoutOutcome, "failed", "x-delivery-limit", int32(0))
	withJobs(t, declaration, func(j *jobs) {
		j.publish("long")
		_, held := j.client.ConsumeUnacked(j.t, "q", 1)
		count := func() uint64 {
			return j.Nodes[0].State(j.t, j.GroupOf("q")).Queue(held[0].Queue).Count()
		}

		for round := range 6 {
			j.client.MustSettle(j.t, mq.Progress, held...)
			brokertest.AdvanceTime(time.Second)
			j.failOver(round / 2)
			brokertest.AdvanceTime(time.Second)
		}
		if count() != 1 {
			t.Fatal("the job has timed out although it reported progress")
		}

		if brokertest.AdvanceTime(2 * time.Second); count() != 0 {
			t.Error("the timeout has not exhausted the delivery limit")
		}
	})
}
