package protocols

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/mq/queuearg"
	"warren/node/nodetest"
)

// transactedWorker moves messages from the queue "q" to the queue "out", as a transacted JMS session does.
type transactedWorker struct {
	*receiverFixture
	coordinator      v10test.Coordinator
	receiver, sender uint32
}

func newTransactedWorker(f *receiverFixture) *transactedWorker {
	nodetest.Declare(f.t, f.ch, "out")
	return &transactedWorker{f, f.AttachCoordinator(), f.AttachReceiver("/queues/q"), f.AttachSender("/queues/out")}
}

// process accepts a delivery and sends a message in a new transaction, whose ID it returns.
func (w *transactedWorker) process(delivery uint32) []byte {
	txn := w.coordinator.Declare()
	w.Settle(delivery, v10test.InTransaction(txn, wire.Accepted))
	w.coordinator.Outcome(w.Transfer(wire.Transfer{Handle: w.sender, State: v10test.InTransaction(txn, 0)}, v10test.Data([]byte("result"))))
	return txn
}

func (w *transactedWorker) mustDischarge(txn []byte, fail bool) {
	w.t.Helper()
	if outcome := w.coordinator.Call(v10test.Discharge(txn, fail)); outcome.Kind != wire.Accepted {
		w.t.Fatalf("discharge: %v", outcome.Error)
	}
}

func (w *transactedWorker) expectResults(want int) {
	w.t.Helper()
	if q, err := w.ch.QueueDeclarePassive("out", true, false, false, false, nil); err != nil || q.Messages != want {
		w.t.Fatalf("out has %d messages (%v), want %d", q.Messages, err, want)
	}
}

func withBothKindsOfCommit(t *testing.T, test func(*testing.T, amqp091.Table)) {
	for _, atomic := range []bool{false, true} {
		t.Run(fmt.Sprint("atomic=", atomic), func(t *testing.T) {
			test(t, amqp091.Table{"x-queue-type": "classic", queuearg.AtomicTransactions: atomic})
		})
	}
}

// A classic queue counts no other attempts.
func TestAMQP10RollbackRedeliversFirstAndCountsAnAttempt(t *testing.T) {
	withBothKindsOfCommit(t, func(t *testing.T, args amqp091.Table) {
		withReceiver(t, args, 2, func(t *testing.T, f *receiverFixture) {
			w := newTransactedWorker(f)
			for attempt := range uint64(3) {
				w.Grant(w.receiver, 1)
				id, _ := w.expectAttempt(attempt == 0, attempt)
				w.mustDischarge(w.process(id), attempt < 2)
			}
			w.expectResults(1)
			w.expectCounts(1, 0)
		})
	})
}

func TestAMQP10CommitOutlivesItsLeader(t *testing.T) {
	withBothKindsOfCommit(t, func(t *testing.T, args amqp091.Table) {
		nodetest.RunSimulated(t, func(t *testing.T) {
			_, nodes := nodetest.StartOnOwnHosts(t, 3)
			group := newReceiverFixture(t, nodes[0], args, 1).node.Broker.View().Queue("/", "q").Group
			leader, _, _ := nodes[0].Broker.Leader(group)
			at := slices.IndexFunc(nodes, func(n *nodetest.Node) bool { return n.Cluster.ID() == string(leader) })
			w := newTransactedWorker(newReceiverFixture(t, nodes[(at+1)%3], args, 0))
			w.Grant(w.receiver, 1)
			txn := w.process(w.receive("m0")[0])
			nodes[at].Kill()
			w.mustDischarge(txn, false) // its node sends it to the dead leader first
			w.expectResults(1)
			w.expectCounts(0, 0)
		})
	})
}

func TestAMQP10CommitIsInDoubtWithoutMajority(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		w := newTransactedWorker(newReceiverFixture(t, nodes[0], nil, 1))
		w.Grant(w.receiver, 1)
		txn := w.process(w.receive("m0")[0])
		nodes[1].Kill()
		nodes[2].Kill()
		w.Transfer(wire.Transfer{Handle: w.coordinator.Handle}, v10test.Discharge(txn, false))
		nodetest.MustSucceed(t, w.Client.SetReadDeadline(time.Now().Add(time.Hour)))
		if d, err := v10test.Await[*wire.Detach](w.Client); err != nil || d.Handle != w.coordinator.Handle || d.Error.Condition != wire.InternalError {
			t.Fatalf("got %+v, %v", d, err)
		}
	})
}

// Two workers process one message, because the first exceeds the consumer timeout after its outcome.
func TestAMQP10AtomicCommitPublishesOnce(t *testing.T) {
	args := amqp091.Table{queuearg.AtomicTransactions: true, "x-consumer-timeout": 1000}
	withReceiver(t, args, 1, func(t *testing.T, f *receiverFixture) {
		slow, fast := newTransactedWorker(f), newTransactedWorker(newReceiverFixture(t, f.node, args, 0))
		slow.Grant(slow.receiver, 1)
		txn := slow.process(slow.receive("m0")[0])
		fast.Grant(fast.receiver, 1)
		fast.mustDischarge(fast.process(fast.receive("m0")[0]), false)
		if e := slow.coordinator.Call(v10test.Discharge(txn, false)).Error; e == nil || e.Condition != wire.TransactionRollback {
			t.Errorf("the second commit has the error %v", e)
		}
		fast.expectResults(1)
	})
}

func TestAMQP10RollbackRedeliversFromStream(t *testing.T) {
	withReceiver(t, amqp091.Table{"x-queue-type": "stream"}, 0, func(t *testing.T, f *receiverFixture) {
		w := newTransactedWorker(f)
		nodetest.Publish(t, f.ch, "q", "m0")
		nodetest.Publish(t, f.ch, "q", "m1")
		w.Grant(w.receiver, 1)
		w.mustDischarge(w.process(w.receive("m0")[0]), true)
		w.Grant(w.receiver, 1)
		id, _ := w.expectAttempt(false, 1)
		w.mustDischarge(w.process(id), true)
		w.Grant(w.receiver, 2)
		w.expectAttempt(false, 2)
		w.receive("m1")
	})
}
