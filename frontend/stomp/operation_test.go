package stomp_test

import (
	"bytes"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/node/settings"
	"warren/test/harness/fault"
)

func TestConnectionsAppearInListsAndMetrics(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect("accept-version:1.1")
		c.sendConfirmed("q", "m")
		c.sendWithReceipt("SUBSCRIBE", "", "id:s", "destination:q", "ack:client", "prefetch-count:3")
		c.expectMessage("m")
		tc.awaitList("STOMP 1.1 guest / 1 running", "connections", "protocol", "user", "vhost", "channels", "state")
		tc.awaitList("1 1 1", "channels", "number", "consumer_count", "messages_unacknowledged")
		tc.awaitList("T_s true 3", "consumers", "consumer_tag", "ack_required", "prefetch_count")
		_, metrics := tc.request("GET", "/metrics", "")
		for _, name := range []string{"rabbitmq_connections", "rabbitmq_global_messages_received_total", "rabbitmq_global_messages_confirmed_total", "rabbitmq_global_messages_delivered_total"} {
			found := false
			for line := range strings.Lines(string(metrics)) {
				found = found || (strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{")) && strings.HasSuffix(line, " 1\n")
			}
			checkEqual(t, name+" is 1", found, true)
		}
		tc.request("DELETE", "/api/connections/"+url.PathEscape(tc.formatList("connections", "name")), "")
		c.expectFatal("connection_forced", "CONNECTION_FORCED - ")
		tc.awaitQueueCounts("q 1 0")
		tc.awaitList("", "consumers", "consumer_tag")
	})
}

func TestConnectionAndConsumerLimits(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.ConsumerMax, c.AddressConnectionMax = 1, 2 }, func(t *testing.T, tc testCluster) {
		first := tc.connect()
		tc.request("PUT", "/api/vhost-limits/%2F/max-connections", `{"value":1}`)
		second := tc.dial(1)
		second.send("CONNECT", "")
		second.expectError("Bad CONNECT", "connection limit")
		tc.dial(1).expectEOF() // the third connection exceeds the limit per address

		first.sendWithReceipt("SUBSCRIBE", "", "id:1", "destination:q")
		first.send("SUBSCRIBE", "", "id:2", "destination:q")
		first.expectFatal("not_allowed", "reached maximum (1) of consumers")
	})
}

func TestDuplicateSubscriptionClosesConnection(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendWithReceipt("SUBSCRIBE", "", "id:s", "destination:/topic/a")
		c.send("SUBSCRIBE", "", "id:s", "destination:/queue/b")
		c.expectFatal("Duplicated subscription identifier", "A subscription identified by 'T_s' already exists.")
		tc.awaitQueueCounts("")
	})
}

type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lockedBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// count returns the number of lines that contain all parts.
func (l *lockedBuffer) count(parts ...string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		matches := true
		for _, part := range parts {
			matches = matches && strings.Contains(line, part)
		}
		if matches {
			n++
		}
	}
	return n
}

func TestPermissionsApplyAndRefusalsAreAudited(t *testing.T) {
	var audit lockedBuffer
	withNode(t, func(c *settings.Config) { c.Audit = &audit }, func(t *testing.T, tc testCluster) {
		tc.ctl("add_user", "ann", "secret")
		tc.ctl("set_permissions", "ann", "^stomp-", "^(stomp-.*|amq.topic)$", "^(stomp-.*|amq.topic)$")
		tc.ctl("set_topic_permissions", "ann", "amq.topic", "^public", "^public")
		tc.connect().sendConfirmed("private", "m")
		refusedFrames := []string{
			"SEND\ndestination:/queue/new", "SEND\ndestination:/amq/queue/private", "SEND\ndestination:/topic/private",
			"SEND\ndestination:/topic/public\nreply-to:/temp-queue/t", "BEGIN\ntransaction:t\n\n\x00SEND\ntransaction:t\ndestination:/topic/private",
			"SUBSCRIBE\ndestination:/amq/queue/private", "SUBSCRIBE\ndestination:/topic/#", "SUBSCRIBE\ndestination:/exchange/amq.direct/k",
		}
		for _, command := range refusedFrames {
			c := tc.connect("login:ann", "passcode:secret")
			c.send(command, "", "receipt:r")
			c.expectFatal("access_refused", "ACCESS_REFUSED - ")
		}
		tc.awaitQueueCounts("private 1 0")
		wrongPassword := tc.dial(1)
		wrongPassword.send("CONNECT", "", "login:ann", "passcode:guess")
		wrongPassword.expectFatal("Bad CONNECT", "Access refused")
		checkEqual(t, "audited refusals", audit.count(`"ann"`, `"stomp"`, `"refused"`), len(refusedFrames)+1)
		checkEqual(t, "audited logins", audit.count(`"ann"`, `"stomp"`, `"login"`), len(refusedFrames)+1)
		checkEqual(t, "audited passwords", audit.count("guess"), 0)

		c := tc.connect("login:ann", "passcode:secret")
		c.sendWithReceipt("SUBSCRIBE", "", "destination:/topic/public.#")
		c.send("SEND", "m", "destination:/topic/public.news")
		c.expectMessage("m")
		tc.ctl("delete_user", "ann")
		c.expectFatal("connection_forced", "ann")
	})
}

