package management

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/nodetest"
)

func TestDeadLetterInboxAndResendCheckPermissions(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		_, err := b.guestCh.QueueDeclare("origin", true, false, false, false, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "from"})
		b.must(err)
		for range 2 {
			b.publishAsGuest("", "origin", amqp091.Publishing{Body: []byte("dead"), Expiration: "0", UserId: "guest"})
		}
		nodetest.Await(t, "dead letters", func() bool { return b.readyCount("from") == 2 })
		getInbox := func() (in api.Inbox) {
			b.must(json.Unmarshal(b.request("GET", "/api/warren/dead-letters/%2F", "", 200), &in))
			return in
		}
		var g api.DeadLetterGroup
		nodetest.Await(t, "a dead-letter group with samples", func() bool {
			if in := getInbox(); len(in.Groups) == 1 {
				g = in.Groups[0]
			}
			return len(g.Samples) == 2
		})
		if g.Origin != "origin" || g.Reason != "expired" || g.Count != 2 || g.Samples[0].Payload != "dead" || g.Samples[0].RoutingKey != "origin" {
			t.Fatalf("group = %+v, want 2 expired messages from queue origin", g)
		}
		const resendPath, resendBody = "/api/warren/queues/%2F/from/messages/1/resend", `{"exchange":"","routing_key":"to","remove_properties":["user_id"]}`
		moveToOrigin := fmt.Sprintf(`{"to":{"origin":true},"queue_id":%q,"dead_letters":{"origin":"origin","reason":"expired","first_position":1,"last_position":2}}`, g.QueueID)

		b.grant(".*", "^to$")
		if in := getInbox(); len(in.Groups)+len(in.Queues) > 0 || in.Unreadable != 2 {
			t.Errorf("inbox without the read permission = %+v", in)
		}
		b.request("POST", resendPath, resendBody, 401)
		b.grant("^$", ".*")
		b.request("POST", resendPath, resendBody, 401)
		b.request("POST", sourceMovesPath, moveToOrigin, 401)
		b.grant(".*", ".*")
		if body := b.request("POST", resendPath, `{"exchange":"","routing_key":"to"}`, 400); !strings.Contains(string(body), "user_id") {
			t.Errorf("resend with another user's user_id = %s, want an error about user_id", body)
		}
		b.request("POST", resendPath, `{"exchange":"amq.direct","routing_key":"unbound","remove_properties":["user_id"]}`, 400)
		b.wantReady(2, 0)

		b.request("POST", resendPath, resendBody, 200)
		b.wantReady(1, 1)
		if m := b.awaitMoveEnd(b.startMove(moveToOrigin)); m.Moved != 1 || m.To != "queue origin" || b.readyCount("origin") != 1 {
			t.Errorf("move back to the origin = %+v", m)
		}
	})
}
