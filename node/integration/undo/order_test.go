package undo

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

func (s *site) send(queue string, m amqp091.Publishing, bodies ...string) {
	s.T.Helper()
	for _, body := range bodies {
		m.Body = []byte(body)
		nodetest.MustSucceed(s.T, s.ch.Publish("", queue, false, false, m))
	}
	nodetest.PassTime(s.T, time.Second)
}

func TestUndoneMessagesKeepTheirPriority(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("jobs", 0, amqp091.Table{"x-max-priority": 2})
		s.send("jobs", amqp091.Publishing{Priority: 1}, "2")
		id := s.remove("purge_queue jobs")
		s.send("jobs", amqp091.Publishing{Priority: 1}, "3")
		s.send("jobs", amqp091.Publishing{Priority: 2}, "1")

		s.ctl("undo " + id)
		s.wantBodies("jobs", numbers(1, 3))
	})
}

func TestUndoneMessagesWaitForTheHolderOfTheirKey(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		keyed := amqp091.Publishing{Headers: amqp091.Table{"key": "a"}}
		s.fill("jobs", 0, amqp091.Table{"x-group-header": "key"})
		s.send("jobs", keyed, "1", "2")
		id := s.remove("purge_queue jobs")
		s.send("jobs", keyed, "held", "3")
		deliveries := nodetest.ConsumeWithPrefetch(t, s.ch, "jobs", 10)
		d := <-deliveries

		s.ctl("undo " + id)
		for _, want := range numbers(1, 3) {
			select {
			case early := <-deliveries:
				t.Fatalf("%s has arrived while %s was held", early.Body, d.Body)
			case <-time.After(time.Second):
			}

			nodetest.MustSucceed(t, d.Ack(false))
			if d = <-deliveries; string(d.Body) != want {
				t.Fatalf("got %s, want %s", d.Body, want)
			}
		}
	})
}

func TestSecondUndoKeepsTheOrderOfTheFirst(t *testing.T) {
	for _, removal := range []string{"purge_queue jobs", "delete_queue jobs"} {
		t.Run(removal, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("jobs", 2, nil)
				id := s.remove("purge_queue jobs")
				s.send("jobs", amqp091.Publishing{}, "3", "4")
				s.ctl("undo " + id)

				s.ctl("undo " + s.remove(removal))
				s.wantBodies("jobs", numbers(1, 4))
			})
		})
	}
}

func TestFailedMoveDoesNotTakeTheKeyOfAnUndoneMessage(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		keyed := amqp091.Publishing{Headers: amqp091.Table{"key": "a"}}
		s.fill("jobs", 0, amqp091.Table{"x-group-header": "key"})
		s.send("jobs", keyed, "held")
		first := s.remove("purge_queue jobs")
		s.send("jobs", keyed, "undone")
		second := s.remove("purge_queue jobs")
		s.send("jobs", keyed, "newer")
		s.ctl("undo " + first)

		deliveries := nodetest.ConsumeWithPrefetch(t, s.ch, "jobs", 10)
		<-deliveries
		s.wantRefusal("", "move_messages --to-exchange=amq.fanout jobs", "no destination")
		s.ctl("undo " + second)

		select {
		case d := <-deliveries:
			t.Errorf("%s has arrived while its key was held", d.Body)
		case <-time.After(time.Second):
		}
	})
}
