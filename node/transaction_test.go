package node

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/mq/queuearg"
	"warren/node/listener"
)

// withAtomicQueue starts a node with the queue "out", and the atomic queue "in". That has one message, and a
// consumer timeout of a second.
func withAtomicQueue(t *testing.T, test func(t *testing.T, n *testNode, ch *amqp091.Channel)) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "a")
		cfg.STOMP.Listen = "127.0.0.1:0"
		n := start(t, cfg).awaitReady()
		await(t, "the feature level", func() bool { return n.broker.View().Level() == meta.LevelNewest })
		ch := n.channel()
		declare(t, ch, "out")
		_, err := ch.QueueDeclare("in", true, false, false, false, amqp091.Table{queuearg.AtomicTransactions: true, "x-consumer-timeout": 1000})
		mustSucceed(t, err)
		publish(t, ch, "in", "m")
		test(t, n, ch)
	})
}

func wantDepths(t *testing.T, ch *amqp091.Channel, in, out int) {
	t.Helper()
	<-time.After(100 * time.Millisecond)
	for name, want := range map[string]int{"in": in, "out": out} {
		if q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil); err != nil || q.Messages != want {
			t.Errorf("%s has %d messages (%v), want %d", name, q.Messages, err, want)
		}
	}
}

func consumeInTransaction(t *testing.T, n *testNode) (*amqp091.Channel, amqp091.Delivery) {
	t.Helper()
	worker, err := n.dial("worker").Channel()
	mustSucceed(t, err)
	deliveries, err := worker.Consume("in", "tag", false, false, false, false, nil)
	mustSucceed(t, err)
	d := <-deliveries
	mustSucceed(t, errors.Join(worker.Cancel("tag", false), worker.Tx(), worker.Publish("", "out", false, false, amqp091.Publishing{})))
	return worker, d
}

func TestAtomicCommitReturnsMandatoryMessages(t *testing.T) {
	withAtomicQueue(t, func(t *testing.T, n *testNode, ch *amqp091.Channel) {
		worker, d := consumeInTransaction(t, n)
		returns := worker.NotifyReturn(make(chan amqp091.Return, 1))
		mustSucceed(t, errors.Join(worker.Publish("", "missing", true, false, amqp091.Publishing{}), d.Ack(false), worker.TxCommit()))
		if len(returns) != 1 {
			t.Error("no basic.return before tx.commit-ok")
		}
		mustSucceed(t, worker.Close())
		wantDepths(t, ch, 0, 1)
	})
}

// The acknowledgement of a recalled delivery is ignored, so the publish alone must not be committed.
func TestAtomicCommitFailsAfterConsumerTimeout(t *testing.T) {
	for _, multiple := range []bool{false, true} {
		withAtomicQueue(t, func(t *testing.T, n *testNode, ch *amqp091.Channel) {
			worker, d := consumeInTransaction(t, n)
			<-time.After(5 * time.Second)
			mustSucceed(t, errors.Join(d.Ack(multiple), worker.TxRollback(), worker.Publish("", "out", false, false, amqp091.Publishing{}), d.Ack(multiple)))
			if err := worker.TxCommit(); !strings.Contains(fmt.Sprint(err), `(406) Reason: "PRECONDITION_FAILED - transaction was not committed`) {
				t.Errorf("commit: %v, want 406", err)
			}
			wantDepths(t, ch, 1, 0)
		})
	}
}

type stompSubscriber struct {
	net.Conn
	t      *testing.T
	reader *bufio.Reader
}

// subscribeSTOMP connects with the given header lines, and subscribes to a queue.
func subscribeSTOMP(t *testing.T, n *testNode, queue, headers string) *stompSubscriber {
	conn, err := n.dialTCP("tcp", n.ports.For(listener.STOMP)[0].Addr().String())
	mustSucceed(t, err)
	t.Cleanup(func() { conn.Close() })
	fmt.Fprintf(conn, "CONNECT\naccept-version:1.2\n%s\n\x00SUBSCRIBE\nid:s\nack:client\ndestination:/amq/queue/%s\n\n\x00", headers, queue)
	return &stompSubscriber{conn, t, bufio.NewReader(conn)}
}

func (s *stompSubscriber) readUntil(text string) string {
	for {
		frame, err := s.reader.ReadString(0)
		if mustSucceed(s.t, err); strings.Contains(frame, text) {
			return frame
		}
	}
}

