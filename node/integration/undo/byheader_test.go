package undo

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

// fillWithTenants publishes a numbered message to q for each value of the header tenant. nil omits the header.
func (s *site) fillWithTenants(tenants ...any) {
	s.T.Helper()
	for i, tenant := range tenants {
		message := amqp091.Publishing{Body: []byte(strconv.Itoa(i + 1)), Headers: amqp091.Table{"other": "ann"}}
		if tenant != nil {
			message.Headers["tenant"] = tenant
		}

		confirm, err := s.ch.PublishWithDeferredConfirm("", "q", false, false, message)
		nodetest.MustSucceed(s.T, err)
		if confirm != nil {
			confirm.Wait()
		}
	}
	nodetest.Await(s.T, "the messages to arrive", func() bool {
		q, err := s.ch.QueueDeclarePassive("q", true, false, false, false, nil)
		return err == nil && q.Messages == len(tenants)
	})
}

func TestListAndCountByHeader(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, nil)
		s.fillWithTenants("ann", "anna", nil, 7, "ann", "7", "ann")
		_, _, err := s.ch.Get("q", false)
		nodetest.MustSucceed(t, err)

		counts := func(value string, ready, unacked int) string {
			return fmt.Sprintf(`{"value":%q,"messages":%d,"messages_ready":%d,"messages_unacknowledged":%d,"messages_scheduled":0}`, value, ready+unacked, ready, unacked)
		}
		s.wantOutput("list_messages q --count-by=tenant --formatter=json", counts("ann", 2, 1), counts("7", 2, 0), counts("", 1, 0), counts("anna", 1, 0))
		s.wantOutput("list_messages q --count-by=tenant --count=1", "not listed have 4 messages")

		if out := s.ctl(`list_messages q --header=["tenant=ann"] --formatter=json`).out; strings.Count(out, `"position"`) != 3 {
			t.Errorf("the messages of ann are %s", out)
		}
	})
}

func TestMoveByHeader(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, nil)
		s.fill("parked", 0, nil)
		s.fillWithTenants("ann", "anna", nil, "ann", "ann")
		held, _, err := s.ch.Get("q", false)
		nodetest.MustSucceed(t, err)

		s.wantOutput(`move_messages q --header=["tenant=ann"] --delete --dry-run`, "Would process 2 messages, and leave 1")
		s.wantOutput("move_messages q --positions=1,2,9 --to-queue=parked --dry-run", "Would process 1 message, and leave 1")
		s.wantRefusal("", "move_messages q --to-exchange=amq.direct --dry-run", "leave 5 in the queue: there is no destination")
		s.wantEntries("")

		s.wantOutput(`move_messages q --header=["tenant=ann"] --to-queue=parked`, "2 messages processed")
		nodetest.MustSucceed(t, held.Ack(false))
		s.wantBodies("parked", numbers(4, 5))
		s.wantBodies("q", numbers(2, 3))
	})
}

func TestReplayByHeader(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, keepsAcknowledged)
		s.fillWithTenants("ann", "bob", nil, "ann", "ann")
		s.wantBodies("q", numbers(1, 5))
		nodetest.PassTime(t, time.Minute)

		s.wantOutput(`replay q --since=1h --header=["tenant=eve"]`, "0 messages", "with that header")
		s.wantOutput(`replay q --since=1h --header=["tenant=ann"] --dry-run`, "Would replay 3 messages")
		s.wantOutput(`replay q --since=1h --header=["tenant=ann"]`, "Replayed 3 messages")
		s.wantBodies("q", numbers(1, 1), numbers(4, 5))
	})
}

func TestHeaderNeedsANameAndAValue(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 1, keepsAcknowledged)
		for _, command := range []string{"list_messages q", "move_messages q --delete", "replay q --since=1h"} {
			for _, header := range []string{"", "tenant", "tenant=", "=ann"} {
				s.wantRefusal("", fmt.Sprintf("%s --header=[%q]", command, header), "NAME=VALUE")
			}
			s.wantRefusal("", command+` --header=["a=1","b=2"]`, "only once")
		}
		s.wantBodies("q", numbers(1, 1))
	})
}
