package stomp_test

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/frontend/stomp/wire"
	"warren/node/settings"
)

func TestClientAckIsCumulativeWithinItsSubscription(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendConfirmed("other", "0")
		c.sendConfirmed("q", "1", "2", "3")
		c.sendWithReceipt("SUBSCRIBE", "", "id:o", "destination:other", "ack:client")
		c.expectMessage("0")
		c.sendWithReceipt("SUBSCRIBE", "", "id:a@@b", "destination:q", "ack:client")
		first, second := c.expectMessage("1"), c.expectMessage("2")
		c.expectMessage("3")
		c.sendWithReceipt("ACK", "", second)
		tc.awaitQueueCounts("other 0 1; q 0 1")
		c.send("ACK", "", first)
		c.expectFatal("precondition_failed", "unknown delivery tag 2")
		tc.awaitQueueCounts("other 1 0; q 1 0")
	})
}

func TestIndividualAckAndPrefetch(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendConfirmed("q", "1", "2", "3", "4")
		c.sendWithReceipt("SUBSCRIBE", "", "id:s", "destination:q", "ack:client-individual", "prefetch-count:2")
		c.expectMessage("1")
		second := c.expectMessage("2")
		c.expectNoFrame()
		c.send("ACK", "", second)
		third := c.expectMessage("3")
		c.sendWithReceipt("UNSUBSCRIBE", "", "id:s")
		c.sendWithReceipt("ACK", "", third)
		c.send("ACK", "", third)
		c.expectError("Subscription not found", "has no subscription")
		c.disconnect()
		c = tc.connect()
		c.sendWithReceipt("SUBSCRIBE", "", "destination:q")
		c.expectMessage("1", "redelivered:true")
		c.expectMessage("4", "redelivered:false")
	})
}

func TestOlderVersionsAcknowledgeByMessageID(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		for version, value := range map[string]string{"1.0": `a\b`, "1.1": `a\\b`} {
			c := tc.connect("accept-version:" + version)
			c.sendWithReceipt("SEND", "", "destination:q", "path:"+value)
			c.sendWithReceipt("SUBSCRIBE", "", "id:s", "destination:q", "ack:client")
			c.frames.Version = wire.V10 // decode as 1.0, which leaves escape sequences unchanged
			c.sendWithReceipt("ACK", "", "message-id:"+c.expect("MESSAGE", "ack:(none)", "path:"+value).Get("message-id", ""))
			c.disconnect()
			tc.awaitQueueCounts("q 0 0")
		}
	})
}

func TestNackRequeuesOrDeadLetters(t *testing.T) {
	for _, nackDiscards := range []bool{false, true} {
		withNode(t, func(c *settings.Config) { c.STOMP.NackDiscards = nackDiscards }, func(t *testing.T, tc testCluster) {
			requeue, discard := "ignored:", "requeue:false"
			if nackDiscards {
				requeue, discard = "requeue:true", "ignored:"
			}
			c := tc.connect()
			c.sendWithReceipt("SUBSCRIBE", "", "destination:dead")
			c.sendWithReceipt("SUBSCRIBE", "", "destination:q", "ack:client", "x-dead-letter-exchange:", "x-dead-letter-routing-key:dead")
			c.send("SEND", "m", "destination:q")
			c.send("NACK", "", c.expectMessage("m"), requeue)
			c.send("NACK", "", c.expectMessage("m", "redelivered:true", "destination:/queue/q"), discard)
			c.expectMessage("m", "destination:/queue/dead", "x-first-death-reason:rejected")
		})
	}
}

func TestLateAckRemovesItsMessages(t *testing.T) {
	for mode, want := range map[string]string{"client": "q 0 0", "client-individual": "q 1 0"} {
		withNode(t, func(c *settings.Config) { c.ConsumerTimeoutMs, c.NewVHosts.QueueType = 60_000, "quorum" }, func(t *testing.T, tc testCluster) {
			c := tc.connect()
			c.sendConfirmed("q", "1", "2")
			c.sendWithReceipt("SUBSCRIBE", "", "destination:q", "ack:"+mode)
			c.expectMessage("1")
			expiredID := c.expectMessage("2")
			<-time.After(time.Minute) // simulated
			tc.awaitQueueCounts("q 2 0")
			c.send("ACK", "", expiredID)
			tc.awaitQueueCounts(want)
		})
	}
}

func TestConsumerPriority(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendWithReceipt("SUBSCRIBE", "", "id:low", "destination:q")
		c.sendWithReceipt("SUBSCRIBE", "", "id:high", "destination:q", "x-priority:5")
		for range 3 {
			c.send("SEND", "m", "destination:q")
			c.expectMessage("m", "subscription:high")
		}
	})
}

func TestTransactionsTakeEffectAtCommit(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendConfirmed("in", "1", "2")
		c.sendWithReceipt("SUBSCRIBE", "", "destination:in", "ack:client")
		first, second := c.expectMessage("1"), c.expectMessage("2")
		for _, tx := range []string{"aborted", "committed", "open"} {
			c.sendWithReceipt("BEGIN", "", "transaction:"+tx)
			c.send("SEND", tx, "destination:out", "transaction:"+tx, "receipt:"+tx)
			c.sendWithReceipt("ACK", "", second, "transaction:"+tx)
			c.sendWithReceipt("ACK", "", first, "transaction:"+tx) // already covered by the cumulative ACK above
		}
		c.send("BEGIN", "", "transaction:open")
		c.expectError("Bad transaction", "has already begun")
		c.sendWithReceipt("ABORT", "", "transaction:aborted")
		tc.awaitQueueCounts("in 0 2; out 0 0")
		checkEqual(t, "uncommitted", tc.formatList("channels", "messages_uncommitted", "acks_uncommitted"), "2 4")
		c.send("COMMIT", "", "transaction:committed", "receipt:commit")
		c.expect("RECEIPT", "receipt-id:committed")
		c.expect("RECEIPT", "receipt-id:commit")
		c.disconnect()
		tc.awaitQueueCounts("in 0 0; out 1 0")
	})
}

