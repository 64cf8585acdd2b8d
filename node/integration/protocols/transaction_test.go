package protocols

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/mq/queuearg"
	"warren/node/listener"
	"warren/node/nodetest"
)

func wantDepths(t *testing.T, ch *amqp091.Channel, in, out int) {
	t.Helper()
	<-time.After(100 * time.Millisecond)
	for name, want := range map[string]int{"in": in, "out": out} {
		if q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil); err != nil || q.Messages != want {
			t.Errorf("%s has %d messages (%v), want %d", name, q.Messages, err, want)
		}
	}
}

func consumeInTransaction(t *testing.T, n *nodetest.Node) (*amqp091.Channel, amqp091.Delivery) {
	t.Helper()
	worker, err := n.Dial("worker").Channel()
	nodetest.MustSucceed(t, err)
	deliveries, err := worker.Consume("in", "tag", false, false, false, false, nil)
	nodetest.MustSucceed(t, err)
	d := <-deliveries
	nodetest.MustSucceed(t, errors.Join(worker.Cancel("tag", false), worker.Tx(), worker.Publish("", "out", false, false, amqp091.Publishing{})))
	return worker, d
}

func TestAtomicCommitReturnsMandatoryMessages(t *testing.T) {
	nodetest.WithAtomicQueue(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		worker, d := consumeInTransaction(t, n)
		returns := worker.NotifyReturn(make(chan amqp091.Return, 1))
		nodetest.MustSucceed(t, errors.Join(worker.Publish("", "missing", true, false, amqp091.Publishing{}), d.Ack(false), worker.TxCommit()))
		if len(returns) != 1 {
			t.Error("no basic.return before tx.commit-ok")
		}
		nodetest.MustSucceed(t, worker.Close())
		wantDepths(t, ch, 0, 1)
	})
}

// The acknowledgement of a recalled delivery is ignored, so the publish alone must not be committed.
func TestAtomicCommitFailsAfterConsumerTimeout(t *testing.T) {
	for _, multiple := range []bool{false, true} {
		nodetest.WithAtomicQueue(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
			worker, d := consumeInTransaction(t, n)
			<-time.After(5 * time.Second)
			nodetest.MustSucceed(t, errors.Join(d.Ack(multiple), worker.TxRollback(), worker.Publish("", "out", false, false, amqp091.Publishing{}), d.Ack(multiple)))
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
func subscribeSTOMP(t *testing.T, n *nodetest.Node, queue, headers string) *stompSubscriber {
	conn, err := n.DialTCP("tcp", n.Ports.For(listener.STOMP)[0].Addr().String())
	nodetest.MustSucceed(t, err)
	t.Cleanup(func() { conn.Close() })
	fmt.Fprintf(conn, "CONNECT\naccept-version:1.2\n%s\n\x00SUBSCRIBE\nid:s\nack:client\ndestination:/amq/queue/%s\n\n\x00", headers, queue)
	return &stompSubscriber{conn, t, bufio.NewReader(conn)}
}

func (s *stompSubscriber) readUntil(text string) string {
	for {
		frame, err := s.reader.ReadString(0)
		if nodetest.MustSucceed(s.t, err); strings.Contains(frame, text) {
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
			nodetest.WithAtomicQueue(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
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
	nodetest.WithAtomicQueue(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareWithArgs(t, ch, "jobs", amqp091.Table{queuearg.AtomicTransactions: true})
		nodetest.DeclareWithArgs(t, ch, "full", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		for _, queue := range []string{"full", "jobs", "jobs", "jobs"} {
			nodetest.Publish(t, ch, queue, "m")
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
				nodetest.PassTime(t, time.Minute)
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
			nodetest.PassTime(t, 40*time.Second)
			_, err := ch.QueuePurge("full", false)
			nodetest.MustSucceed(t, err)
			conn.readUntil("RECEIPT")
		}
		fmt.Fprintf(conn, "SEND\ndestination:/amq/queue/out\n\n%s\x00DISCONNECT\nreceipt:end\n\n\x00", strings.Repeat("x", 50_000))
		conn.readUntil("receipt-id:end")
		wantDepths(t, ch, 1, 1)
	})
}
