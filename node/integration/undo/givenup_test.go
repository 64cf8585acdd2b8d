package undo

import (
	"context"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

func deadLettersTo(exchange, key string) amqp091.Table {
	return amqp091.Table{"x-dead-letter-exchange": exchange, "x-dead-letter-routing-key": key}
}

// reject rejects the first n messages of a queue.
func (s *site) reject(queue string, n int, requeue bool) {
	s.T.Helper()
	for range n {
		d, ok, err := s.ch.Get(queue, false)
		if err != nil || !ok {
			s.T.Fatalf("get from %s: %t, %v", queue, ok, err)
		}
		nodetest.MustSucceed(s.T, d.Reject(requeue))
	}
}

// awaitKind is awaitEntry for an entry of one kind.
func (s *site) awaitKind(kind string, messages int) (id string) {
	s.T.Helper()
	e := s.awaitEntry(messages)
	if e.What != kind {
		s.T.Errorf("the entry is of the kind %s, want %s", e.What, kind)
	}
	return e.ID
}

func TestDeliveryLimitWithoutADeadLetterExchangeKeepsTheMessages(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("jobs", 3, amqp091.Table{"x-delivery-limit": 0})
		s.reject("jobs", 3, true)

		s.ctl("undo " + s.awaitKind("delivery_limit", 3))
		s.wantBodies("jobs", numbers(1, 3))
		s.wantEntries("")
	})
}

func TestUndoSendsDeadLettersOnOnceTheyHaveADestination(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("jobs", 3, deadLettersTo("", "failed"))
		s.reject("jobs", 3, false)
		id := s.awaitKind("no_destination", 3)
		s.wantRefusal("", "undo "+id, "3 messages reach no queue")

		s.fill("failed", 0, nil)
		s.ctl("undo " + id)

		letters := s.take("failed")
		if len(letters) != 3 || letters[0].Headers["x-first-death-reason"] != "rejected" || letters[0].Headers["x-first-death-queue"] != "jobs" {
			t.Errorf("the destination has %v", letters)
		}
		s.wantEntries("")
	})
}

func TestUndoOfDeadLettersFollowsACorrectedPolicy(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("failed", 0, nil)
		s.fill("jobs", 2, nil)
		s.ctl(`set_policy letters ^jobs$ {"dead-letter-exchange":"misspelt"}`)
		s.reject("jobs", 2, false)
		id := s.awaitKind("no_destination", 2)

		s.ctl(`set_policy letters ^jobs$ {"dead-letter-exchange":"","dead-letter-routing-key":"failed"}`)
		s.ctl("undo " + id)
		s.wantBodies("failed", numbers(1, 2))
	})
}

func TestUndoOfDeadLettersRefusesToOverflowTheirDestination(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("jobs", 3, deadLettersTo("", "failed"))
		s.reject("jobs", 3, false)
		id := s.awaitKind("no_destination", 3)
		s.fill("failed", 0, amqp091.Table{"x-max-length": 2})

		s.wantRefusal("", "undo "+id, "max-length 2 of queue 'failed'")
		s.ctl("undo --to=jobs " + id)
		s.wantBodies("jobs", numbers(1, 3))
	})
}

func TestDelayedMessagesWithoutADestinationAreKept(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		nodetest.MustSucceed(t, s.ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
		nodetest.MustSucceed(t, s.ch.Publish("later", "", false, false, amqp091.Publishing{Body: []byte("1"), Headers: amqp091.Table{"x-delay": 1000}}))
		id := s.awaitKind("no_destination", 1)

		s.fill("due", 0, nil)
		nodetest.MustSucceed(t, s.ch.QueueBind("due", "", "later", false, nil))
		s.ctl("undo " + id)
		s.wantBodies("due", numbers(1, 1))
	})
}