func TestAlarmBlocksPublishersButNotConsumers(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		publisher, consumer := tc.connect("heart-beat:0,1000"), tc.connect()
		publisher.sendConfirmed("q", "before")
		tc.ctl("set_disk_free_limit", "1000000GB")
		tc.awaitList("true", "nodes", "disk_free_alarm")
		publisher.send("SEND", "during", "destination:q", "receipt:r")
		tc.awaitList("blocked; running", "connections", "state")
		consumer.sendWithReceipt("SUBSCRIBE", "", "destination:q", "ack:client")
		consumer.sendWithReceipt("ACK", "", consumer.expectMessage("before"))
		publisher.expectNoFrame()
		tc.ctl("set_disk_free_limit", "1")
		publisher.expect("RECEIPT")
		consumer.expectMessage("during")
	})
}

func TestDrainAndShutdownCloseConnections(t *testing.T) {
	withCluster(t, 3, nil, func(t *testing.T, tc testCluster) {
		tc.connect().sendConfirmed("q", "m")
		for _, kind := range []fault.Kind{fault.Drain, fault.Restart} {
			c := tc.dial(tc.Node(1)).login()
			c.sendWithReceipt("SUBSCRIBE", "", "destination:q", "ack:client")
			c.expectMessage("m")
			var faults sync.WaitGroup
			faults.Go(func() { tc.Inject(fault.Fault{Kind: kind, Node: 1, Lasts: 20 * time.Second}) })
			c.expectFatal("connection_forced", "CONNECTION_FORCED - ")
			tc.awaitQueueCounts("q 1 0")
			if kind == fault.Drain {
				tc.dial(tc.Node(1)).expectEOF()
			}
			faults.Wait()
			must(0, tc.Heal())
		}
	})
}

func TestFailoverKeepsSubscriptionsAndReceiptedMessages(t *testing.T) {
	withCluster(t, 3, nil, func(t *testing.T, tc testCluster) {
		tc.connect().sendConfirmed("q", "0")
		leader := must(strconv.Atoi(strings.TrimPrefix(tc.formatList("queues", "leader"), "node")))
		publisher, consumer := tc.dial(leader%3+1).login(), tc.dial(leader%3+1).login()
		consumer.sendWithReceipt("SUBSCRIBE", "", "destination:q", "ack:client-individual")
		unackedID := consumer.expectMessage("0")
		var faults sync.WaitGroup
		defer faults.Wait()
		const messages = 200
		for i := 1; i <= messages; i++ {
			if publisher.send("SEND", strconv.Itoa(i), "destination:q", "persistent:true", fmt.Sprint("receipt:", i)); i == messages/2 {
				faults.Go(func() { tc.Inject(fault.Fault{Kind: fault.Kill, Node: leader - 1, Lasts: 30 * time.Second}) })
			}
			<-time.After(time.Millisecond)
		}
		for i := 1; i <= messages; i++ {
			publisher.expect("RECEIPT", fmt.Sprint("receipt-id:", i))
			consumer.send("ACK", "", consumer.expectMessage(strconv.Itoa(i)))
		}
		consumer.sendWithReceipt("ACK", "", unackedID)
		faults.Wait()
		must(0, tc.Heal())
		tc.awaitQueueCounts("q 0 0")
	})
}

func TestNoReceiptWithoutMajority(t *testing.T) {
	withCluster(t, 3, nil, func(t *testing.T, tc testCluster) {
		receiptClient, disconnectingClient, noReceiptClient, mixedClient := tc.connect(), tc.connect(), tc.connect(), tc.connect()
		for _, c := range []*client{receiptClient, disconnectingClient, noReceiptClient, mixedClient} {
			c.sendConfirmed("q", "before")
		}
		var faults sync.WaitGroup
		defer faults.Wait()
		faults.Go(func() { tc.Inject(fault.Fault{Kind: fault.IsolateAll, Lasts: 5 * waitTimeout}) })
		<-time.After(time.Millisecond)
		receiptClient.send("SEND", "m", "destination:q", "receipt:r")
		noReceiptClient.send("SEND", "m", "destination:q")
		mixedClient.send("SEND", "m", "destination:q")
		mixedClient.send("SEND", "m", "destination:q", "receipt:r")
		disconnectingClient.send("SEND", "m", "destination:q")
		disconnectingClient.send("DISCONNECT", "", "receipt:r")
		disconnectingClient.expect("ERROR", "receipt-id:r")
		receiptClient.expectFatal("Message rejected", "unavailable", "receipt-id:r")
		mixedClient.expectFatal("Message rejected", "unavailable", "receipt-id:r")
		faults.Wait()
		must(0, tc.Heal())
		noReceiptClient.send("SEND", "after", "destination:q", "receipt:r") // still connected, because the broker held its earlier message
		noReceiptClient.expect("RECEIPT", "receipt-id:r")
	})
}

func TestLimitOfSTOMPConnections(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.STOMP.ConnectionMax = 1 }, func(t *testing.T, tc testCluster) {
		tc.connect()
		second := tc.dial(1)
		second.send("CONNECT", "")
		second.expectFatal("Bad CONNECT", "stomp.max_connections")
	})
}
