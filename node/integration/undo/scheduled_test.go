package undo

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

// schedule publishes a message to q, and reports whether it is confirmed.
func (s *site) schedule(body string, headers amqp091.Table) bool {
	s.T.Helper()
	ch := s.Channel()
	nodetest.MustSucceed(s.T, ch.Confirm(false))

	confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false, amqp091.Publishing{Body: []byte(body), Headers: headers})
	nodetest.MustSucceed(s.T, err)
	return confirm.Wait()
}

func dueIn(id string, d time.Duration) amqp091.Table {
	return amqp091.Table{"x-schedule-id": id, "x-opt-delivery-time": time.Now().Add(d).UnixMilli()}
}

func TestUndoneMessageReplacesNone(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, nil)
		s.schedule("old", dueIn("a", time.Hour))
		first := s.remove("purge_queue q")
		s.schedule("new", dueIn("a", time.Hour))
		second := s.remove("purge_queue q")

		s.ctl("undo " + second)
		s.ctl("undo " + first)
		s.ctl("send_scheduled_message q --id=a")
		nodetest.PassTime(t, time.Second)
		s.wantBodies("q", []string{"new"})
	})
}

func TestUndoneMessageThatIsDueIsDelivered(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, nil)
		s.schedule("old", dueIn("a", time.Minute))
		entry := s.remove("purge_queue q")
		s.schedule("new", dueIn("a", time.Hour))

		nodetest.PassTime(t, 2*time.Minute)
		s.ctl("undo " + entry)
		nodetest.PassTime(t, time.Second)
		s.wantBodies("q", []string{"old"})
		s.wantOutput("list_scheduled_messages q --id=a", "\ta\t")
	})
}

func TestUndoneScheduleKeepsItsTimes(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, nil)
		s.schedule("tick", amqp091.Table{"x-schedule-id": "clock", "x-schedule": "@every 10m"})
		nodetest.PassTime(t, 12*time.Minute)
		s.wantBodies("q", []string{"tick"})

		s.ctl("undo " + s.remove("purge_queue q"))
		nodetest.PassTime(t, time.Minute)
		s.wantBodies("q")

		entry := s.remove("purge_queue q")
		nodetest.PassTime(t, 14*time.Minute)
		s.ctl("undo " + entry)
		nodetest.PassTime(t, time.Minute)
		s.wantBodies("q", []string{"tick"}) // that of minute 20

		nodetest.PassTime(t, 3*time.Minute)
		s.wantBodies("q", []string{"tick"})
	})
}

func TestMessageThatIsSentEarlySchedulesNothing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, nil)
		inTwoHours := time.Now().UTC().Add(-3 * time.Hour).Format(time.DateTime)
		s.schedule("reminder", amqp091.Table{"x-schedule-id": "a", "x-opt-delivery-time": inTwoHours, "x-schedule-zone": "America/New_York"})
		s.ctl("send_scheduled_message q --id=a")
		nodetest.PassTime(t, time.Second)

		s.schedule("copy", s.take("q")[0].Headers)
		s.wantBodies("q", []string{"copy"})
	})
}

func TestFullQueueRefusesOnlyAMessageThatIsDue(t *testing.T) {
	for _, overflow := range []string{"reject-publish", "reject-publish-dlx"} {
		t.Run(overflow, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("dead", 0, nil)
				s.fill("q", 1, amqp091.Table{"x-max-length": 1, "x-overflow": overflow, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
				if s.schedule("now", amqp091.Table{"x-schedule-id": "a"}) {
					t.Error("a message with an ID has passed the limit")
				}
				if !s.schedule("later", dueIn("b", time.Hour)) || !s.schedule("", amqp091.Table{"x-schedule-id": "b", "x-schedule-cancel": true}) {
					t.Error("a later message or its cancellation was refused")
				}

				s.wantBodies("q", numbers(1, 1))
				nodetest.PassTime(t, time.Second)
				s.wantBodies("q")
				if letters := s.take("dead"); len(letters) != strings.Count(overflow, "dlx") {
					t.Errorf("the dead letters are %v", letters)
				}
			})
		})
	}
}

func TestMoveNamesTheScheduledMessagesThatItLeaves(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 1, nil)
		s.schedule("later", dueIn("a", time.Hour))

		s.wantOutput("move_messages q --delete --positions=2", "0 messages processed", "scheduled")
		s.wantRefusal("", "move_messages q --to-exchange=amq.direct", "no destination")
		s.wantOutput("move_messages q --delete", "1 message processed, 1 remains", "scheduled")
	})
}
