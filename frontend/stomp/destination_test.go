package stomp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/frontend/intercept"
	"warren/node/settings"
)

func TestDestinationRouting(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		for _, d := range [][3]string{ // the destination in SUBSCRIBE, in SEND, and expected in MESSAGE
			{"/queue/a%2Fb", "/queue/a%2Fb", "/queue/a%2Fb"},
			{"/amq/queue/a%2Fb", "/reply-queue/a/b", "/queue/a%2Fb"},
			{"bare", "/amq/queue/bare", "/queue/bare"},
			{"/topic/a.*", "/topic/a.é%", "/topic/a.%C3%A9%25"},
			{"/topic/#", "/exchange/amq.topic/k", "/topic/k"},
			{"/exchange/amq.direct/k", "/exchange/amq.direct/k", "/exchange/amq.direct/k"},
			{"/exchange/amq.fanout", "/exchange/amq.fanout/", "/exchange/amq.fanout"},
		} {
			c.sendWithReceipt("SUBSCRIBE", "", "id:s", "destination:"+d[0])
			c.send("SEND", "hello", "destination:"+d[1])
			c.expectMessage("hello", "subscription:s", "destination:"+d[2], "redelivered:false", "ack:(none)", "content-length:5")
			c.sendWithReceipt("UNSUBSCRIBE", "", "id:s")
		}
		c.sendWithReceipt("SEND", "dropped", "destination:/amq/queue/missing")
		tc.awaitQueueCounts("a/b 0 0; bare 0 0")
	})
}

func TestTopicSettings(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.STOMP.TopicSlashes = true }, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendWithReceipt("SUBSCRIBE", "", "destination:/topic/a/b")
		c.send("SEND", "m", "destination:/topic/a%2Fb")
		c.expectMessage("m", "destination:/topic/a/b", "subscription:(none)")
		c.sendWithReceipt("UNSUBSCRIBE", "", "destination:/topic/a/b")
	})
	withNode(t, func(c *settings.Config) { c.STOMP.TopicExchange = "amq.direct" }, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendWithReceipt("SUBSCRIBE", "", "destination:/topic/k")
		c.send("SEND", "m", "destination:/exchange/amq.direct/k")
		c.expectMessage("m")
	})
}

func TestHeadersSetQueueProperties(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		for i, headers := range []string{
			"destination:/queue/a\nx-max-length: 5\nx-dead-letter-exchange:dlx\nx-overflow:reject-publish",
			"destination:/queue/b\ndurable:false",
			"destination:/queue/c\nauto-delete:true",
			"destination:/topic/k\nx-queue-name:d",
			"destination:/topic/k\nx-queue-name:e\npersistent:true",
			"destination:/topic/k\nx-queue-name:f\nx-queue-type:quorum\nauto-delete:False",
			"destination:/exchange/amq.direct/k\nx-queue-name:g\ndurable:true\nauto-delete:false\nexclusive:false",
		} {
			c.sendWithReceipt("SUBSCRIBE", "", fmt.Sprint("id:", i), headers)
		}
		c.sendWithReceipt("SEND", "", "destination:/queue/h", "persistent:false")
		tc.awaitList("a true false false; b false true true; c true false true; d false true true; e true false true; f true false false; g true false false; h true false false",
			"queues", "name", "durable", "exclusive", "auto_delete")
		if got := tc.formatList("queues", "name", "arguments"); !strings.HasPrefix(got, "a map[x-dead-letter-exchange:dlx x-max-length:5") || strings.Contains(got, "x-overflow") {
			t.Errorf("queue arguments = %s, want x-dead-letter-exchange and x-max-length but no x-overflow", got)
		}
		c.sendWithReceipt("SEND", "", "destination:/queue/h", "x-max-length:1") // the argument is ignored, because this connection has already declared the queue
		c.disconnect()
		tc.awaitList("a; f; g; h", "queues", "name")
	})
}

func TestDurableSubscriptionQueueNameMatchesRabbitMQ(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		const queue, durable = "stomp-subscription-8EPtr9ONKCdlx9ItFCr-9Q", "destination:/topic/d\nid:1234\ndurable:true\nauto-delete:false"
		c := tc.connect()
		c.sendWithReceipt("SUBSCRIBE", "", durable)
		c.sendWithReceipt("UNSUBSCRIBE", "", "id:1234")
		c.sendConfirmed("/topic/d", "while away")
		c.disconnect()
		tc.awaitQueueCounts(queue + " 1 0")
		c = tc.connect()
		c.sendWithReceipt("SUBSCRIBE", "", durable)
		c.expectMessage("while away")
		c.sendWithReceipt("UNSUBSCRIBE", "", durable)
		tc.awaitQueueCounts("")
		c.disconnect()
	})
}