func TestTransactionsAreBounded(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.TxMessageMax = 20 }, func(t *testing.T, tc testCluster) {
		for _, limit := range []struct {
			messages, bytes int
			detail          string
		}{{21, 0, "maximum of 20 uncommitted"}, {17, 4_000_000, "larger than 67108864 bytes"}} {
			c := tc.connect()
			c.sendWithReceipt("BEGIN", "", "transaction:t")
			for range limit.messages {
				c.send("SEND", strings.Repeat("x", limit.bytes), "destination:q", "transaction:t")
			}
			c.expectFatal("precondition_failed", limit.detail)
		}
		tc.awaitQueueCounts("q 0 0")
	})
}

func TestReceiptsFollowFrameOrder(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c, frames := tc.connect(), ""
		for i := range 300 { // alternate a routed SEND, an unroutable SEND (confirmed at once) and a BEGIN
			frames += encodeFrame([]string{"SEND\ndestination:q", "SEND\ndestination:/topic/unbound", fmt.Sprint("BEGIN\ntransaction:", i)}[i%3], "", fmt.Sprint("receipt:", i))
		}
		must(io.WriteString(c, frames+encodeFrame("SEND", "", "destination:q")+encodeFrame("DISCONNECT", "", "receipt:300")))
		for i := range 301 {
			c.expect("RECEIPT", fmt.Sprint("receipt-id:", i))
		}
		checkEqual(t, "messages", must(tc.openAMQPChannel().QueueDeclarePassive("q", true, false, false, false, nil)).Messages, 101)
	})
}

func TestRejectedMessageGetsNoReceipt(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		must(tc.openAMQPChannel().QueueDeclare("full", true, false, false, false, amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"}))
		tc.connect().sendConfirmed("/amq/queue/full", "fits")
		const send, begin = "SEND\ndestination:/amq/queue/full", "BEGIN\ntransaction:t"
		for _, commands := range [][]string{
			{send + "\nreceipt:r", "DISCONNECT\nreceipt:later"},
			{send, "DISCONNECT\nreceipt:r"},
			{begin, send + "\ntransaction:t", "COMMIT\ntransaction:t\nreceipt:r"},
		} {
			c := tc.connect()
			for _, command := range commands {
				c.send(command, "")
			}
			c.expectFatal("Message rejected", "a queue is full", "receipt-id:r")
		}
		c := tc.connect()
		c.send(send, "") // without a receipt, a full queue does not end the connection
		c.sendConfirmed("other", "m")
		c.send(begin, "")
		c.send(send, "", "transaction:t")
		c.send("COMMIT", "", "transaction:t")
		c.expectFatal("Message rejected", "a queue is full")
	})
}

// The subscriber's socket is full when it disconnects, and more messages are in flight.
func TestStalledSubscriberDisconnectLosesNoMessages(t *testing.T) {
	for _, mode := range []string{"auto", "client"} {
		withNode(t, nil, func(t *testing.T, tc testCluster) {
			const messages = 400
			c, padding := tc.connect(), strings.Repeat(" ", 50_000)
			for i := range messages {
				c.send("SEND", strconv.Itoa(i)+padding, "destination:q")
			}
			c.sendWithReceipt("SUBSCRIBE", "", "destination:q", "ack:"+mode)
			<-time.After(10 * time.Second)
			if ready, _ := strconv.Atoi(tc.formatList("queues", "messages_ready")); ready < messages/2 {
				t.Errorf("%s: only %d of %d messages are still in the queue", mode, ready, messages)
			}
			c.send("DISCONNECT", "", "receipt:r")
			<-time.After(5 * time.Second)
			received := 0
			for f := must(c.next(waitTimeout)); f.Command != "RECEIPT"; f = must(c.next(waitTimeout)) {
				checkEqual(t, "body", strings.TrimSpace(string(f.Body)), strconv.Itoa(received))
				received++
			}
			if mode == "client" {
				received = 0
			}
			tc.awaitQueueCounts(fmt.Sprintf("q %d 0", messages-received))
		})
	}
}

func TestUnreadResponsesThrottleAndCloseClient(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect("heart-beat:5000,0")
		must(io.WriteString(c, strings.Repeat(encodeFrame("ABORT", "", "receipt:"+strings.Repeat("r", 1000)), 8000)))
		<-time.After(10 * time.Second)
		if bytesRead := must(strconv.Atoi(tc.formatList("connections", "recv_oct"))); bytesRead == 0 || bytesRead > 2<<20 {
			t.Errorf("node read %d bytes from a client that reads no responses, want 1 byte to 2 MiB", bytesRead)
		}
		tc.awaitList("", "connections", "name")
	})
}

func TestLargeMessagePreservesOrder(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c, large := tc.connect(), strings.Repeat("0123456789", 300_000)
		c.sendConfirmed("q", "before", large, "after")
		c.sendWithReceipt("SUBSCRIBE", "", "destination:q", "ack:client")
		c.expectMessage("before")
		c.expectMessage(large)
		c.sendWithReceipt("ACK", "", c.expectMessage("after"))
		tc.awaitQueueCounts("q 0 0")
	})
}