func TestDeadLettersWithoutRoomReachEachDestinationOnce(t *testing.T) {
	const letters, waiting = 600, 512
	withSite(t, func(t *testing.T, s *site) {
		s.ctl(`set_policy full ^full$ {"max-length":0,"overflow":"reject-publish"}`)
		for _, queue := range []string{"full", "roomy"} {
			s.fill(queue, 0, nil)
			nodetest.MustSucceed(t, s.ch.QueueBind(queue, "", "amq.fanout", false, nil))
		}
		s.fill("retries", letters, amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
		nodetest.PassTime(t, 2*time.Minute)
		id := s.awaitKind("no_room", letters-waiting)

		s.ctl("clear_policy full")
		s.ctl("undo " + id)

		s.wantBodies("full", numbers(1, letters))
		s.wantBodies("roomy", numbers(1, letters))
	})
}

func TestRecurringEntryLosesItsOldestMessagesFirst(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.ctl("set_trash_retention 1m")
		s.fill("jobs", 5, amqp091.Table{"x-delivery-limit": 0})
		s.reject("jobs", 2, true)
		nodetest.PassTime(t, 40*time.Second)
		s.reject("jobs", 3, true)
		s.awaitEntry(5)

		nodetest.PassTime(t, 30*time.Second)
		s.ctl("undo " + s.awaitEntry(3).ID)
		s.wantBodies("jobs", numbers(3, 5))
	})
}

func TestNothingIsGivenUpToATrashThatIsOff(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.ctl("set_trash_retention 0")
		s.fill("jobs", 1, amqp091.Table{"x-delivery-limit": 0})
		s.reject("jobs", 1, true)
		nodetest.PassTime(t, 100*time.Millisecond)

		s.ctl("set_trash_retention 1h")
		s.wantEntries("")
	})
}

func TestOnlyAFormerTTLExpiresIntoTheTrash(t *testing.T) {
	for name, changes := range map[string][]string{
		"removed":              {"clear_policy ttl"},
		"raised":               {`set_policy ttl ^jobs$ {"message-ttl":30000}`},
		"lowered, and removed": {`set_policy ttl ^jobs$ {"message-ttl":5000}`, "clear_policy ttl"},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.ctl(`set_policy ttl ^jobs$ {"message-ttl":20000}`)
				s.fill("jobs", 3, nil)
				for _, change := range changes {
					s.ctl(change)
				}
				nodetest.MustSucceed(t, s.ch.Publish("", "jobs", false, false, amqp091.Publishing{Expiration: "25000"}))
				nodetest.PassTime(t, time.Minute)
				s.wantBodies("jobs")

				s.ctl("undo " + s.awaitKind("former_ttl", 3))
				s.wantBodies("jobs", numbers(1, 3))
			})
		})
	}
}

func TestALoweredTTLExpiresForGood(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.ctl(`set_policy ttl ^jobs$ {"message-ttl":20000}`)
		s.fill("jobs", 3, nil)
		s.ctl(`set_policy ttl ^jobs$ {"message-ttl":5000}`)
		nodetest.PassTime(t, time.Minute)
		s.wantBodies("jobs")

		if listing := s.ctl("list_trash").out; strings.Contains(listing, "jobs") {
			t.Errorf("the trash is\n%s", listing)
		}
	})
}

func TestRemovingGetKeepsItsMessages(t *testing.T) {
	for _, mode := range []string{"ack_requeue_false", "reject_requeue_false"} {
		t.Run(mode, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("orders", 5, nil)
				body := `{"count":2,"encoding":"auto","ackmode":"` + mode + `"}`
				s.request("guest", 200, "POST", "/api/queues/%2F/orders/get", body)
				s.request("guest", 200, "POST", "/api/queues/%2F/orders/get?permanent=true", body)
				s.wantBodies("orders", numbers(5, 5))

				s.ctl("undo " + s.awaitKind("get", 2))
				s.wantBodies("orders", numbers(1, 2))
				if timeline := s.ctl("timeline").out; strings.Count(timeline, "guest removed messages from queue orders") != 1 {
					t.Errorf("the timeline is\n%s", timeline)
				}
			})
		})
	}
}