func TestDeletedQueueCancelsSubscriptionAndIsRedeclared(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		for range 2 {
			c.sendWithReceipt("SUBSCRIBE", "", "id:s", "destination:/queue/q")
			tc.ctl("delete_queue", "q")
			c.expectError("Server cancelled subscription", `No more messages will be delivered for "id='s'".`, "subscription:s")
		}
		tc.awaitList("", "consumers", "consumer_tag")
		c.sendConfirmed("/queue/q", "kept")
		tc.awaitQueueCounts("q 1 0")
		c.sendWithReceipt("BEGIN", "", "transaction:t")
		c.send("SEND", "kept", "destination:/queue/q", "transaction:t")
		tc.ctl("delete_queue", "q")
		c.sendWithReceipt("COMMIT", "", "transaction:t")
		tc.awaitQueueCounts("q 1 0")
	})
}

func TestReplyToRouting(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		requester, server := tc.connect(), tc.connect()
		server.sendWithReceipt("SUBSCRIBE", "", "destination:/queue/requests")
		roundTrip := func(replyTo, subscription string) string {
			requester.send("SEND", "question", "destination:/queue/requests", "reply-to:"+replyTo)
			replyDestination := server.expect("MESSAGE").Get("reply-to", "")
			server.sendWithReceipt("SEND", "answer", "destination:"+replyDestination)
			requester.expectMessage("answer", "subscription:"+subscription)
			return replyDestination
		}
		first := roundTrip("/temp-queue/t", "/temp-queue/t")
		if second := roundTrip("/temp-queue/t", "/temp-queue/t"); second != first || !strings.HasPrefix(first, "/reply-queue/amq.gen-") {
			t.Errorf("reply-to was %q, then %q; want the same generated queue", first, second)
		}
		requester.sendWithReceipt("SUBSCRIBE", "", "id:named", "destination:/topic/answers")
		checkEqual(t, "reply-to", roundTrip("/topic/answers", "named"), "/topic/answers")
		requester.sendWithReceipt("SUBSCRIBE", "", "id:direct", "destination:/amq/queue/amq.rabbitmq.reply-to")
		roundTrip("amq.rabbitmq.reply-to", "direct")
		requester.disconnect()
		tc.awaitQueueCounts("requests 0 0")
	})
}

func TestHeadersMapToAMQPProperties(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.Interceptors.Node = intercept.Overwrite }, func(t *testing.T, tc testCluster) {
		tc.connect().sendWithReceipt("SEND", "a\x00b", "destination:/queue/q", "content-length:3", "content-type:text/plain", "content-encoding:gzip",
			"persistent:true", "priority:7", "correlation-id:c", "reply-to:r", "expiration:60000", "amqp-message-id:m", "timestamp:1700000000",
			"type:t", "user-id:guest", "app-id:app", `a\cb:c\nd`)
		d, _, _ := tc.openAMQPChannel().Get("q", true)
		checkEqual(t, "message", fmt.Sprintf("%q %v", d.Body, []any{d.ContentType, d.ContentEncoding, d.DeliveryMode, d.Priority, d.CorrelationId, d.ReplyTo,
			d.Expiration, d.MessageId, d.Timestamp.Unix(), d.Type, d.UserId, d.AppId, d.Headers}),
			`"a\x00b" [text/plain gzip 2 7 c r 60000 m 1700000000 t guest app map[a:b:c`+"\n"+`d content-length:3 receipt:done x-routed-by:node1]]`)
	})
}

func TestAMQPPropertiesMapToHeaders(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendWithReceipt("SUBSCRIBE", "", "destination:/queue/q")
		must(0, tc.openAMQPChannel().Publish("", "elsewhere", false, false, amqp091.Publishing{
			ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 7, CorrelationId: "c", ReplyTo: "r", Expiration: "60000",
			MessageId: "m", Timestamp: time.Unix(1700000000, 0), Type: "t", AppId: "app", Body: []byte("ab"),
			Headers: amqp091.Table{
				"text": "a:\n", "number": int32(-5), "flag": true, "nul": "\x00MESSAGE\n", "BCC": []any{"q"},
				"user-id": "forged", "ack": "forged", "subscription": "forged", "message-id": "forged", "content-length": "1",
			},
		}))
		f := c.expect("MESSAGE", "content-type:text/plain", "content-encoding:gzip", "persistent:true", "priority:7", "correlation-id:c",
			"reply-to:/reply-queue/r", "expiration:60000", "amqp-message-id:m", "timestamp:1700000000", "type:t", "app-id:app",
			"text:a:\n", "number:-5", "flag:(none)", "nul:(none)", "BCC:(none)", "content-length:2")
		if strings.Contains(fmt.Sprint(f.Headers), "forged") {
			t.Errorf("headers = %q, want no forged values", f.Headers)
		}
	})
}

func TestExpirationAndPriorityTakeEffect(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendWithReceipt("SEND", "expires", "destination:/queue/q", "x-max-priority:5", "expiration:100", "priority:5")
		c.sendWithReceipt("SEND", "low", "destination:/queue/q", "priority:1")
		c.sendWithReceipt("SEND", "high", "destination:/queue/q", "priority:4")
		tc.awaitQueueCounts("q 2 0")
		c.sendWithReceipt("SUBSCRIBE", "", "destination:/queue/q")
		c.expectMessage("high")
		c.expectMessage("low")
	})
}