func (s *stompSubscriber) nextAckID() string {
	_, id, _ := strings.Cut(s.readUntil("MESSAGE"), "\nack:")
	id, _, _ = strings.Cut(id, "\n")
	return id
}

func TestAtomicSTOMPTransaction(t *testing.T) {
	for _, c := range []struct {
		name                    string
		beforeAck, beforeCommit time.Duration
		response                string
		in, out                 int
	}{
		{"in time", 0, 0, "RECEIPT\nreceipt-id:send", 0, 1},
		{"recalled before its ACK", 5 * time.Second, 0, "transaction was not committed", 1, 0},
		{"recalled after its ACK", 0, 5 * time.Second, "transaction was not committed", 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			withAtomicQueue(t, func(t *testing.T, n *testNode, ch *amqp091.Channel) {
				conn := subscribeSTOMP(t, n, "in", "")
				id := conn.nextAckID()
				<-time.After(c.beforeAck)
				fmt.Fprintf(conn, "BEGIN\ntransaction:t\n\n\x00SEND\ntransaction:t\nreceipt:send\ndestination:/amq/queue/out\n\n\x00ACK\ntransaction:t\nid:%s\n\n\x00", id)
				<-time.After(c.beforeCommit)
				fmt.Fprint(conn, "COMMIT\ntransaction:t\n\n\x00")
				conn.readUntil(c.response)
				conn.Close()
				wantDepths(t, ch, c.in, c.out)
			})
		})
	}
}

// withBlockedSTOMPCommit gives a client three deliveries of "jobs", and lets it commit the first to the queue "full".
// ids belong to the other two.
func withBlockedSTOMPCommit(t *testing.T, headers string, test func(t *testing.T, ch *amqp091.Channel, conn *stompSubscriber, ids []string)) {
	withAtomicQueue(t, func(t *testing.T, n *testNode, ch *amqp091.Channel) {
		declareWithArgs(t, ch, "jobs", amqp091.Table{queuearg.AtomicTransactions: true})
		declareWithArgs(t, ch, "full", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		for _, queue := range []string{"full", "jobs", "jobs", "jobs"} {
			publish(t, ch, queue, "m")
		}
		conn := subscribeSTOMP(t, n, "jobs", headers)
		ids := []string{conn.nextAckID(), conn.nextAckID(), conn.nextAckID()}
		conn.commitToFullQueue(ids[0])
		test(t, ch, conn, ids[1:])
	})
}

func (s *stompSubscriber) commitToFullQueue(id string) {
	fmt.Fprintf(s, "BEGIN\ntransaction:t\n\n\x00SEND\ntransaction:t\ndestination:/amq/queue/full\n\n\x00ACK\ntransaction:t\nid:%s\n\n\x00"+
		"COMMIT\ntransaction:t\nreceipt:%[1]s\n\n\x00", id)
	<-time.After(3 * time.Second)
}

func TestBlockedSTOMPCommitEndsWithItsClient(t *testing.T) {
	for name, headers := range map[string]string{"closed": "", "silent": "heart-beat:5000,0\n"} {
		t.Run(name, func(t *testing.T) {
			withBlockedSTOMPCommit(t, headers, func(t *testing.T, ch *amqp091.Channel, conn *stompSubscriber, _ []string) {
				if name == "closed" {
					conn.Close()
				}
				passTime(t, time.Minute)
				if q, err := ch.QueueDeclarePassive("jobs", true, false, false, false, nil); err != nil || q.Messages != 2 || q.Consumers != 0 {
					t.Errorf("jobs = %+v (%v), want the two other messages and no consumer", q, err)
				}
			})
		})
	}
}

func TestFramesFollowBlockedSTOMPCommit(t *testing.T) {
	withBlockedSTOMPCommit(t, "", func(t *testing.T, ch *amqp091.Channel, conn *stompSubscriber, ids []string) {
		conn.commitToFullQueue(ids[0])
		conn.commitToFullQueue(ids[1])
		for range 3 {
			passTime(t, 40*time.Second)
			_, err := ch.QueuePurge("full", false)
			mustSucceed(t, err)
			conn.readUntil("RECEIPT")
		}
		fmt.Fprintf(conn, "SEND\ndestination:/amq/queue/out\n\n%s\x00DISCONNECT\nreceipt:end\n\n\x00", strings.Repeat("x", 50_000))
		conn.readUntil("receipt-id:end")
		wantDepths(t, ch, 1, 1)
	})
}