func TestUndoFailsIfItsEntryIsErased(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("orders", 10, nil)
		id := s.remove("purge_queue orders")
		s.ctl(`set_policy limit ^orders$ {"max-length":1,"overflow":"reject-publish"}`)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ended := make(chan outcome)
		go func() { ended <- s.run(ctx, "", "undo --force "+id) }()
		s.awaitEntry(9)
		s.ctl("empty_trash")

		if o := <-ended; o.err == nil || !strings.Contains(o.err.Error(), "was erased") {
			t.Errorf("the undo has ended with %v", o)
		}
	})
}

func TestMoveRefusesToOverflowItsDestination(t *testing.T) {
	for _, to := range []string{"--to-queue=jobs", "--to-exchange=amq.direct --routing-key=jobs"} {
		t.Run(to, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("failed", 5, nil)
				s.fill("jobs", 2, amqp091.Table{"x-max-length": 6})
				nodetest.MustSucceed(t, s.ch.QueueBind("jobs", "jobs", "amq.direct", false, nil))

				s.wantRefusal("", "move_messages failed "+to, "max-length 6 of queue 'jobs' would drop 1 of 7")
				s.ctl("move_messages failed --force " + to)
				s.wantBodies("jobs", numbers(2, 2), numbers(1, 5))
			})
		})
	}
}

func TestUndoSendsDeadLettersOnBehindManyWithoutADestination(t *testing.T) {
	const unroutable = 5000
	withSite(t, func(t *testing.T, s *site) {
		s.fill("failed", 0, nil)
		s.fill("jobs", 0, amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.headers"})
		s.send("jobs", amqp091.Publishing{}, numbers(1, unroutable)...)
		s.send("jobs", amqp091.Publishing{Headers: amqp091.Table{"kind": "wanted"}}, "last")
		id := s.awaitKind("no_destination", unroutable+1)

		nodetest.MustSucceed(t, s.ch.QueueBind("failed", "", "amq.headers", false, amqp091.Table{"kind": "wanted"}))
		s.wantRefusal("", "undo "+id, "5000 messages reach no queue")
		s.wantBodies("failed", []string{"last"})
	})
}

func TestUndoneDeletionKeepsWhatItsQueueGivesUpLater(t *testing.T) {
	const letters = 100
	withSite(t, func(t *testing.T, s *site) {
		s.fill("full", 0, amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		s.fill("jobs", letters, deadLettersTo("", "full"))
		s.reject("jobs", letters, false)
		nodetest.PassTime(t, time.Second)
		s.ctl("undo " + s.remove("delete_queue jobs"))
		nodetest.PassTime(t, 5*time.Second)

		s.ctl("delete_queue --permanent full")
		s.awaitKind("no_destination", letters)
	})
}

func TestLoweredTTLLeavesEarlierMessagesTheirOwn(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.ctl(`set_policy ttl ^jobs$ {"message-ttl":3600000}`)
		s.fill("jobs", 2, nil)
		s.ctl(`set_policy ttl ^jobs$ {"message-ttl":1000}`)

		nodetest.PassTime(t, time.Minute)
		s.wantBodies("jobs", numbers(1, 2))
	})
}

func TestDeadLettersThatWaitedForOneOfTwoQueuesReachItAfterItsUndo(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.ctl(`set_policy full ^full$ {"max-length":1,"overflow":"reject-publish"}`)
		for _, queue := range []string{"full", "roomy"} {
			s.fill(queue, 0, nil)
			nodetest.MustSucceed(t, s.ch.QueueBind(queue, "", "amq.fanout", false, nil))
		}
		s.fill("retries", 3, amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
		nodetest.PassTime(t, time.Second)

		deletion := s.remove("delete_queue full")
		nodetest.PassTime(t, 5*time.Second)
		s.ctl("clear_policy full")
		s.ctl("undo " + deletion)
		s.ctl("undo " + s.awaitKind("no_destination", 2))

		s.wantBodies("full", numbers(1, 3))
		s.wantBodies("roomy", numbers(1, 3))
	})
}
