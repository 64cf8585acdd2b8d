package management

import (
	"encoding/json"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/node/nodetest"
)

const queueTailPath, topicTailPath = "/api/warren/queues/%2F/from/tail?", "/api/warren/exchanges/%2F/amq.topic/tail?"

// pollTail polls as ann.
func (b *moveFixture) pollTail(path, cursor string) (got api.Tailed) {
	b.t.Helper()
	b.must(json.Unmarshal(b.request("GET", path+"&cursor="+cursor, "", 200), &got))
	return got
}

func TestTailChecksPermissionsOnEachPoll(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		b.administer(meta.TopicPermissionSet{User: "ann", VHost: "/", Exchange: "amq.topic", Read: "^open"})
		cursor := b.pollTail(topicTailPath+"search=acme", "").Cursor
		for _, m := range [][2]string{{"open.1", "acme"}, {"closed.1", "acme"}, {"open.2", "other"}} {
			b.publishAsGuest("amq.topic", m[0], amqp091.Publishing{Body: []byte(m[1])})
		}
		got := b.pollTail(topicTailPath+"search=acme", cursor)
		if len(got.Items) != 1 || got.Items[0].RoutingKey != "open.1" || len(got.Gaps) > 0 {
			t.Errorf("with a topic permission: %+v", got)
		}
		for range 300 { // more than a tap keeps
			b.publishAsGuest("amq.topic", "closed.1", amqp091.Publishing{Body: []byte("other")})
		}
		if got := b.pollTail(topicTailPath+"search=acme", got.Cursor); got.Skipped == 0 {
			t.Error("the count of skipped messages reveals that hidden messages do not match the search")
		}

		_, err := b.guestCh.QueueDeclare("private", false, false, true, false, nil)
		b.must(err)
		b.request("GET", "/api/warren/queues/%2F/private/tail", "", 400)
		b.request("GET", "/api/warren/exchanges/%2F/amq.default/tail", "", 400)
		b.request("GET", queueTailPath+"cursor="+cursor, "", 400)

		deletedQueueCursor := b.pollTail(queueTailPath, "").Cursor
		_, err = b.guestCh.QueueDelete("from", false, false, false)
		b.must(err)
		nodetest.Declare(t, b.guestCh, "from")
		b.request("GET", queueTailPath+"cursor="+deletedQueueCursor, "", 404)

		newQueueCursor := b.pollTail(queueTailPath, "").Cursor
		b.grant(".*", "^$")
		b.request("GET", queueTailPath+"cursor="+newQueueCursor, "", 401)
		b.request("GET", topicTailPath+"cursor="+cursor, "", 401)
	})
}

func TestTailHidesMessagesAfterTopicExchangeReplaced(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const path = "/api/warren/exchanges/%2F/events/tail?"
		b := startMoveFixture(t)
		b.must(b.guestCh.ExchangeDeclare("events", "topic", true, false, false, false, nil))
		b.administer(meta.TopicPermissionSet{User: "ann", VHost: "/", Exchange: "events", Read: "^open"})
		cursor := b.pollTail(path, "").Cursor
		b.publishAsGuest("events", "closed.1", amqp091.Publishing{})
		b.must(b.guestCh.ExchangeDelete("events", false, false))
		b.must(b.guestCh.ExchangeDeclare("events", "fanout", true, false, false, false, nil))
		if got := b.pollTail(path, cursor); len(got.Items) > 0 {
			t.Errorf("the tail shows a message with the routing key %s", got.Items[0].RoutingKey)
		}
	})
}

func TestTailContinuesOnAnyNodeAndReportsGaps(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		b := newMoveFixture(t, one)
		b.addAnn("management")
		other := newMoveFixture(t, two)

		cursor := b.pollTail(topicTailPath, "").Cursor
		b.publishAsGuest("amq.topic", "a", amqp091.Publishing{})
		other.publishAsGuest("amq.topic", "b", amqp091.Publishing{})
		got := other.pollTail(topicTailPath, cursor)
		var seen []string
		for _, m := range got.Items {
			seen = append(seen, m.RoutingKey+" "+m.Node+" "+m.State)
		}
		slices.Sort(seen)
		if !slices.Equal(seen, []string{"a one unroutable", "b two unroutable"}) || len(got.Gaps) > 0 {
			t.Errorf("tailed messages = %q, gaps = %v", seen, got.Gaps)
		}

		b.pollTail(topicTailPath+"close=true", got.Cursor)
		if one.Broker.Tails.Active() || two.Broker.Tails.Active() {
			t.Error("a tap is open after the last poll")
		}
		if gaps := b.pollTail(topicTailPath, got.Cursor).Gaps; len(gaps) != 2 || gaps[0].Reason != api.GapInterrupted {
			t.Errorf("after an interruption, the gaps are %v", gaps)
		}
	})
}
