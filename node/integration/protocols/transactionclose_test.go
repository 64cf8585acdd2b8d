package protocols

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/mq/queuearg"
	"warren/node/nodetest"
)

func declareFullQueue(t *testing.T, ch *amqp091.Channel) {
	nodetest.DeclareWithArgs(t, ch, "full", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	nodetest.Publish(t, ch, "full", "own")
}

// wantPromptLeave checks that leave returns soon, and that the committed message still reaches the queue "full".
func wantPromptLeave(t *testing.T, ch *amqp091.Channel, leave func()) {
	t.Helper()
	began := time.Now()
	leave()
	if time.Since(began) > time.Second {
		t.Errorf("closing took %v", time.Since(began))
	}
	for range 2 {
		purged, err := ch.QueuePurge("full", false)
		if purged != 1 || err != nil {
			t.Fatalf("full had %d messages (%v), want 1", purged, err)
		}
		<-time.After(6 * time.Second)
	}
}

func TestWaitingCommitAllowsClose(t *testing.T) {
	for _, scope := range []string{"channel", "connection"} {
		nodetest.WithAtomicQueue(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
			declareFullQueue(t, ch)
			conn := n.Dial("worker")
			worker, err := conn.Channel()
			nodetest.MustSucceed(t, err)
			d, _, err := worker.Get("in", false)
			nodetest.MustSucceed(t, errors.Join(err, worker.Tx(), worker.Publish("", "full", false, false, amqp091.Publishing{}), d.Ack(false)))
			committed := make(chan error, 1)
			go func() { committed <- worker.TxCommit() }()
			<-time.After(3 * time.Second)
			other, err := conn.Channel()
			nodetest.MustSucceed(t, err)
			nodetest.MustSucceed(t, other.Publish("", "out", false, false, amqp091.Publishing{}))
			wantDepths(t, other, 0, 1)
			if len(committed) > 0 {
				t.Fatal("the commit did not wait")
			}
			leave := map[string]func() error{"channel": worker.Close, "connection": conn.Close}[scope]
			wantPromptLeave(t, ch, func() { nodetest.MustSucceed(t, leave()) })
			wantDepths(t, ch, 0, 1)
		})
	}
}

func TestWaitingCommitAllowsSTOMPDisconnect(t *testing.T) {
	withBlockedSTOMPCommit(t, "", func(t *testing.T, ch *amqp091.Channel, conn *stompSubscriber, _ []string) {
		wantPromptLeave(t, ch, func() {
			fmt.Fprint(conn, "UNSUBSCRIBE\nid:s\n\n\x00DISCONNECT\nreceipt:end\n\n\x00")
			conn.readUntil("receipt-id:end")
		})
	})
}

// A receipt would tell the client that its next messages, on another connection, follow those of the transaction.
func TestClosingNodeDoesNotConfirmWaitingSTOMPCommit(t *testing.T) {
	for cause, headers := range map[string]string{"shutdown": "", "missed heartbeats": "heart-beat:2000,0\n"} {
		nodetest.WithAtomicQueue(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
			declareFullQueue(t, ch)
			conn := subscribeSTOMP(t, n, "in", headers)
			conn.commitToFullQueue(conn.nextAckID())
			if cause == "shutdown" {
				n.Cancel()
			}
			began := time.Now()
			frames, _ := io.ReadAll(conn.reader)
			if bytes.Contains(frames, []byte("RECEIPT")) || time.Since(began) > 20*time.Second {
				t.Errorf("%s: got %q within %v, want a prompt close without a receipt", cause, frames, time.Since(began))
			}
		})
	}
}

func TestWaitingCommitAllowsAMQP10End(t *testing.T) {
	withReceiver(t, amqp091.Table{queuearg.AtomicTransactions: true}, 1, func(t *testing.T, f *receiverFixture) {
		declareFullQueue(t, f.ch)
		w := newTransactedWorker(f)
		w.sender = f.AttachSender("/queues/full")
		w.Grant(w.receiver, 1)
		w.Transfer(wire.Transfer{Handle: w.coordinator.Handle}, v10test.Discharge(w.process(w.receive("m0")[0]), false))
		<-time.After(3 * time.Second)
		wantPromptLeave(t, f.ch, func() {
			w.Send(&wire.End{}, nil)
			_, err := v10test.Await[*wire.Disposition](w.Client) // of the commit
			nodetest.MustSucceed(t, err)
			_, err = v10test.Await[*wire.End](w.Client)
			nodetest.MustSucceed(t, err)
		})
	})
}

func TestPipelinedDisconnectFollowsAtomicCommit(t *testing.T) {
	nodetest.WithAtomicQueue(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		conn := subscribeSTOMP(t, n, "in", "")
		fmt.Fprintf(conn, "BEGIN\ntransaction:t\n\n\x00SEND\ntransaction:t\ndestination:/amq/queue/out\n\n\x00ACK\ntransaction:t\nid:%s\n\n\x00"+
			"COMMIT\ntransaction:t\n\n\x00DISCONNECT\nreceipt:end\n\n\x00", conn.nextAckID())
		conn.readUntil("receipt-id:end")
		wantDepths(t, ch, 0, 1)
	})
}
