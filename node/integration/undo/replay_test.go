package undo

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

var keepsAcknowledged = amqp091.Table{"x-keep-acknowledged": "2h"}

// consume publishes messages to q and acknowledges them. It then lets ten minutes pass.
func (s *site) consume(bodies []string) {
	s.T.Helper()
	for _, body := range bodies {
		nodetest.Publish(s.T, s.ch, "q", body)
	}
	s.wantBodies("q", bodies)
	nodetest.PassTime(s.T, 10*time.Minute)
}

func TestReplayCopiesAPeriod(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, nil)
		s.fill("check", 0, nil)
		s.wantRefusal("", "replay q --since=30m", "keep-acknowledged")

		s.ctl(`set_operator_policy keep ^q$ {"keep-acknowledged":"2h"}`)
		s.consume(numbers(1, 2))
		s.consume(numbers(3, 5))
		s.consume(numbers(6, 9))

		s.wantOutput("replay q --since=25m --dry-run", "Would replay 7 messages")
		s.wantOutput("replay q --since=25m --until=now --dry-run", "Would replay 7 messages")
		s.wantOutput("replay q --since=now", "0 messages")
		s.wantOutput("replay q --since=1m", "0 messages")
		s.wantOutput("replay q --since=25min --dry-run", "Would replay 7 messages", " UTC until now.")
		s.wantOutput("replay q --since=1999-03-01 --until=1999-03-01", "0 messages", "Searched from 1999-03-01 00:00:00 UTC to 1999-03-01 23:59:59 UTC.")
		s.wantBodies("q")

		s.wantOutput("replay q --since=25m --until=15m --to=check", "Replayed 3 messages")
		s.wantBodies("check", numbers(3, 5))

		s.wantOutput("replay q --formatter=json --since="+time.Now().Add(-15*time.Minute).UTC().Format(time.RFC3339), `"messages":4`)
		if copies := s.take("q"); len(copies) != 4 || copies[0].Headers["x-replayed-from"] != "q" {
			t.Errorf("the copies are %v", copies)
		}
	})
}

func TestReplayRefusesInvalidOptions(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, keepsAcknowledged)
		s.consume(numbers(1, 2))
		for options, reason := range map[string]string{
			"": "--since is required", "--since=soon": "--since must be", "--since=5m --until=30m": "must be later",
			"--since=1h --until=": "must not be empty", "--since=1h --to=": "must name a queue", "--since=1h --to=none": "no queue 'none'",
		} {
			s.wantRefusal("", "replay q "+options, reason)
		}
		s.wantBodies("q")
	})
}

func TestReplayWaitsForAFullDestination(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, keepsAcknowledged)
		s.fill("small", 0, nil)
		s.ctl(`set_policy full small {"max-length":2,"overflow":"reject-publish"}`)
		s.consume(numbers(1, 6))
		s.wantRefusal("", "replay q --since=1h --to=small", "max-length 2")

		ended := make(chan outcome, 1)
		go func() { ended <- s.run(t.Context(), "", "replay q --since=1h --to=small --force") }()
		nodetest.PassTime(t, 20*time.Second)
		s.ctl("clear_policy full")

		if o := <-ended; o.err != nil || !strings.Contains(o.out, "of 6 messages have arrived") || !strings.Contains(o.out, "Replayed 6") {
			t.Errorf("the replay printed %v", o)
		}
		s.wantBodies("small", numbers(1, 6))
	})
}

func TestFindMessageFindsKeptAcknowledgements(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, keepsAcknowledged)
		s.fill("plain", 0, nil)
		for _, queue := range []string{"q", "plain"} {
			confirm, err := s.ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{MessageId: "ORDER-1"})
			nodetest.MustSucceed(t, err)
			confirm.Wait()
			s.take(queue)
		}
		minute := time.Now().UTC().Format("2006-01-02T15:04")
		nodetest.PassTime(t, time.Hour)

		found := s.ctl("find_message ORDER-1 --formatter=json").out
		if strings.Count(found, `"kind"`) != 1 || !strings.Contains(found, `"reason":"acknowledged"`) || !strings.Contains(found, minute) {
			t.Errorf("want one match that was acknowledged at %s: %s", minute, found)
		}

		s.addUser("outsider", "management", ".* .* ^plain$")
		for user, want := range map[string]bool{"guest": true, "outsider": false} {
			found, _ := s.request(user, 200, "GET", "/api/warren/find-message?id=ORDER-1", "")
			if strings.Contains(found, "acknowledged") != want {
				t.Errorf("%s should find the message: %t; got %s", user, want, found)
			}
		}

		nodetest.PassTime(t, 61*time.Minute)
		s.wantOutput("find_message ORDER-1", "No message matches")
	})
}

func TestReplayOverHTTP(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, keepsAcknowledged)
		s.consume(numbers(1, 2))
		since := time.Now().UnixMilli()
		s.consume(numbers(3, 5))

		for _, invalid := range []string{`{}`, `{"since":-1}`, `{"since":0,"untill":1}`, `{"since":"12"}`, `{"since":0,"until":""}`} {
			s.request("guest", 400, "POST", "/api/warren/queues/%2F/q/replay", invalid)
		}
		for _, period := range []string{`"since":"15 minutes ago"`, fmt.Sprintf(`"since":%d,"until":9223372036854775807`, since), `"since":"15min","until":null`} {
			if got, _ := s.request("guest", 200, "POST", "/api/warren/queues/%2F/q/replay", `{"dry_run":true,`+period+`}`); !strings.Contains(got, `"messages":3,`) {
				t.Errorf("the response to %s is %s", period, got)
			}
		}
		got, _ := s.request("guest", 200, "POST", "/api/warren/queues/%2F/q/replay", fmt.Sprintf(`{"since":%d}`, since))
		if !strings.Contains(got, `"messages":3,"bytes":3`) || !strings.Contains(got, `"remaining":0`) {
			t.Errorf("the response is %s", got)
		}
		s.wantBodies("q", numbers(3, 5))
	})
}
