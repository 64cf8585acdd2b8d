package migration_test

import (
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/sim/linktest"
)

// deadLettersTo returns the arguments of a queue whose dead letters go to another. A ttlMs of 0 sets no TTL.
func deadLettersTo(queue string, ttlMs int) amqp.Table {
	args := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
	if ttlMs > 0 {
		args["x-message-ttl"] = ttlMs
	}
	return args
}

// rejectNext rejects the next message of a queue, and returns how often it had been rejected before.
func rejectNext(c *linktest.Cluster, queue string) (rejections int64) {
	c.AwaitReady(queue, 1)
	c.With(func(ch *amqp.Channel) error {
		d, _, err := ch.Get(queue, false)
		if err != nil {
			return err
		}
		deaths, _ := d.Headers["x-death"].([]any)
		for _, death := range deaths {
			if entry := death.(amqp.Table); entry["reason"] == "rejected" {
				rejections += entry["count"].(int64)
			}
		}
		return d.Reject(false)
	})
	return rejections
}

func (p brokerPair) queuesOn(side string) (names []string) {
	for _, q := range p.status().Queues {
		if q.Side == side {
			names = append(names, q.Name)
		}
	}
	return names
}

func (p brokerPair) wantOnWarren(want ...string) {
	p.t.Helper()
	<-time.After(10 * time.Second) // a poll must not undo the sides
	if got := p.queuesOn(api.SideWarren); !slices.Equal(got, want) {
		p.t.Fatalf("on Warren's side: %q, want %q", got, want)
	}
}

func TestRetryQueuesFollowWorkQueue(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("jobs", deadLettersTo("jobs.own-ttl", 0))
		p.rabbit.DeclareQueue("jobs.own-ttl", deadLettersTo("jobs", 0))
		p.rabbit.DeclareQueue("jobs.step1", deadLettersTo("jobs.step2", 1000))
		p.rabbit.DeclareQueue("jobs.step2", deadLettersTo("jobs", 1000))
		p.rabbit.DeclareQueue("idle", deadLettersTo("jobs", 0))
		p.rabbit.DeclareQueue("consumed", deadLettersTo("jobs", 1000))
		p.consume(p.rabbit, "consumed")
		p.migrate("start", p.source)
		loop, jobs := []string{"jobs", "jobs.own-ttl", "jobs.step1", "jobs.step2"}, api.MigrationSelection{Queues: []string{"jobs"}}

		conn, _ := p.consume(p.warren, "jobs")
		p.wantOnWarren(loop...)
		conn.Close()
		p.migrate("back", jobs)
		p.wantOnWarren()
		p.migrate("switch", jobs)
		if got := p.queuesOn(api.SideWarren); !slices.Equal(got, loop) {
			t.Fatalf("right after the switch: %q", got)
		}
		p.migrate("back", api.MigrationSelection{Queues: []string{"jobs.step1"}})
		p.wantOnWarren("jobs", "jobs.own-ttl", "jobs.step2")
	})
}

func TestDeathCountsContinueAfterMove(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	for name, ttlMs := range map[string]int{"from the work queue": 1, "from the retry queue": 30_000} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.DeclareQueue("jobs", deadLettersTo("wait", 0))
				p.rabbit.DeclareQueue("wait", deadLettersTo("jobs", ttlMs))
				p.rabbit.Publish("", "jobs", "fails")
				got := []int64{rejectNext(p.rabbit, "jobs"), rejectNext(p.rabbit, "jobs")}
				p.migrate("start", p.source)
				p.migrate("switch", api.MigrationSelection{Queues: []string{"jobs"}})
				if got = append(got, rejectNext(p.warren, "jobs"), rejectNext(p.warren, "jobs")); !slices.Equal(got, []int64{0, 1, 2, 3}) {
					t.Errorf("the counts were %v", got)
				}
			})
		})
	}
}

func TestDeathFromOutsideLoopNotTrusted(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("jobs", deadLettersTo("wait", 0))
		p.rabbit.DeclareQueue("wait", deadLettersTo("jobs", 1))
		p.rabbit.With(func(ch *amqp.Channel) error {
			forged := amqp.Table{"x-death": []any{amqp.Table{"queue": "orders", "reason": "rejected", "count": int64(7)}}}
			return ch.Publish("", "jobs", false, false, amqp.Publishing{Headers: forged})
		})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		if got := []int64{rejectNext(p.warren, "jobs"), rejectNext(p.warren, "jobs")}; !slices.Equal(got, []int64{7, 1}) {
			t.Errorf("the counts were %v", got)
		}
	})
}

func TestSharedRetryQueueServesBothSides(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("wait", amqp.Table{"x-dead-letter-exchange": "", "x-message-ttl": 3000})
		for _, name := range []string{"mail", "sms"} {
			p.rabbit.DeclareQueue(name, amqp.Table{"x-dead-letter-exchange": "amq.direct"})
			p.rabbit.Bind("wait", name, "amq.direct")
		}
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{Queues: []string{"mail"}})
		p.wantOnWarren("mail")
		for queue, c := range map[string]*linktest.Cluster{"mail": p.warren, "sms": p.rabbit} {
			c.Publish("", queue, "fails")
			if got := []int64{rejectNext(c, queue), rejectNext(c, queue), rejectNext(c, queue)}; !slices.Equal(got, []int64{0, 1, 2}) {
				t.Errorf("%s: the counts were %v", queue, got)
			}
		}
		p.migrate("switch", api.MigrationSelection{Queues: []string{"sms"}})
		p.wantOnWarren("mail", "sms", "wait")
	})
}
